"""Bursts are free; what comes on top waits its time."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.network.rate_limit import MORE_STREAMS_MAX, FairRateLimit, RateLimiter, is_crowded


def test_a_burst_is_free_and_the_rest_is_worked_off() -> None:
    limiter = RateLimiter(units_per_s=10, burst_units=20)
    assert limiter.spend(20, 100.0) == 0.0
    assert round(limiter.spend(5, 100.0), 6) == 0.5
    assert round(limiter.spend(5, 100.5), 6) == 0.5
    assert limiter.spend(20, 200.0) == 0.0


@given(st.lists(st.tuples(st.floats(0, 5), st.integers(1, 300)), max_size=60))
def test_whoever_waits_as_told_never_gets_more_than_the_rate_and_the_burst(
    spending: list[tuple[float, int]],
) -> None:
    limiter, now_s, units = RateLimiter(units_per_s=50, burst_units=200), 0.0, 0
    for idle_s, wanted in spending:
        now_s += idle_s
        now_s += limiter.spend(wanted, now_s)
        units += wanted
        assert units <= 50 * now_s + 200 + 1e-6


def test_many_peers_cannot_have_many_streams_each() -> None:
    """Each stream may hold a message of a MiB, so a hundred peers could once fill the memory."""
    streams = Counter[int]()
    for peer in range(100):
        while not is_crowded(streams, peer, 16):
            streams[peer] += 1
    assert streams[0] == 16
    assert min(streams.values()) == 1, "nobody is left without one"
    assert streams.total() <= 100 + MORE_STREAMS_MAX


def test_greedy_users_do_not_keep_out_others() -> None:
    """Ten of them ask for a hundred times the rate. A newcomer still gets its equal part."""
    limiter, now_s, got = FairRateLimit(units_per_s=100, burst_units=100), 0.0, 0
    for _ in range(2000):
        now_s += 0.01
        for greedy in range(10):
            limiter.spend(f"greedy {greedy}", 10, now_s)
        got += limiter.spend("newcomer", 1, now_s) == 0.0
    assert limiter.wait_s("greedy 0", now_s) > 60
    # Half of 100 units a second, among eleven users, for 20 seconds.
    assert got > 0.8 * 20 * 50 / 11


def test_a_single_user_gets_the_whole_rate_and_no_more() -> None:
    limiter, now_s, units = FairRateLimit(units_per_s=50, burst_units=20), 0.0, 0
    while now_s < 100:
        now_s += limiter.spend("alone", 1, now_s)
        units += 1
    assert 0.95 * 50 * now_s <= units <= 50 * now_s + 21
