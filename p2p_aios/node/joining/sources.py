"""The peers from which a node fetches a snapshot, and which of them it asks first."""

import logging
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final, TypeVar

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Trait, Unavailable, marking
from p2p_aios.network.identity import format_peer
from p2p_aios.network.node import Network
from p2p_aios.network.penalties import GARBAGE
from p2p_aios.types.snapshot import SNAPSHOT_ANSWER_BYTES_MAX, SnapshotAnswer, SnapshotRequest

ANSWER_S_MAX: Final = 60.0
"""It is long, for slow lines. Nobody waits that long: another peer is asked much earlier."""
REST_S: Final = 0.25
"""A peer is not asked for this time after a failure. The time doubles with each further one."""
REST_S_MAX: Final = 30.0

A = TypeVar("A")
log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Record:
    is_busy: bool = False
    is_proven: bool = False
    faults: int = 0
    rests_until_s: float = 0.0


class SnapshotSources:
    def __init__(self, network: Network) -> None:
        self._network = network
        self._records: defaultdict[bytes, _Record] = defaultdict(_Record)
        self.last_fault = ""
        """For the log."""

    def connected(self) -> frozenset[bytes]:
        """The peers that serve snapshots. Others would count a question against this node."""
        host = self._network.host
        protocol = host.config.protocol("snapshot")
        peers = (each.peer for each in self._network.peers.connected())
        return frozenset(peer for peer in peers if host.speaks(peer, protocol))

    def idle(self) -> list[bytes]:
        """Peers that can be asked now. Those whose last answer was right come first, and those that
        came by themselves last: anybody can connect to this node."""
        now_s, serving = trio.current_time(), self.connected()
        for gone in self._records.keys() - serving:
            if not self._records[gone].is_busy:
                del self._records[gone]
        ranked = sorted(
            (not record.is_proven, record.faults, each.direction == "inbound", each.peer)
            for each in self._network.peers.connected()
            if each.peer in serving
            and not (record := self._records[each.peer]).is_busy
            and record.rests_until_s <= now_s
        )
        return [peer for *_, peer in ranked]

    def reserve(self, peer: bytes) -> None:
        """The peer is not idle until the end of `asking`."""
        self._records[peer].is_busy = True

    @contextmanager
    def asking(self, peer: bytes) -> Iterator[None]:
        """For questions to one peer, and the checks of its answers.

        Invalid and Unavailable end the context, and count against the peer. With the trait
        UNPROVEN, it is banned.
        """
        record = self._records[peer]
        try:
            yield
            record.is_proven, record.faults = True, 0
        except (Invalid, Unavailable) as fault:
            rest_s = min(REST_S_MAX, REST_S * 2 ** min(record.faults, 16))
            record.is_proven, record.faults = False, record.faults + 1
            record.rests_until_s = trio.current_time() + rest_s
            self.last_fault = f"peer={format_peer(peer)} {fault.message} [{fault.code}]"
            if fault.has(Trait.UNPROVEN):
                log.warning("wrong part of a snapshot: %s", self.last_fault)
                self._network.host.penalize(peer, GARBAGE, fault.code)
        finally:
            record.is_busy = False

    async def ask(self, peer: bytes, request: SnapshotRequest, *kinds: type[A]) -> A:
        """An answer of one of these kinds. Raises as `Requests.request` and `_decode`."""
        data = await self._network.snapshots.request(
            peer,
            schema.encode_as(SnapshotRequest, request),
            deadline_s=ANSWER_S_MAX,
            bytes_max=SNAPSHOT_ANSWER_BYTES_MAX,
        )
        return _decode(data, kinds)


@marking(Trait.UNPROVEN)
def _decode[A](data: bytes, kinds: tuple[type[A], ...]) -> A:
    """Raises Invalid(`answer_malformed`), and as `schema.decode`."""
    answer = schema.decode_as(SnapshotAnswer, data, SNAPSHOT_ANSWER_BYTES_MAX)
    if not isinstance(answer, kinds):
        raise Invalid("answer_malformed", "this answers another question")
    return answer
