"""The times of proposals, votes and time-outs.

Each step converts wall-clock times to monotonic ones. So if the clock is set, later decisions move,
but nothing happens twice.
"""

from typing import Final

from p2p_aios.consensus.events import Now
from p2p_aios.params import Params
from p2p_aios.units import Millis

BUILD_LEAD_MIN_MS: Final = 20
"""Shortest time between the request for a block and its slot."""
BUILD_LEAD_MAX_MS: Final = 150
"""Longest time between the request for a block and its slot. Transactions that arrive after the
request have to wait for the next block."""
DOUBLINGS_MAX: Final = 16
REBROADCAST_MS: Final = 1000
"""Interval at which a validator repeats its messages if it is stuck in a view."""


def block_timestamp(parent_ms: int, wall_ms: int, interval_ms: int) -> Millis:
    """The timestamp of a new block: one interval after its parent.

    If the clock is an interval or more past that time, the timestamp is the time on the clock. So a
    chain that has stood still does not make blocks faster to catch up.
    """
    slot = parent_ms + interval_ms
    return Millis(slot if wall_ms - slot < interval_ms else wall_ms)


def monotonic_of(wall_ms: int, now: Now) -> int:
    """The monotonic time at which the wall clock will show `wall_ms`."""
    return now.monotonic_ms + wall_ms - now.wall_ms


def slot_of(parent_ms: int | None, entered_ms: int, now: Now, params: Params) -> int:
    """Monotonic time of the slot after a parent with this timestamp.

    An unknown parent counts as just proposed. The slot is at most one interval after we entered the
    view, so a wrong clock cannot stop us.
    """
    latest = entered_ms + params.block_interval_ms
    if parent_ms is None:
        return latest
    return min(monotonic_of(parent_ms + params.block_interval_ms, now), latest)


def delta_of(nullified: int, params: Params) -> int:
    """Δ in ms after this many nullified views since the last finalization."""
    return min(params.delta_ms << min(nullified, DOUBLINGS_MAX), params.delta_max_ms)


def build_lead(last_build_ms: int) -> int:
    """How long before its slot to request a block. It depends on the time that the last one
    took."""
    return max(BUILD_LEAD_MIN_MS, min(BUILD_LEAD_MAX_MS, last_build_ms + last_build_ms // 4 + 5))
