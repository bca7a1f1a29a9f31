"""Crowds of accounts with worthless orders: how long they can delay the files of others."""

from collections.abc import Iterator

import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.queues import LOOKED_COLUMNS, list_searching_deals
from p2p_aios.types.action import Action
from p2p_aios.types.genesis import GenesisAccount
from p2p_aios.types.storage import DealEnded, EndStorage, WithdrawStorage
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import AIOS, Amount
from tests.ledger.storage.columns import GIB_PRICE, PROVIDERS_HERE, Cloud
from tests.ledger.world import ALICE, BOB, PARAMS, WORKERS, World, key, make_genesis

MONEY = 3 * AIOS
"""What the attacker has."""


def crowd_of(size: int) -> tuple[Cloud, list[KeyPair]]:
    """The attacker has divided its money among so many accounts."""
    crowd = [key(f"crowd {number}") for number in range(size)]
    rich = tuple(GenesisAccount(each.address, Amount(MONEY // size)) for each in crowd)
    cloud = Cloud(World(accounts=(*make_genesis().accounts, *rich)), PROVIDERS_HERE)
    cloud.offer(price=GIB_PRICE)
    return cloud, crowd


def cheap(cloud: Cloud, sender: KeyPair, action: Action) -> CheckedTransaction:
    """With the lowest fee."""
    size = len(cloud.world.transaction(sender, action).raw)
    fee = cloud.world.rulebook.fee_min(cloud.world.params, size, action)
    return cloud.world.transaction(sender, action, fee=Amount(fee))


def worthless_orders(
    cloud: Cloud, crowd: list[KeyPair], columns: int
) -> Iterator[CheckedTransaction]:
    """Nobody takes these files, because they pay too little."""
    for number, each in enumerate(crowd):
        terms = {"columns": columns, "needed": 1, "leaves": 1, "price": 8, "surcharge": 1}
        yield cheap(cloud, each, cloud.order_for(f"junk {number}", epochs=9, **terms))


def blocks_until_served(cloud: Cloud) -> int:
    honest = cloud.order(ALICE, "honest", epochs=9)
    for waited in range(1, 100):
        cloud.world.block()
        if all(column.heir for column in cloud.deal(honest).columns):
            return waited
    raise AssertionError("nobody looks for its providers")


@pytest.mark.parametrize(("accounts", "columns"), [(300, 1), (85, 1), (80, 7), (20, 32)])
def test_one_coin_delays_others_by_one_block(accounts: int, columns: int) -> None:
    cloud, crowd = crowd_of(accounts)
    built = cloud.world.build([*worthless_orders(cloud, crowd, columns)])
    receipts = cloud.world.block(*built.transactions).receipts
    expected = "ok" if accounts < 300 else "funds_insufficient"
    assert {receipt.code for receipt in receipts} == {expected}
    assert blocks_until_served(cloud) <= 1 + MONEY // AIOS


def test_who_ends_an_order_gets_the_coins_back_at_its_turn(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Else the same coins could pay for any number of places."""
    monkeypatch.setattr("p2p_aios.ledger.storage.queues.SEARCHED_COLUMNS", LOOKED_COLUMNS)
    cloud = Cloud(World(), PROVIDERS_HERE)
    for number, each in enumerate((*WORKERS, BOB)):
        last = cloud.order(each, f"{number}")
    assert cloud.world.do((BOB, EndStorage(last))) == ("ok",)
    turn = list(list_searching_deals(State(cloud.world.state))).index(last)
    ended = [bool(cloud.world.block() and cloud.world.found(DealEnded)) for _ in range(turn + 2)]
    assert ended == [False] * (turn + 1) + [True]


def test_repairs_do_not_wait_for_new_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.ledger.storage.queues.SEARCHED_COLUMNS", 2 * LOOKED_COLUMNS)
    cloud = Cloud(World(), PROVIDERS_HERE)
    cloud.offer(price=GIB_PRICE)
    deal = cloud.order(ALICE, epochs=9)
    cloud.live(PARAMS.epoch_blocks)
    for number in range(8):
        cloud.order(WORKERS[number % 3], f"{number}", price=8, surcharge=1, is_real=False)
    leaver = next(k for k in cloud.keys if k.address == cloud.deal(deal).columns[0].holder)
    assert cloud.world.do((leaver, WithdrawStorage())) == ("ok",)
    cloud.world.block()
    assert cloud.deal(deal).columns[0].heir is not None
