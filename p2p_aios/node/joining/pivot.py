"""Finds the block whose state a node fetches, its *pivot*, and proves it from a checkpoint.

Each peer offers its last block, and leads from the checkpoint to the committee of this block. All
peers work on the same walk at the same time, so none can hold it up. A dishonest peer could offer a
true block that is days old. So an old one is taken only if no peer proves a newer one for a while.
"""

import logging
import math
import time
from typing import Final

import trio

from p2p_aios.consensus.committee import last_height
from p2p_aios.errors import Invalid, Trait, marking
from p2p_aios.node.joining.sources import SnapshotSources
from p2p_aios.sdk.proofs import Trusted, check_finality, check_succession
from p2p_aios.sync.window import check_answer
from p2p_aios.trie.codec import ROOT_KEY
from p2p_aios.trie.roots import verify_record
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.handover import Handover
from p2p_aios.types.proof import FinalityProof
from p2p_aios.types.request import GetBlocks
from p2p_aios.types.snapshot import GetHandovers, GetOffer, Handovers, SnapshotOffer
from p2p_aios.units import Epoch

FRESH_MS: Final = 60_000
"""A block that is younger is taken at once."""
BETTER_S: Final = 10.0
"""An older one is taken if the walk has not gone on for so long, and no newer one has come."""
ASKED_MAX: Final = 8
"""Largest number of new questions in each second."""
LOOK_S: Final = 0.05
TELL_S: Final = 10.0

log = logging.getLogger(__name__)


class CommitteeWalk:
    """The committees from a checkpoint on, as far as they are proven."""

    def __init__(self, checkpoint: Trusted) -> None:
        self._known = [checkpoint]
        self.first = checkpoint.committee.epoch
        self.handovers: list[Handover] = []

    @property
    def last(self) -> Epoch:
        return self._known[-1].committee.epoch

    def follow(self, asked: Epoch, answer: Handovers) -> None:
        """Skips those that another peer has proven meanwhile.

        Raises Invalid(`proof_off_topic`), and as `check_succession`.
        """
        for each in answer.handovers[self.last - asked :]:
            known = check_succession(self._known[-1], each.committee, each.following, each.proof)
            # This node will serve it as the proof of the epoch's last block.
            if each.proof.headers[0].height != last_height(self.last, known.epoch_blocks):
                raise Invalid("proof_off_topic", "this block ends no epoch", Trait.UNPROVEN)
            self._known.append(known)
            self.handovers.append(each)

    def covers(self, offer: SnapshotOffer) -> bool:
        return self.first <= offer.block.header.epoch <= self.last

    @marking(Trait.UNPROVEN)
    def check(self, offer: SnapshotOffer) -> None:
        """Check an offer that the walk covers.

        Raises as `check_finality`, `check_answer` and `verify_record`.
        """
        header = offer.block.header
        known = self._known[header.epoch - self.first]
        check_finality(known.committee, known.chain_id, FinalityProof((header,), offer.certificate))
        check_answer(GetBlocks(header.height, 1), (FinalizedBlock(offer.block, offer.certificate),))
        verify_record(header, ROOT_KEY, offer.root_nodes)


class PivotSearch:
    def __init__(self, sources: SnapshotSources, walk: CommitteeWalk) -> None:
        self._sources = sources
        self._walk = walk
        self._best: SnapshotOffer | None = None
        self._taken_s = math.inf
        """When the search ends."""

    async def run(self) -> SnapshotOffer:
        """Wait for a proven offer, however long it takes."""
        asked_s, told_s = -math.inf, trio.current_time()
        async with trio.open_nursery() as nursery:
            while self._best is None or trio.current_time() < self._taken_s:
                now_s = trio.current_time()
                if now_s >= asked_s + 1 and (peers := self._sources.idle()[:ASKED_MAX]):
                    asked_s = now_s
                    for peer in peers:
                        self._sources.reserve(peer)
                        nursery.start_soon(self._try, peer)
                if self._best is None and now_s >= told_s + TELL_S:
                    told_s = now_s
                    self._tell()
                await trio.sleep(LOOK_S)
            nursery.cancel_scope.cancel()
        return self._best

    def _tell(self) -> None:
        if not self._sources.connected():
            log.warning(
                "waiting for a snapshot: no connected peer serves one, as AIOS does from 0.11 on;"
                " without node.checkpoint, this node executes all blocks"
            )
        else:
            log.warning(
                "waiting for a snapshot: committees are proven up to epoch %d; %s",
                self._walk.last,
                self._sources.last_fault,
            )

    async def _try(self, peer: bytes) -> None:
        walk = self._walk
        with self._sources.asking(peer):
            offer = await self._sources.ask(peer, GetOffer(), SnapshotOffer)
            header = offer.block.header
            if header.epoch < walk.first:
                raise Invalid("unknown_block", "this peer is behind the checkpoint", Trait.EARLY)
            while (asked := walk.last) < header.epoch:
                walk.follow(asked, await self._sources.ask(peer, GetHandovers(asked), Handovers))
                if walk.last > asked and not self._is_fresh():
                    self._taken_s = trio.current_time() + BETTER_S
            walk.check(offer)
            self._consider(offer)

    def _consider(self, offer: SnapshotOffer) -> None:
        is_first = self._best is None
        if self._best is None or offer.block.header.height > self._best.block.header.height:
            self._best = offer
        if self._is_fresh():
            self._taken_s = -math.inf
        elif is_first:
            self._taken_s = trio.current_time() + BETTER_S

    def _is_fresh(self) -> bool:
        now_ms = time.time_ns() // 10**6
        return self._best is not None and now_ms - self._best.block.header.timestamp_ms < FRESH_MS
