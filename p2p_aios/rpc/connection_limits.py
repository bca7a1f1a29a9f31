"""Limits the number of connections or blob transfers, in total and for each client."""

from collections.abc import Iterator
from contextlib import contextmanager

import trio

from p2p_aios.codec.hosts import place_of
from p2p_aios.errors import Trait, Unavailable


class ConnectionLimits:
    """A limited number of places that clients can take."""

    def __init__(self, places_max: int, client_places_max: int) -> None:
        self._places_max = places_max
        self._client_places_max = client_places_max
        self._held: dict[str, list[trio.CancelScope]] = {}
        """The places of each client, oldest first."""

    @contextmanager
    def hold(self, host: str, is_own: bool) -> Iterator[trio.CancelScope]:
        """Take a place while the context is open.

        If all places are taken, the client with the most places loses its oldest one to a client
        with fewer. The context of the lost place is cancelled, and ends without an error. The value
        of the context tells whether this happened. Programs on this machine (`is_own`) never lose
        a place.

        Raises Unavailable(`overloaded`).
        """
        client = "" if is_own else place_of(host)
        held = self._held.get(client, [])
        if not is_own and len(held) >= self._client_places_max:
            raise Unavailable(
                "overloaded",
                "too many connections or transfers from your address; try again soon",
                Trait.AGAIN,
            )
        if sum(map(len, self._held.values())) >= self._places_max:
            self._make_room(0 if is_own else len(held) + 1)
        with trio.CancelScope() as scope:
            self._held.setdefault(client, []).append(scope)
            try:
                yield scope
            finally:
                self._leave(client, scope)

    def _make_room(self, spared: int) -> None:
        """Free a place of the client with the most places, if it has more than `spared`."""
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
