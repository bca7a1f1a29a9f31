"""What hostile owners and providers try with the storage network, and what it brings them."""

from collections import Counter
from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.lookup import read_account
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.columns import LOSS_EPOCHS
from p2p_aios.ledger.storage.providers import check_storage_offer
from p2p_aios.ledger.storage.queues import list_searching_deals, pledge_of
from p2p_aios.ledger.storage.records import DEALS, PROVIDER_INDEX, PROVIDERS, STORAGE_ESCROW
from p2p_aios.types.action import Action
from p2p_aios.types.event import Event
from p2p_aios.types.storage import (
    ColumnLost,
    DealEnded,
    EndStorage,
    ExtendStorage,
    OfferStorage,
    OrderStorage,
    ProveStorage,
    ProviderLeft,
    StorageProven,
    WithdrawStorage,
)
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Hash
from tests.ledger.storage.columns import BOND, GIB_PRICE, PROVIDERS_HERE, Cloud
from tests.ledger.storage.test_deals import RATE, holders, start
from tests.ledger.world import ALICE, BOB, PARAMS, World, cid

EPOCH = PARAMS.epoch_blocks


def live(cloud: Cloud, blocks: int, silent: tuple[KeyPair, ...] = ()) -> list[Event]:
    events: list[Event] = []
    for _ in range(blocks):
        cloud.live(1, silent)
        events += cloud.world.events
    return events


def of_kind(events: list[Event], kind: type) -> list[Event]:
    return [event for event in events if isinstance(event, kind)]


def waiting_deals(cloud: Cloud) -> list[Hash]:
    return list(list_searching_deals(State(cloud.world.state)))


@pytest.fixture
def short_fetch(monkeypatch: pytest.MonkeyPatch) -> None:
    """Providers have three blocks to fetch a column, and not two minutes."""
    monkeypatch.setattr("p2p_aios.ledger.storage.columns.FETCH_BLOCKS", 3)


@pytest.mark.usefixtures("short_fetch")
def test_files_that_nobody_can_fetch_cost_their_owner_and_no_provider() -> None:
    """Else some orders for a fraction of a cent take the bonds of all providers."""
    cloud = start()
    real = cloud.order(ALICE, "real", epochs=50)
    live(cloud, EPOCH)
    kept = holders(cloud.deal(real))
    traps = [cloud.order(BOB, f"trap {i}", is_real=False, epochs=40) for i in range(5)]
    events = live(cloud, 5 * EPOCH)
    assert of_kind(events, ColumnLost) == []
    assert holders(cloud.deal(real)) == kept
    providers = [cloud.provider(each) for each in cloud.keys]
    assert [each.bond for each in providers if each] == [BOND] * len(cloud.keys)
    assert {event.deal for event in of_kind(events, DealEnded)} == set(traps)
    assert [each.used for each in providers if each and each.address not in kept] == [0, 0]


def test_who_lets_all_other_providers_fail_does_not_get_all_files() -> None:
    """With orders that only their own provider can fetch."""
    cloud = start()
    favourite, *others = cloud.keys
    for each in others:
        failed = replace(State(cloud.world.state).require(PROVIDERS, each.address), failures=99)
        cloud.world.state[PROVIDERS.prefix + each.address] = PROVIDERS.encode(failed)
    deals = [cloud.order(ALICE, f"{number}", columns=1, needed=1) for number in range(20)]
    cloud.world.block()
    heirs = Counter(cloud.deal(deal).columns[0].heir for deal in deals)
    assert 4 <= heirs[favourite.address] <= 16


def test_a_provider_cannot_leave_to_hide_its_failures() -> None:
    cloud = start()
    key = cloud.keys[0]
    failed = replace(State(cloud.world.state).require(PROVIDERS, key.address), failures=2)
    cloud.world.state[PROVIDERS.prefix + key.address] = PROVIDERS.encode(failed)
    assert cloud.world.do((key, WithdrawStorage())) == ("ok",)
    assert cloud.provider(key) is None
    assert cloud.world.do((key, failed.offer)) == ("ok",)
    back = cloud.provider(key)
    assert back is not None
    assert back.failures == 2


@pytest.mark.usefixtures("short_fetch")
def test_who_keeps_room_busy_pays_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.ledger.storage.columns.FETCH_BLOCKS", 3 * EPOCH)
    cloud = start()
    trap = cloud.order(BOB, "trap", is_real=False, epochs=40)
    escrow = 40 * 4 * (RATE + RATE // 4)
    live(cloud, 2 * EPOCH)
    assert cloud.world.do((BOB, EndStorage(trap))) == ("ok",)
    cloud.live(2)
    (ended,) = cloud.world.found(DealEnded)
    assert ended.refunded == escrow * 38 // 40 + pledge_of(4)


def test_a_provider_without_data_earns_nothing_and_is_thrown_out() -> None:
    """It confirms all it is given, and admits that it has lost whatever the chain asks for."""
    cloud = start()
    liar = cloud.keys[0]
    for number in range(8):
        cloud.order(ALICE, f"{number}", columns=6, epochs=50)
    earned, events = 0, []
    for _ in range(12 * EPOCH):
        found = cloud.provider(liar)
        if found is None:
            break
        if found.challenge is not None:
            lost = (None,) * len(found.challenge.targets)
            assert cloud.world.do((liar, ProveStorage(found.challenge.epoch, lost))) == ("ok",)
            earned += sum(event.paid for event in cloud.world.found(StorageProven))
        else:
            confirmations = [action for key, action in cloud.tasks() if key is liar]
            cloud.world.do(*((liar, action) for action in confirmations))
        events += cloud.world.events
        events += live(cloud, 1, silent=(liar,))
    assert earned == 0
    paid = [event.lost for event in of_kind(events, ColumnLost) if event.provider == liar.address]
    assert sum(paid) >= 8 * LOSS_EPOCHS * RATE, (
        "it pays for each column, not only for those asked for"
    )
    assert cloud.provider(liar) is None


def test_large_files_of_its_own_do_not_hide_what_a_provider_has_lost() -> None:
    """They must not attract the challenges. Only money that is gone for good counts."""
    cloud = start()
    stored = cloud.order(ALICE, "stranger", epochs=60, leaves=2)
    cloud.order(BOB, "own", epochs=60, leaves=900, price=1, surcharge=1)
    live(cloud, EPOCH)
    asked: Counter[bytes] = Counter()
    provider = next(k for k in cloud.keys if k.address == cloud.deal(stored).columns[0].holder)
    for _ in range(8):
        challenge = cloud.await_challenge(provider)
        asked.update(target.deal for target in challenge.targets)
        cloud.live(2)
    assert asked[stored] >= 0.9 * asked.total()
    order = {"price": 800, "surcharge": 99}
    with pytest.raises(AssertionError, match="surcharge_too_low"):
        cloud.order(BOB, "free", **order)


def test_who_leaves_and_deletes_everything_loses_the_bond() -> None:
    cloud = start(providers=4)
    cloud.order(ALICE, epochs=60)
    live(cloud, EPOCH)
    leaver = cloud.keys[0]
    assert cloud.world.do((leaver, WithdrawStorage())) == ("ok",)
    events = live(cloud, 6 * EPOCH, silent=(leaver,))
    (lost,) = of_kind(events, ColumnLost)
    assert (lost.provider, lost.lost) == (leaver.address, LOSS_EPOCHS * RATE)


def test_nobody_can_be_kept_from_leaving(monkeypatch: pytest.MonkeyPatch) -> None:
    """The owner pays for 20 years at a price for which nobody else takes the column."""
    monkeypatch.setattr("p2p_aios.ledger.storage.providers.NOTICE_EPOCHS", 3)
    cloud = start(providers=4)
    deal = cloud.order(ALICE, epochs=1000)
    live(cloud, EPOCH)
    leaver = cloud.keys[0]
    assert cloud.world.do((leaver, WithdrawStorage())) == ("ok",)
    assert of_kind(live(cloud, 3 * EPOCH), ProviderLeft) == []
    (left,) = of_kind(live(cloud, 2 * EPOCH), ProviderLeft)
    assert left.bond == BOND
    assert holders(cloud.deal(deal)).count(None) == 1


def test_orders_that_nobody_takes_do_not_stay_in_the_queue() -> None:
    cloud = Cloud(World(), PROVIDERS_HERE)
    cloud.offer(price=GIB_PRICE)
    for number in range(20):
        cloud.order(BOB, f"cheap {number}", price=8, surcharge=1, epochs=1000)
    live(cloud, 2 * EPOCH)
    assert waiting_deals(cloud) == []
    assert not any(key.startswith(DEALS.prefix) for key in cloud.world.state)


def test_half_stored_files_do_not_stay_in_the_queue_either() -> None:
    """But they are completed when somebody has room."""
    cloud = Cloud(World(), PROVIDERS_HERE[:4])
    cloud.offer(keys=cloud.keys[:2])
    deals = [cloud.order(BOB, f"{number}", epochs=1000) for number in range(12)]
    live(cloud, 3 * EPOCH)
    waiting = []
    for _ in range(EPOCH):
        cloud.live(1)
        waiting.append(len(waiting_deals(cloud)))
    assert sum(waiting) / EPOCH <= 0.8 * len(deals)
    cloud.offer(keys=cloud.keys[2:])
    live(cloud, 10 * EPOCH)
    assert not any(None in holders(cloud.deal(deal)) for deal in deals)


def test_a_deal_waits_only_once_however_often_it_loses_columns() -> None:
    cloud = start(providers=4)
    cloud.order(ALICE, epochs=60)
    live(cloud, 2 * EPOCH)
    for provider in cloud.keys[:3]:
        challenge = cloud.await_challenge(provider)
        lost = (None,) * len(challenge.targets)
        assert cloud.world.do((provider, ProveStorage(challenge.epoch, lost))) == ("ok",)
    waiting = waiting_deals(cloud)
    assert len(waiting) == len(set(waiting))


def test_a_leaver_with_many_columns_does_not_hold_up_the_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("p2p_aios.ledger.storage.placement.HANDED_PER_BLOCK", 1)
    cloud = start(providers=4)
    for number in range(6):
        cloud.order(ALICE, f"{number}", epochs=60)
    live(cloud, 2 * EPOCH)
    assert cloud.world.do(*((each, WithdrawStorage()) for each in cloud.keys[:2])) == ("ok", "ok")
    live(cloud, 4)
    handed = [provider.handed for each in cloud.keys[:2] if (provider := cloud.provider(each))]
    assert handed == [4, 4]
    assert len(State(cloud.world.state).require(PROVIDER_INDEX).handing) == 2


def test_traffic_has_a_price_that_does_not_come_back() -> None:
    """Else somebody could let providers fetch terabytes, end the deal, and begin again."""
    small = OrderStorage((ZERO_HASH,) * 7, 1024, 4, cid("map"), 1, Amount(8), Amount(1))
    fees = [RULEBOOK.fee_min(PARAMS, 500, replace(small, leaves=n << 20)) for n in (1, 11)]
    assert fees[1] - fees[0] >= 7 * 10 * AIOS // 1000, "0.001 AIOS for each GiB"


def test_offers_that_fail_read_no_other_provider(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else a block of them takes seconds, if a thousand places are taken."""
    cloud = start()
    monkeypatch.setattr("p2p_aios.ledger.storage.providers.PROVIDERS_MAX", len(cloud.keys))
    read: list[bytes] = []

    class Reader:
        def get(self, key: bytes) -> bytes | None:
            read.append(key)
            return cloud.world.state.get(key)

    offer = OfferStorage(BOB.address, 1000, Amount(1), BOND)
    with pytest.raises(Invalid, match="too_many_providers"):
        check_storage_offer(State(Reader()), PARAMS, BOB.address, offer)
    assert [key for key in read if key.startswith(PROVIDERS.prefix)] == [
        PROVIDERS.prefix + BOB.address
    ]
    higher = replace(offer, bond=Amount(BOND + 1))
    assert cloud.world.do((BOB, higher)) == ("ok",)
    (left,) = cloud.world.found(ProviderLeft)
    assert left.provider == min(key.address for key in cloud.keys)


def test_deals_that_end_early_take_no_places_from_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else somebody could fill an epoch, get all money back, and nobody could choose this end."""
    monkeypatch.setattr("p2p_aios.ledger.storage.deals.ENDINGS_PER_BLOCK", 1)
    cloud = start()
    end = cloud.world.height // EPOCH + 5

    def order(payer: KeyPair, name: str) -> Hash:
        return cloud.order(payer, name, columns=5, epochs=end - cloud.world.height // EPOCH)

    full = order(BOB, "full")
    with pytest.raises(AssertionError, match="epoch_full"):
        order(ALICE, "late")
    assert cloud.world.do((BOB, EndStorage(full))) == ("ok",)
    cloud.world.blocks(2)  # the next blocks free its places
    late = order(ALICE, "late")
    with pytest.raises(AssertionError, match="epoch_full"):
        order(BOB, "last")
    assert cloud.world.do((ALICE, ExtendStorage(late, 1))) == ("ok",)
    order(BOB, "last")


def test_nobody_keeps_the_files_of_others_from_ending(monkeypatch: pytest.MonkeyPatch) -> None:
    """Deals that were extended, and then ended, must not block their first end's queue. Whatever
    came after them stayed forever, and its providers were paid with the money of others."""
    monkeypatch.setattr("p2p_aios.ledger.storage.deals.ENDINGS_PER_BLOCK", 8)
    cloud = start()
    cloud.world.blocks(-cloud.world.height % EPOCH)
    end, junk = cloud.world.height // EPOCH + 1, []
    for turn in range(3):
        orders = [
            cloud.order_for(f"{turn} {number}", epochs=1, columns=8, leaves=1)
            for number in range(5)
        ]
        deals = send(cloud, BOB, *orders)
        send(cloud, BOB, *(ExtendStorage(deal, 1 + turn) for deal in deals))
        junk += deals
    honest = cloud.order(ALICE, epochs=1)
    cloud.world.blocks((end + 1) * EPOCH - 1 - cloud.world.height)
    send(cloud, BOB, *map(EndStorage, junk))
    cloud.world.blocks(EPOCH)
    assert DEALS.prefix + honest not in cloud.world.state


def send(cloud: Cloud, sender: KeyPair, *actions: Action) -> list[Hash]:
    """All in one block. Returns the ids of the transactions."""
    nonce = read_account(cloud.world.state, sender.address).nonce
    sent = [
        cloud.world.transaction(sender, action, nonce=nonce + number)
        for number, action in enumerate(actions)
    ]
    assert {receipt.code for receipt in cloud.world.block(*sent).receipts} == {"ok"}
    return [transaction.id for transaction in sent]


def test_no_block_ends_many_deals(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whether their time is over, or their owner ends them all at once."""
    monkeypatch.setattr("p2p_aios.ledger.storage.deals.ENDINGS_PER_BLOCK", 3)
    cloud = start()
    places = 3 * (3 * EPOCH // 4)
    for number in range(places // 4):
        cloud.order(ALICE, f"{number}", epochs=6 - cloud.world.height // EPOCH)
    epochs = 6 - cloud.world.height // EPOCH
    with pytest.raises(AssertionError, match="epoch_full"):
        cloud.order(BOB, "late", epochs=epochs)
    others = [cloud.order(BOB, f"other {number}", epochs=epochs + 1) for number in range(4)]
    send(cloud, BOB, *map(EndStorage, others))
    ended = []
    for _ in range(9 * EPOCH):
        cloud.live(1)
        ended.append(len(cloud.world.found(DealEnded)))
    assert max(ended) == 1
    assert sum(ended) == places // 4 + len(others)
    assert State(cloud.world.state).require(STORAGE_ESCROW).amount == 0, (
        "no epoch was paid too much"
    )
