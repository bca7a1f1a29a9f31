"""Each check finds what it is for, and is silent when all is well."""

from p2p_aios.units import Hash
from testnet.health.inspection import (
    check_intervals,
    check_nothing_lost,
    check_same_blocks,
)


def block(letter: str) -> Hash:
    return Hash(letter.encode() * 32)


def test_forks_are_found_and_lag_is_none() -> None:
    short = {1: block("a")}
    long = {1: block("a"), 2: block("b")}
    assert check_same_blocks({"node-0": short, "node-1": long}) == ()
    (difference,) = check_same_blocks({"node-0": long, "node-1": {2: block("c")}})
    assert "height 2" in difference
    assert "node-1" in difference


def test_a_lost_or_changed_block_is_found() -> None:
    before = {1: block("a"), 2: block("b")}
    assert check_nothing_lost(before, {**before, 3: block("c")}) == ()
    assert len(check_nothing_lost(before, {1: block("a")})) == 1
    assert len(check_nothing_lost(before, {1: block("x"), 2: block("b")})) == 1


def test_blocks_too_close_are_found() -> None:
    assert check_intervals([0, 500, 1001], 500) == ()
    assert len(check_intervals([0, 500, 999], 500)) == 1
