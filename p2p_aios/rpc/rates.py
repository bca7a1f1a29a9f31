"""Limits the calls of each client address with a token bucket.

A bucket contains up to `burst` calls, and gains `calls_per_s` calls per second. A batch takes one
for each of its calls, before the first of them runs. If the bucket does not contain enough calls,
the client gets an error with the time to wait.
"""

from typing import Final

from p2p_aios.codec.hosts import place_of
from p2p_aios.errors import Trait, Unavailable

CLIENTS_MAX: Final = 4096
"""Number of addresses that are remembered. If there are more, the one with the oldest call is
forgotten, and then counts as new."""


class Rates:
    """The buckets of all clients. Times are seconds of any clock that only goes forward."""

    def __init__(self, calls_per_s: int, burst: int) -> None:
        self._calls_per_s = calls_per_s
        self._burst = burst
        self._buckets: dict[str, tuple[float, float]] = {}
        """Remaining calls, and the time at which they were counted. The client with the latest call
        is last."""

    def __len__(self) -> int:
        return len(self._buckets)

    def take(self, client: str, calls: int, now_s: float) -> None:
        """Take calls from a client's bucket.

        Raises Unavailable(`rate_limited`) with `retry_ms` if there are not enough. Then nothing is
        taken. A batch that is larger than a full bucket costs a full bucket, because otherwise it
        would never be allowed.
        """
        calls = min(calls, self._burst)
        left = self._left(client, now_s)
        if left >= calls:
            self._keep(client, left - calls, now_s)
            return
        self._keep(client, left, now_s)
        retry_ms = int(1000 * (calls - left) / self._calls_per_s) + 1
        raise Unavailable(
            "rate_limited",
            f"more than {self._calls_per_s} calls/s from your address; wait {retry_ms} ms, "
            "or use the node's token",
            Trait.AGAIN,
            retry_ms=retry_ms,
        )

    def owe(self, client: str, calls: int, now_s: float) -> float:
        """Take calls that were already used, even more than there are.

        Returns the number of seconds until the bucket has made up for it.
        """
        left = self._left(client, now_s) - calls
        self._keep(client, left, now_s)
        return max(0.0, -left / self._calls_per_s)

    def _left(self, client: str, now_s: float) -> float:
        left, since_s = self._buckets.get(place_of(client), (float(self._burst), now_s))
        return min(self._burst, left + (now_s - since_s) * self._calls_per_s)

    def _keep(self, client: str, left: float, now_s: float) -> None:
        key = place_of(client)
        self._buckets.pop(key, None)
        self._buckets[key] = (left, now_s)
        if len(self._buckets) > CLIENTS_MAX:
            del self._buckets[next(iter(self._buckets))]
