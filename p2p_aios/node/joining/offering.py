"""Answers the requests of nodes that fetch a snapshot.

Nothing is prepared or stored for them: each answer is read from the tries that the node keeps.
"""

import time
from collections.abc import Awaitable, Callable

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.rpc.chain.handovers import prove_handover
from p2p_aios.rpc.chain.history import prove_state, read_range
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.trie.codec import ROOT_KEY
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block
from p2p_aios.types.handover import Handover
from p2p_aios.types.proof import RANGE_RECORDS_MAX, StateRange
from p2p_aios.types.request import REQUEST_BYTES_MAX
from p2p_aios.types.snapshot import (
    HANDOVERS_BYTES,
    HANDOVERS_TOGETHER_MAX,
    GetHandovers,
    GetOffer,
    GetRange,
    Handovers,
    SnapshotAnswer,
    SnapshotOffer,
    SnapshotRequest,
    StateGone,
)
from p2p_aios.units import Epoch


class Offering:
    """The answering side of the snapshot protocol."""

    def __init__(
        self,
        snapshot: Callable[[], Snapshot],
        epoch_blocks: int,
        charge: Callable[[bytes, float], Awaitable[None]],
    ) -> None:
        """charge: waits until a peer may have used so many milliseconds of the processor."""
        self._snapshot = snapshot
        self._epoch_blocks = epoch_blocks
        self._charge = charge
        self._thread = trio.CapacityLimiter(1)
        """A range takes a tenth of a second, and votes need the same interpreter."""

    async def answer(self, peer: bytes, payload: bytes) -> bytes:
        """Raises Invalid if the request is malformed, and as `prove_state`, `prove_handover`."""
        request = schema.decode_as(SnapshotRequest, payload, REQUEST_BYTES_MAX)
        answer, used_ms = await trio.to_thread.run_sync(self._timed, request, limiter=self._thread)
        await self._charge(peer, used_ms)
        return answer

    def _timed(self, request: SnapshotRequest) -> tuple[bytes, float]:
        begun_s = time.thread_time()
        with self._snapshot() as snapshot:
            answer = schema.encode_as(SnapshotAnswer, self._read(snapshot, request))
        return answer, 1000 * (time.thread_time() - begun_s)

    def _read(self, snapshot: Snapshot, request: SnapshotRequest) -> SnapshotAnswer:
        match request:
            case GetOffer():
                return _offer(snapshot)
            case GetHandovers(epoch=epoch):
                return _handovers(snapshot, epoch, self._epoch_blocks)
            case GetRange():
                return _range(snapshot, request)


def _offer(snapshot: Snapshot) -> SnapshotOffer:
    tip = snapshot.tip()
    stored = None if tip is None or tip.height == 0 else snapshot.read_block(tip.height)
    if tip is None or stored is None:
        raise Invalid("unknown_block", "this node has no block yet", Trait.EARLY)
    proof = prove_state(snapshot, ROOT_KEY, tip.height)
    block = schema.decode(Block, stored, BLOCK_BYTES_MAX)
    return SnapshotOffer(block, proof.finality.certificate, proof.nodes)


def _handovers(snapshot: Snapshot, first: Epoch, epoch_blocks: int) -> Handovers:
    found: list[Handover] = []
    size = 0
    while len(found) < HANDOVERS_TOGETHER_MAX and size < HANDOVERS_BYTES:
        try:
            found.append(prove_handover(snapshot, Epoch(first + len(found)), epoch_blocks))
        except Invalid, Unavailable:
            if not found:
                raise
            break
        size += len(schema.encode(found[-1]))
    return Handovers(tuple(found))


def _range(snapshot: Snapshot, asked: GetRange) -> StateRange | StateGone:
    try:
        return read_range(
            snapshot, asked.height, asked.first, RANGE_RECORDS_MAX, asked.contributions
        )
    except Unavailable as fault:
        if not fault.has(Trait.GONE):
            raise
        return StateGone()
