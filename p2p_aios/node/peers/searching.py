"""Decides which peers are asked for a blob, in which order, and how many at the same time.

First come the peers that should have the blob, then known peers, then a few unknown ones. Of each
group, those come first that were quick before. The first peer is asked for the blob itself. After
that, several peers at once are asked only whether they have it, and the first one that has it must
send it. So peers that do not answer cause no long delay.
"""

import logging
import math
import random
from collections.abc import Collection, Sequence
from enum import IntEnum
from typing import TYPE_CHECKING, Final, Protocol

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.request import (
    BLOB_BYTES_MAX,
    RESPONSE_BYTES_MAX,
    BlobSize,
    HasBlob,
    decode_response,
    encode_request,
)
from p2p_aios.units import Cid

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.network.node import Network

STRANGERS_MAX: Final = 16
"""Largest number of unknown peers in one search. The next search selects again."""
ASKED_MAX: Final = 8
"""Largest number of peers that are asked at the same time."""
ASKED_S_MAX: Final = 3.0
"""Time limit for a peer to say whether it has a blob."""
LATELY_S: Final = 60.0
"""For how long the speed of a peer counts."""
LATELY_MAX: Final = 256
"""Largest number of peers whose speed is remembered."""

log = logging.getLogger(__name__)


class BlobRequests(Protocol):
    """Sends the requests for blobs, as `network.requests.Requests` does."""

    async def request(
        self, peer: bytes, payload: bytes, *, deadline_s: float, bytes_max: int
    ) -> bytes: ...


class Speeds:
    """How soon peers lately began to send a blob."""

    def __init__(self) -> None:
        self._lately: dict[bytes, tuple[float, float]] = {}
        """For each peer: its seconds, and the time until which they count."""

    def note(self, peer: bytes, seconds: float) -> None:
        """seconds: until the first bytes, or `math.inf` if the whole blob took too long."""
        self._lately.pop(peer, None)
        self._lately[peer] = (seconds, trio.current_time() + LATELY_S)
        if len(self._lately) > LATELY_MAX:
            del self._lately[next(iter(self._lately))]

    def get(self, peer: bytes) -> float | None:
        """Its seconds. None if they are unknown."""
        seconds, until_s = self._lately.get(peer, (0.0, 0.0))
        return seconds if until_s > trio.current_time() else None


class _Rank(IntEnum):
    """Groups of peers, in the order in which they are asked."""

    HOLDER = 0
    KNOWN = 1
    """From the configuration, or a member of the committee."""
    STRANGER = 2
    SLOW = 3


class Search:
    """The search for one blob among the connected peers."""

    def __init__(
        self,
        network: "Network",
        speeds: Speeds,
        cid: Cid,
        holders: Collection[bytes],
        without: Collection[bytes] = (),
        bytes_max: int = BLOB_BYTES_MAX,
        requests: BlobRequests | None = None,
    ) -> None:
        """holders: peers that should have the blob. without: peers that are not asked. bytes_max:
        who has a larger blob counts as having none. requests: another protocol."""
        self._network = network
        self._requests = requests
        self._speeds = speeds
        self._cid = cid
        self._bytes_max = bytes_max
        self._holders = holders
        peers = {each.peer for each in network.peers.connected()}
        self._ranks = {peer: self._rank(peer) for peer in peers.difference(without)}
        self._left = self._order()
        is_clear = bool(self._left) and (
            self._ranks[self._left[0]] is _Rank.HOLDER or speeds.get(self._left[0]) is not None
        )
        self._at_once = 1 if is_clear else 2

    async def next_peer(self) -> bytes | None:
        """The next peer that should send the blob. None if there is no other one."""
        while self._left:
            few = self._next_few()
            found = few[0] if len(few) == 1 else await self._ask(few)
            if found is not None:
                self._left.remove(found)
                self._at_once = max(2, self._at_once)
                return found
            del self._left[: len(few)]
            self._at_once = min(2 * self._at_once, ASKED_MAX)
        return None

    def _rank(self, peer: bytes) -> _Rank:
        if self._speeds.get(peer) == math.inf:
            return _Rank.SLOW
        if peer in self._holders:
            return _Rank.HOLDER
        return _Rank.KNOWN if self._network.host.is_known(peer) else _Rank.STRANGER

    def _order(self) -> list[bytes]:
        strangers = [peer for peer, rank in self._ranks.items() if rank is _Rank.STRANGER]
        left_out = {*random.sample(strangers, max(0, len(strangers) - STRANGERS_MAX))}

        def place(peer: bytes) -> tuple[_Rank, float]:
            seconds = self._speeds.get(peer)
            return self._ranks[peer], math.inf if seconds is None else seconds

        return sorted(self._ranks.keys() - left_out, key=place)

    def _next_few(self) -> list[bytes]:
        """Peers of the same group. A stranger must not win against a known peer."""
        rank = self._ranks[self._left[0]]
        return [peer for peer in self._left[: self._at_once] if self._ranks[peer] is rank]

    async def _ask(self, peers: Sequence[bytes]) -> bytes | None:
        """The first of these peers that says that it has the blob."""
        found: list[bytes] = []

        async def ask(peer: bytes) -> None:
            try:
                answer = await (self._requests or self._network.requests).request(
                    peer,
                    encode_request(HasBlob(self._cid)),
                    deadline_s=ASKED_S_MAX,
                    bytes_max=RESPONSE_BYTES_MAX,
                )
                has = decode_response(answer)
                if isinstance(has, BlobSize) and has.size <= self._bytes_max:
                    found.append(peer)
                    nursery.cancel_scope.cancel()
            except (Invalid, Unavailable) as error:
                log.debug("blob %s: %s", format_cid(self._cid), error)

        async with trio.open_nursery() as nursery:
            for peer in peers:
                nursery.start_soon(ask, peer)
        return found[0] if found else None
