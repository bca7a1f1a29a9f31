"""Transactions that cause much work must pay for it, or make way for others."""

import pytest

from p2p_aios.errors import Unavailable
from p2p_aios.mempool.lanes import Limits
from p2p_aios.mempool.mempool import Mempool
from p2p_aios.params import MAINNET
from p2p_aios.units import Height
from tests.mempool.pool_world import BYTES, transaction

HEAVY = 100 * BYTES
NOW = Height(0)


@pytest.mark.parametrize("fee", [0, 1000, 99_000])
def test_a_flood_of_heavy_ones_leaves_room_for_those_who_pay_a_higher_price(fee: int) -> None:
    pool, light = Mempool(), [transaction(sender, 0) for sender in range(200)]
    for sender in range(200, 300):
        pool.add(transaction(sender, 0, fee), 0, NOW, weight=HEAVY)
    for each in light:
        pool.add(each, 0, NOW)
    chosen = pool.select(MAINNET.block_bytes_max, 4096, {})
    assert set(light) <= set(chosen)
    assert len(chosen) - len(light) == (MAINNET.block_bytes_max - len(light) * BYTES) // HEAVY


def test_a_heavy_one_that_pays_goes_first_and_one_that_does_not_fit_stops_nobody() -> None:
    pool, light = Mempool(), transaction(0, 0)
    heavy = [transaction(sender, 0, 101_000) for sender in (1, 2)]
    pool.add(light, 0, NOW)
    for each in heavy:
        pool.add(each, 0, NOW, weight=HEAVY)
    assert pool.select(HEAVY + BYTES, 10, {}) == (heavy[0], light)


def test_a_full_mempool_removes_heavy_ones_first() -> None:
    pool, heavy = Mempool(Limits(count_max=1)), transaction(1, 0, 99_000)
    pool.add(heavy, 0, NOW, weight=HEAVY)
    assert pool.add(transaction(2, 0), 0, NOW).displaced == (heavy.id,)
    with pytest.raises(Unavailable, match="mempool_full"):
        pool.add(heavy, 0, NOW, weight=HEAVY)


def test_prepaid_ones_compete_by_their_price_and_leave_the_free_places_to_votes() -> None:
    pool = Mempool(Limits(free_count_max=1))
    cheap, dear, vote = transaction(1, 0, 10), transaction(2, 0, 1000), transaction(3, 0, 0)
    answers = [transaction(site, 0, 0) for site in range(4, 8)]
    for answer in answers:
        pool.add(answer, 0, 0, prepaid=100)
    for other in (cheap, dear, vote):
        pool.add(other, 0, 0)
    assert pool.select(1 << 20, 9, {}) == (vote, dear, *answers, cheap)
