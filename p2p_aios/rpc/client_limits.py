"""Limits for each client address: its calls per second, and its connections or blob transfers."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from p2p_aios.codec.hosts import address_group
from p2p_aios.errors import Trait, Unavailable

CLIENTS_MAX: Final = 4096
"""Number of addresses that are remembered. If there are more, the one with the oldest call is
forgotten, and then counts as new."""


class Rates:
    """The buckets of all clients. Times are seconds of any clock that only goes forward.

    A bucket contains up to `burst` calls, and gains `calls_per_s` calls per second. A batch takes
    one for each of its calls, before the first of them runs. If the bucket does not contain enough
    calls, the client gets an error with the time to wait.
    """

    def __init__(self, calls_per_s: float, burst: int) -> None:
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
        left, since_s = self._buckets.get(address_group(client), (float(self._burst), now_s))
        return min(self._burst, left + (now_s - since_s) * self._calls_per_s)

    def _keep(self, client: str, left: float, now_s: float) -> None:
        key = address_group(client)
        self._buckets.pop(key, None)
        self._buckets[key] = (left, now_s)
        if len(self._buckets) > CLIENTS_MAX:
            del self._buckets[next(iter(self._buckets))]


class ConnectionLimits:
    """A limited number of slots that clients can take."""

    def __init__(self, slots_max: int, client_slots_max: int) -> None:
        self._slots_max = slots_max
        self._client_slots_max = client_slots_max
        self._held: dict[str, list[trio.CancelScope]] = {}
        """The slots of each client, oldest first."""

    @contextmanager
    def hold(self, host: str, is_own: bool) -> Iterator[trio.CancelScope]:
        """Take a slot while the context is open.

        If all slots are taken, the client with the most slots loses its oldest one to a client
        with fewer. The context of the lost slot is cancelled, and ends without an error. The value
        of the context tells whether this happened. Programs on this machine (`is_own`) never lose
        a slot.

        Raises Unavailable(`overloaded`).
        """
        client = "" if is_own else address_group(host)
        held = self._held.get(client, [])
        if not is_own and len(held) >= self._client_slots_max:
            raise Unavailable(
                "overloaded",
                "too many connections or transfers from your address; try again soon",
                Trait.AGAIN,
            )
        if sum(map(len, self._held.values())) >= self._slots_max:
            self._make_room(0 if is_own else len(held) + 1)
        with trio.CancelScope() as scope:
            self._held.setdefault(client, []).append(scope)
            try:
                yield scope
            finally:
                self._leave(client, scope)

    def _make_room(self, spared: int) -> None:
        """Free a slot of the client with the most slots, if it has more than `spared`."""
        others = [client for client in self._held if client]
        greediest = max(others, key=lambda client: len(self._held[client]), default="")
        if not greediest or len(self._held[greediest]) <= spared:
            raise Unavailable(
                "overloaded", "too many connections or transfers; try again soon", Trait.AGAIN
            )
        oldest = self._held[greediest][0]
        self._leave(greediest, oldest)
        oldest.cancel()

    def _leave(self, client: str, scope: trio.CancelScope) -> None:
        held = self._held.get(client, [])
        if scope in held:
            held.remove(scope)
        if not held:
            self._held.pop(client, None)
