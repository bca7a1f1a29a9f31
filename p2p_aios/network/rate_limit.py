"""Limits the work that peers can cause: a number of units per second, and a burst.

This is the generic cell rate algorithm. The caller passes the time and does the waiting.
`is_crowded` limits the streams that are read at the same time, and so the memory for them.
"""

from collections import Counter
from typing import Any, Final

MORE_STREAMS_MAX: Final = 32
"""Streams of one protocol, besides the first one of each peer, for all peers together."""


def is_crowded(streams: Counter[Any], peer: Any, streams_max: int) -> bool:
    """Whether a peer cannot have another stream of a protocol.

    Each may need memory for a whole message. A peer can have `streams_max` of them, but only one if
    the peers together have many. Then a hundred hostile peers cannot fill the memory.

    streams: the number of streams of each peer that has some.
    """
    more = streams.total() - len(streams)
    return streams[peer] >= (streams_max if more < MORE_STREAMS_MAX else 1)


class RateLimiter:
    """The state for one peer, or for several together. Times are monotonic seconds."""

    def __init__(self, units_per_s: float, burst_units: float) -> None:
        self._unit_s = 1 / units_per_s
        self._burst_s = burst_units / units_per_s
        self._paid_until_s = 0.0

    def spend(self, units: float, now_s: float) -> float:
        """Count units. Returns the seconds to wait, or 0.0 within the burst."""
        self._paid_until_s = max(self._paid_until_s, now_s) + units * self._unit_s
        return max(0.0, self._paid_until_s - self._burst_s - now_s)


class FairRateLimit:
    """Limits users who share a rate. Nobody can keep the others out, however much they ask for.

    Half of the rate and of the burst is divided equally among those who have lately used some. The
    rest is for whoever comes first. So a single user can have everything.
    """

    def __init__(self, units_per_s: float, burst_units: float) -> None:
        self._common = RateLimiter(units_per_s / 2, burst_units / 2)
        self._rate = units_per_s / 2
        self._burst = burst_units / 2
        self._used: dict[str, float] = {}
        """Units that users have taken from their equal parts, and that are not worked off."""
        self._worked_until_s = 0.0

    def wait_s(self, user: str, now_s: float) -> float:
        """Seconds that the user would have to wait now. Counts nothing."""
        return 0.0 if self._has_part(user, now_s) else self._common.spend(0, now_s)

    def spend(self, user: str, units: float, now_s: float) -> float:
        """Count units. Returns the seconds to wait."""
        if self._has_part(user, now_s):
            self._used[user] = self._used.get(user, 0.0) + units
            return 0.0
        return self._common.spend(units, now_s)

    def _has_part(self, user: str, now_s: float) -> bool:
        self._work_off(now_s)
        users = len(self._used) + (user not in self._used)
        return self._used.get(user, 0.0) < self._burst / users

    def _work_off(self, now_s: float) -> None:
        if self._used:
            done = (now_s - self._worked_until_s) * self._rate / len(self._used)
            self._used = {user: left - done for user, left in self._used.items() if left > done}
        self._worked_until_s = now_s
