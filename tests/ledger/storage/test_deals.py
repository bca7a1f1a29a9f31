"""Files on the storage network: providers are drawn, prove what they have, and are replaced."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.chapter import STORAGE
from p2p_aios.ledger.storage.columns import LOSS_EPOCHS
from p2p_aios.ledger.storage.directory import deals_of
from p2p_aios.ledger.storage.holdings import (
    append_holding,
    find_holding,
    remove_holding,
    total_weight,
)
from p2p_aios.ledger.storage.queries import FindDeal, find_deal
from p2p_aios.ledger.storage.queues import pledge_of
from p2p_aios.ledger.storage.reads import READ_CHECK
from p2p_aios.ledger.storage.records import (
    CHALLENGED,
    DEALS,
    FILES,
    PROVIDER_INDEX,
    PROVIDERS,
    RECENT_DEALS,
    STORAGE_ESCROW,
    Deal,
    Holding,
)
from p2p_aios.types.storage import (
    ColumnLost,
    ConfirmColumn,
    DealEnded,
    EndStorage,
    ExtendStorage,
    OfferStorage,
    ProveStorage,
    ProviderLeft,
    ReportReads,
    StorageProven,
    WithdrawStorage,
)
from p2p_aios.units import Amount, Epoch, Hash
from tests.ledger.storage.columns import (
    BOND,
    GIB_PRICE,
    PROVIDERS_HERE,
    Cloud,
)
from tests.ledger.world import ALICE, BOB, FUNDS, OWNERS, PARAMS, World, cid

EPOCH = PARAMS.epoch_blocks
TABLES = {
    table.prefix: table
    for table in STORAGE.tables
    if table not in (STORAGE_ESCROW, PROVIDER_INDEX, RECENT_DEALS, CHALLENGED)
}
"""Those with a record for each deal, column or provider."""
RATE = 7 * GIB_PRICE // (1 << 20)


def start(providers: int = 6) -> Cloud:
    cloud = Cloud(World(), PROVIDERS_HERE[:providers])
    cloud.offer()
    return cloud


def holders(deal: Deal) -> list[bytes | None]:
    return [column.holder for column in deal.columns]


def test_a_file_lies_at_different_owners_who_are_paid_for_each_epoch() -> None:
    cloud = start()
    deal = cloud.order(ALICE, epochs=3)
    cloud.live(8)
    found = cloud.deal(deal)
    assert all(column.holder is not None for column in found.columns)
    providers = [cloud.provider(each) for each in cloud.keys]
    owners = [p.offer.owner for p in providers if p is not None and p.address in holders(found)]
    assert len(set(owners)) == 4
    paid: Counter[bytes] = Counter()
    for _ in range(5 * EPOCH):
        cloud.live(1)
        for event in cloud.world.found(StorageProven):
            paid[event.provider] += event.paid
        if cloud.world.found(DealEnded):
            break
    assert set(paid.values()) == {3 * RATE}, "one payment for each epoch"
    assert cloud.world.found(DealEnded) == [DealEnded(deal, ALICE.address, pledge_of(4), Amount(0))]
    assert State(cloud.world.state).require(STORAGE_ESCROW).amount == 0


def test_nobody_pays_twice_for_a_file_by_mistake() -> None:
    """Others can still order the same file, and so can the owner when the deal has ended."""
    cloud = start()
    first = cloud.order(ALICE)
    order = cloud.order_for("file")
    assert cloud.world.do((ALICE, order)) == ("deal_exists",)
    assert cloud.world.do((BOB, order)) == ("ok",)
    asked = FindDeal(ALICE.address, order.map)
    assert find_deal.answer(cloud.world.state, PARAMS, asked).id == first
    assert cloud.world.do((ALICE, EndStorage(first))) == ("ok",)
    assert cloud.world.do((ALICE, order)) == ("ok",)
    assert find_deal.answer(cloud.world.state, PARAMS, asked).id != first


def test_a_silent_provider_loses_its_columns_and_others_take_them_over() -> None:
    cloud = start()
    deal = cloud.order(ALICE, epochs=20)
    cloud.live(EPOCH)
    silent = next(k for k in cloud.keys if k.address == cloud.deal(deal).columns[0].holder)
    for _ in range(5 * EPOCH):
        cloud.live(1, silent=[silent])
        if lost := cloud.world.found(ColumnLost):
            break
    assert [(event.provider, event.lost) for event in lost] == [
        (silent.address, LOSS_EPOCHS * RATE)
    ]
    cloud.live(EPOCH, silent=[silent])
    now = holders(cloud.deal(deal))
    assert None not in now
    assert silent.address not in now
    assert cloud.provider(silent) is None, "its owner has the rest of the bond"


def test_a_provider_that_admits_damage_loses_only_this_column() -> None:
    cloud = start(providers=4)
    first, second = cloud.order(ALICE, "a", epochs=30), cloud.order(ALICE, "b", epochs=30)
    cloud.live(2 * EPOCH)
    honest = cloud.keys[0]
    challenge = cloud.await_challenge(honest)
    targets = challenge.targets
    damaged = targets[0].deal
    proofs = tuple(None if t.deal == damaged else cloud.answer(t) for t in targets)
    assert cloud.world.do((honest, ProveStorage(challenge.epoch, proofs))) == ("ok",)
    kept = cloud.provider(honest)
    assert kept is not None
    assert (kept.columns, kept.bond) == (1, BOND - LOSS_EPOCHS * RATE)
    assert honest.address not in holders(cloud.deal(damaged))
    assert honest.address in holders(cloud.deal(second if damaged == first else first))


def test_a_provider_that_nobody_can_read_from_loses_the_column() -> None:
    cloud = start()
    deal = cloud.order(ALICE, epochs=30)
    cloud.live(2 * EPOCH)
    first = State(cloud.world.state).require(READ_CHECK)
    assert {read.provider for read in first.targets} == set(holders(cloud.deal(deal)))
    for seat in range(4):
        assert cloud.world.say(ReportReads(first.epoch, (1,)), seat) == ("ok",)
        assert cloud.world.found(ColumnLost) == [], "perhaps its network was attacked"
    while (check := State(cloud.world.state).require(READ_CHECK)).epoch == first.epoch:
        cloud.live(1)
    doubtful = [read for read in check.targets if read.is_second]
    assert doubtful == [replace(first.targets[1], is_second=True)] == [check.targets[0]]
    report = ReportReads(check.epoch, (0,))
    lost = []
    for seat in (0, 1, 2):
        assert lost == [], "it takes more than two thirds"
        assert cloud.world.say(report, seat) == ("ok",)
        lost = cloud.world.found(ColumnLost)
    assert [(event.provider, event.deal) for event in lost] == [(check.targets[0].provider, deal)]
    assert cloud.world.do((OWNERS[0], report)) == ("not_on_panel",)
    with pytest.raises(Invalid, match="already_reported"):
        cloud.world.say(report, 0)
    with pytest.raises(Invalid, match="reads_malformed"):
        cloud.world.say(replace(report, missing=(5, 5)), 3)
    cloud.live(EPOCH)
    with pytest.raises(Invalid, match="read_check_over"):
        cloud.world.say(report, 3)


def test_a_provider_that_leaves_keeps_its_columns_until_others_have_them() -> None:
    cloud = start()
    deal = cloud.order(ALICE, epochs=20)
    cloud.live(EPOCH)
    leaver = next(k for k in cloud.keys if k.address == cloud.deal(deal).columns[2].holder)
    assert cloud.world.do((leaver, WithdrawStorage())) == ("ok",)
    for _ in range(3 * EPOCH):
        assert None not in holders(cloud.deal(deal)), "no column is ever without a provider"
        cloud.live(1)
        if left := cloud.world.found(ProviderLeft):
            break
    assert [event.bond for event in left] == [BOND]
    assert leaver.address not in holders(cloud.deal(deal))


def test_what_was_not_stored_is_refunded() -> None:
    cloud = Cloud(World(), PROVIDERS_HERE)
    before = cloud.world.balance(ALICE.address)
    deal = cloud.order(ALICE, epochs=2)
    fee = before - cloud.world.balance(ALICE.address) - 2 * 4 * (RATE + RATE // 4) - pledge_of(4)
    cloud.live(3 * EPOCH)
    assert cloud.world.state.get(DEALS.prefix + deal) is None
    assert cloud.world.balance(ALICE.address) == before - fee


def test_an_owner_can_end_or_extend_a_deal() -> None:
    cloud = start()
    short, longer = cloud.order(ALICE, "a", epochs=1), cloud.order(ALICE, "b", epochs=1)
    assert cloud.world.do((BOB, EndStorage(short))) == ("not_the_owner",)
    assert cloud.world.do((BOB, ExtendStorage(longer, 3))) == ("ok",), "anybody can pay"
    assert cloud.world.do((ALICE, EndStorage(short))) == ("ok",)
    assert cloud.world.do((ALICE, EndStorage(short))) == ("unknown_deal",)
    cloud.live(3 * EPOCH)
    assert None not in holders(cloud.deal(longer))
    cloud.live(3 * EPOCH)
    assert cloud.world.state.get(DEALS.prefix + longer) is None


def test_a_file_leads_to_all_deals_that_have_providers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else somebody could order the same file first, and hide it from its readers."""
    monkeypatch.setattr("p2p_aios.ledger.storage.directory.COPIES_MAX", 2)
    cloud, file = start(), FILES.prefix + cid("map of a")
    empty = cloud.order(BOB, "a", is_real=False)
    assert file not in cloud.world.state
    first = cloud.order(ALICE, "a", epochs=90)
    cloud.live(6)
    assert FILES.decode(cloud.world.state[file]).deals == (first,)
    carol, dave = OWNERS[:2]
    cloud.world.fund(carol, dave)
    second, third = (cloud.order(each, "a", epochs=90) for each in (carol, dave))
    cloud.live(6)
    assert FILES.decode(cloud.world.state[file]).deals == (first, second)
    assert cloud.world.do((ALICE, EndStorage(first)), (BOB, EndStorage(empty))) == ("ok", "ok")
    assert FILES.decode(cloud.world.state[file]).deals == (second,)
    cloud.live(2 * EPOCH)
    assert FILES.decode(cloud.world.state[file]).deals == (second, third)
    assert cloud.world.do((carol, EndStorage(second)), (dave, EndStorage(third))) == ("ok", "ok")
    cloud.live(EPOCH)
    assert file not in cloud.world.state


def test_wrong_columns_of_a_few_providers_do_not_hide_a_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Some deals, each with few columns at a liar's providers, must not take all places."""
    monkeypatch.setattr("p2p_aios.ledger.storage.directory.COPIES_MAX", 2)
    cloud, file = start(), FILES.prefix + cid("map of a")
    liars = OWNERS[:2]
    cloud.world.fund(*liars)
    wrong = [cloud.order(each, "a", columns=2, epochs=90) for each in liars]
    cloud.live(6)
    assert {*FILES.decode(cloud.world.state[file]).deals} == {*wrong}
    right = cloud.order(ALICE, "a", columns=4, epochs=90)
    cloud.live(2 * EPOCH)
    assert right in FILES.decode(cloud.world.state[file]).deals


def test_a_file_does_not_lead_to_a_deal_that_is_being_ended() -> None:
    """Its provider may still confirm a column in the same block. Nobody would remove this later."""
    cloud = start()
    deal = cloud.order(ALICE, "a")
    cloud.world.block()
    heir = next(key for key in cloud.keys if key.address == cloud.deal(deal).columns[0].heir)
    assert cloud.world.do((ALICE, EndStorage(deal)), (heir, ConfirmColumn(deal, 0))) == ("ok", "ok")
    cloud.live(2)
    assert DEALS.prefix + deal not in cloud.world.state
    assert FILES.prefix + cid("map of a") not in cloud.world.state


def test_wrong_orders_and_proofs_are_refused() -> None:
    cloud = start(providers=2)
    cloud.order(ALICE, epochs=9)
    stranger = OWNERS[0]
    provider = cloud.keys[0]
    offer = OfferStorage(ALICE.address, 1 << 40, Amount(1), BOND)
    assert cloud.world.do((provider, offer)) == ("bond_too_low",)
    assert cloud.world.do((provider, replace(offer, room=1))) == ("room_in_use",)
    cloud.world.fund(stranger)
    assert cloud.world.do((stranger, ConfirmColumn(Hash(bytes(32)), 0))) == ("unknown_deal",)
    assert cloud.world.do((stranger, ProveStorage(Epoch(0), (None,)))) == ("not_challenged",)
    cloud.live(EPOCH)
    challenge = cloud.await_challenge(provider)
    right = [cloud.answer(target) for target in challenge.targets]
    forged = replace(right[0], leaf=b"x" + right[0].leaf[1:])
    epoch = challenge.epoch
    first = challenge.targets[0]
    other = cloud.answer(replace(first, leaf=(first.leaf + 1) % 7))
    for wrong in ((forged, *right[1:]), right[1:], (other, *right[1:])):
        assert cloud.world.do((provider, ProveStorage(epoch, tuple(wrong)))) == ("proof_wrong",)
    assert cloud.world.do((provider, ProveStorage(epoch, tuple(right)))) == ("ok",)


def test_sums_over_columns_find_every_point() -> None:
    """Against a plain list, while columns come and go."""
    state, rng, provider = State({}), random.Random(5), PROVIDERS_HERE[0].address
    cloud = start(0)
    template = cloud.deal(cloud.order(ALICE))
    plain: list[Hash] = []
    sizes: dict[Hash, int] = {}
    for step in range(300):
        if plain and rng.random() < 0.4:
            slot = rng.randrange(len(plain))
            assert state.require(DEALS, plain[slot]).columns[0].slot == slot + 1
            remove_holding(state, provider, len(plain), slot + 1)
            plain[slot] = plain[-1]
            plain.pop()
        else:
            id = Hash(step.to_bytes(32, "big"))
            sizes[id] = rng.randrange(1, 9)
            columns = (replace(template.columns[0], slot=len(plain) + 1),)
            state.put(
                DEALS, id, replace(template, id=id, columns=columns, rate_surcharge=sizes[id])
            )
            append_holding(state, provider, len(plain), Holding(id, 0))
            plain.append(id)
        line = [id for id in plain for _ in range(sizes[id])]
        assert total_weight(state, provider, len(plain)) == len(line)
        for number in rng.sample(range(len(line)), min(3, len(line))):
            assert find_holding(state, provider, len(plain), number) == Holding(line[number], 0)


def test_money_adds_up_in_random_economies(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever owners and providers do, the escrow holds exactly what is still to be paid."""
    monkeypatch.setattr("p2p_aios.ledger.storage.columns.FETCH_BLOCKS", 12)
    monkeypatch.setattr("p2p_aios.ledger.storage.providers.NOTICE_EPOCHS", 1)
    for seed in range(3):
        rng, cloud = random.Random(seed), start()
        deals: list[Hash] = []
        for _ in range(8 * EPOCH):
            roll = rng.random()
            if roll < 0.2:
                deals.append(
                    cloud.order(
                        rng.choice((ALICE, BOB)),
                        f"{len(deals)}",
                        is_real=rng.random() < 0.8,
                        columns=rng.randrange(2, 6),
                        leaves=rng.randrange(1, 9),
                        epochs=rng.randrange(1, 4),
                    )
                )
            elif roll < 0.25 and deals:
                cloud.world.do((ALICE, EndStorage(rng.choice(deals))))
            elif roll < 0.3 and deals:
                cloud.world.do((BOB, ExtendStorage(rng.choice(deals), rng.randrange(1, 3))))
            elif roll < 0.33:
                cloud.world.do((rng.choice(cloud.keys), WithdrawStorage()))
            elif roll < 0.4:
                lose_everything(cloud, rng.choice(cloud.keys))
            cloud.live(1, silent=rng.sample(list(cloud.keys), rng.randrange(3)))
            check_escrow(cloud)
            check_lists(cloud)
        assert cloud.world.balance(ALICE.address) < FUNDS
    cloud.world.blocks(8 * EPOCH)
    left = {TABLES[key[:1]].name for key in cloud.world.state if key[:1] in TABLES}
    assert left <= {"Provider", "Marks"}, "nothing is left of deals that have ended"


def check_lists(cloud: Cloud) -> None:
    """The lists of providers and of each owner's deals have what the records say."""
    state = State(cloud.world.state)
    records = [value for key, value in cloud.world.state.items() if key[:1] == DEALS.prefix]
    deals = [deal for deal in map(DEALS.decode, records) if not deal.is_closing]
    for owner in (ALICE.address, BOB.address):
        listed = {deal.slot: deal.id for deal in deals if deal.owner == owner}
        assert deals_of(state, owner, 0, 1000) == [listed[slot] for slot in sorted(listed)]
    for place in state.require(PROVIDER_INDEX).active:
        assert state.require(PROVIDERS, place.address).bond == place.bond
    files = [value for key, value in cloud.world.state.items() if key[:1] == FILES.prefix]
    shown = {id for file in files for id in FILES.decode(file).deals}
    assert shown <= {deal.id for deal in deals}


def lose_everything(cloud: Cloud, key: KeyPair) -> None:
    """The provider admits it, if it is asked now."""
    provider = cloud.provider(key)
    if provider is not None and provider.challenge is not None:
        lost = (None,) * len(provider.challenge.targets)
        assert cloud.world.do((key, ProveStorage(provider.challenge.epoch, lost))) == ("ok",)


def check_escrow(cloud: Cloud) -> None:
    state = State(cloud.world.state)
    providers = {each.address: cloud.provider(each) for each in cloud.keys}
    owed = 0
    records = [value for key, value in cloud.world.state.items() if key[:1] == DEALS.prefix]
    for deal in map(DEALS.decode, records):
        paid = sum(column.paid for column in deal.columns)
        for column in deal.columns:
            if column.holder is not None:
                holder = providers[column.holder]
                assert holder is not None
                paid += max(0, holder.settled - column.since)
        left = len(deal.columns) * deal.epochs - paid
        assert left >= deal.wasted, "what was wasted is never paid twice"
        owed += left * (deal.rate + deal.rate_surcharge) + pledge_of(len(deal.columns))
    for provider in providers.values():
        if provider is not None and provider.challenge is not None:
            owed += provider.challenge.due + provider.challenge.surcharge
    assert state.require(STORAGE_ESCROW).amount == owed
