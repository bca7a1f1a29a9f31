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
WAIT_S_MAX: Final = 10
"""Longest wait for a slot. The workers of a round all ask at the same moment."""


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
        left = self.left(client, now_s)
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
        left = self.left(client, now_s) - calls
        self._keep(client, left, now_s)
        return max(0.0, -left / self._calls_per_s)

    def left(self, client: str, now_s: float) -> float:
        """Tell what a client's bucket contains."""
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
        self._holders: dict[trio.CancelScope, str] = {}
        self._patient: set[str] = set()
        self._waiting = trio.lowlevel.ParkingLot()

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
            raise _too_many()
        if len(self._holders) >= self._slots_max:
            self._make_room(0 if is_own else len(held) + 1)
        with trio.CancelScope() as scope:
            self._enter(client, scope)
            try:
                yield scope
            finally:
                self._leave(scope)
                self._waiting.unpark_all()

    def hand_over(self, slot: trio.CancelScope, client: str) -> None:
        """From now on, count a slot as one of `client`. Raises Unavailable(`overloaded`)."""
        if self._holders.get(slot, "") in ("", client):
            return
        if len(self._held.get(client, [])) >= self._client_slots_max:
            raise _too_many()
        self._leave(slot)
        self._enter(client, slot)

    async def wait(self, client: str) -> None:
        """Return when `hold` would find a slot for this client, or after WAIT_S_MAX.

        Clients that wait do not take each other's slots before that time.
        """
        with trio.move_on_after(WAIT_S_MAX):
            while not self._has_room(len(self._held.get(client, []))):
                await self._waiting.park()
        self._patient = self._patient & self._held.keys() | {client}

    def _has_room(self, held: int) -> bool:
        greediest = self._greediest()
        may_take = greediest not in self._patient and len(self._held.get(greediest, [])) > held + 1
        is_free = len(self._holders) < self._slots_max or (bool(greediest) and may_take)
        return is_free and held < self._client_slots_max

    def _greediest(self) -> str:
        """The client with the most slots, apart from this machine. Empty if there is none."""
        others = [client for client in self._held if client]
        return max(others, key=lambda client: len(self._held[client]), default="")

    def _make_room(self, spared: int) -> None:
        """Free a slot of the client with the most slots, if it has more than `spared`."""
        greediest = self._greediest()
        if not greediest or len(self._held[greediest]) <= spared:
            raise Unavailable(
                "overloaded", "too many connections or transfers; try again soon", Trait.AGAIN
            )
        oldest = self._held[greediest][0]
        self._leave(oldest)
        oldest.cancel()

    def _enter(self, client: str, scope: trio.CancelScope) -> None:
        self._held.setdefault(client, []).append(scope)
        self._holders[scope] = client

    def _leave(self, scope: trio.CancelScope) -> None:
        client = self._holders.pop(scope, None)
        if client is not None:
            self._held[client].remove(scope)
            if not self._held[client]:
                del self._held[client]


def _too_many() -> Unavailable:
    return Unavailable(
        "overloaded",
        "too many connections or transfers from your address; try again soon",
        Trait.AGAIN,
    )
