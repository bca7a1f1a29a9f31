"""What people see of files and of who stores them."""

from typing import Any

from p2p_aios.ledger.query import NoParameters, Query
from p2p_aios.ledger.storage.queries import (
    ListDeals,
    ListHoldings,
    ListSearching,
    list_deals,
    list_holdings,
    list_recent_deals,
    list_searching,
)
from p2p_aios.ledger.storage.records import RECENT_MAX
from p2p_aios.types.storage import EndStorage
from tests.ledger.storage.columns import PROVIDERS_HERE, Cloud
from tests.ledger.world import ALICE, BOB, PARAMS, World


def read[V](cloud: Cloud, query: Query[Any, V], asked: Any) -> V:
    found = query.answer(cloud.world.state, PARAMS, asked)
    assert found is not None
    return found


def start() -> Cloud:
    cloud = Cloud(World(), PROVIDERS_HERE)
    cloud.offer()
    return cloud


def test_the_latest_files_come_first_and_ended_ones_are_left_out() -> None:
    cloud = start()
    assert read(cloud, list_recent_deals, NoParameters()) == ()
    deals = [cloud.order(ALICE, f"file {i}", epochs=90) for i in range(RECENT_MAX + 2)]
    assert cloud.world.do((ALICE, EndStorage(deals[-2]))) == ("ok",)
    cloud.live(2)
    found = [deal.id for deal in read(cloud, list_recent_deals, NoParameters())]
    assert found == [deals[-1], *deals[-3:1:-1]]


def test_an_owner_finds_all_files_and_sees_which_were_never_complete() -> None:
    cloud = start()
    deals = [cloud.order(ALICE, f"{i}", epochs=90, is_real=i != 1) for i in range(4)]
    cloud.order(BOB, epochs=90)
    cloud.live(8)
    assert cloud.world.do((ALICE, EndStorage(deals[0]))) == ("ok",)
    found = read(cloud, list_deals, ListDeals(ALICE.address))
    assert {deal.id: deal.completed is not None for deal in found} == {
        deals[1]: False,
        deals[2]: True,
        deals[3]: True,
    }
    assert read(cloud, list_deals, ListDeals(ALICE.address, after=1, limit=1)) == found[1:2]


def test_a_file_is_searching_until_each_column_has_a_provider_that_stays() -> None:
    cloud = start()
    first, second = cloud.order(ALICE, "a", epochs=90), cloud.order(ALICE, "b", epochs=90)
    found = read(cloud, list_searching, ListSearching())
    assert {deal.id for deal in found} == {first, second}
    assert len(read(cloud, list_searching, ListSearching(1))) == 1
    cloud.live(8)
    assert read(cloud, list_searching, ListSearching()) == ()
    gone = next(k for k in cloud.keys if k.address == cloud.deal(first).columns[0].holder)
    while not (found := read(cloud, list_searching, ListSearching())):
        cloud.live(1, silent=[gone])
        assert cloud.world.height < 9 * PARAMS.epoch_blocks
    assert first in {deal.id for deal in found}


def test_a_provider_shows_what_it_stores_in_pages() -> None:
    cloud = start()
    deals = {cloud.order(ALICE, f"file {i}", epochs=90) for i in range(6)}
    cloud.live(20)
    seen = 0
    for key in cloud.keys:
        held = read(cloud, list_holdings, ListHoldings(key.address))
        seen += len(held)
        assert [each.slot for each in held] == [*range(1, len(held) + 1)]
        for each in held:
            deal = cloud.deal(each.deal)
            assert deal.columns[each.column].holder == key.address
            assert (each.leaves, each.end) == (deal.leaves, deal.end)
        assert read(cloud, list_holdings, ListHoldings(key.address, 1, 1)) == held[1:2]
        assert read(cloud, list_holdings, ListHoldings(key.address, len(held))) == ()
    assert seen == 4 * len(deals)
    assert read(cloud, list_holdings, ListHoldings(ALICE.address)) == ()
