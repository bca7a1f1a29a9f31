"""Connects the consensus core with the node: passes events to it, and performs its outputs.

One task calls the core, and performs the outputs in their order, except as `piggyback` says.
`Persist` must be on disk before the next output is performed.

Other tasks build, verify and finalize blocks, and report the results as events. Messages of peers
can fill only a part of the event queue, so that there is always space for these results.
"""

import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Final, assert_never

import trio

from p2p_aios.codec import schema
from p2p_aios.consensus.events import (
    Anchor,
    Build,
    Built,
    CatchUp,
    ConsensusEvent,
    ConsensusOutput,
    EpochReady,
    EvidenceFound,
    Finalize,
    Now,
    Persist,
    Postponed,
    Refused,
    Send,
    SetTimer,
    Start,
    Synced,
    Tick,
    Verified,
    Verify,
)
from p2p_aios.consensus.instance import Identity
from p2p_aios.consensus.simplex import Simplex
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Corrupt, Invalid, Unavailable
from p2p_aios.ledger.environment import epoch_of, is_epoch_end
from p2p_aios.ledger.lookup import read_beacon_position, read_committee
from p2p_aios.network.penalties import NUISANCE
from p2p_aios.network.turns import send_eagerly
from p2p_aios.node.chain.candidate import Candidate, Slot
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.peers.catchup import SyncDriver
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.voting.beacon import Beacon
from p2p_aios.node.voting.committee_map import CommitteeMap, StreamEvent
from p2p_aios.node.voting.piggyback import Piggyback
from p2p_aios.node.voting.restoring import doubt_copy
from p2p_aios.node.voting.throttle import Throttle
from p2p_aios.node.voting.watch import Watch
from p2p_aios.store.journal import Journal
from p2p_aios.store.pruning import PRUNE_LISTS_MAX
from p2p_aios.types.block import Proposal
from p2p_aios.types.committee import Committee
from p2p_aios.types.message import Backfill, encode_message
from p2p_aios.types.registry import ReportEvidence
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Hash, Height

EVENTS_MAX: Final = 1024
"""Largest number of events that wait for the core."""
STREAM_EVENTS_MAX: Final = 512
"""How many of them can come from committee members. If there are more, the node stops reading from
its peers for a while. The other half is for results of other tasks, fetched blocks and new epochs.
There are never as many of these."""
FINALIZATIONS_MAX: Final = 256
"""Largest number of finalizations that wait for the disk. If there are more, the core waits."""
TOGETHER_MAX: Final = PRUNE_LISTS_MAX
"""How many of them one write takes. It could not delete the old states of more blocks."""
CUT_BLOCKS: Final = 40
"""Number of final blocks after which old votes are removed from the journal."""

log = logging.getLogger(__name__)


class Voting:
    """Votes for a validator in each epoch in which it has a seat."""

    def __init__(
        self,
        chain: Chain,
        committee: CommitteeMap,
        transactions: TransactionPool,
        finality: Finality,
        catchup: SyncDriver,
        identity: Identity,
        beacon: Beacon,
        journal: Journal,
    ) -> None:
        self._chain = chain
        self._committee = committee
        self._transactions = transactions
        self._finality = finality
        self._catchup = catchup
        self._key = identity.keys
        self._beacon = beacon
        self._journal = journal
        self._inbox_in, self._inbox = trio.open_memory_channel[ConsensusEvent](EVENTS_MAX)
        self._final_in, self._final = trio.open_memory_channel[Finalize](FINALIZATIONS_MAX)
        self._stream_room = trio.Semaphore(STREAM_EVENTS_MAX)
        self._timer = trio.CancelScope()
        """Its deadline is the time of the next `Tick`."""
        self._watch = Watch(_now(), lambda: catchup.is_behind)
        self._journaling = trio.CapacityLimiter(1)
        self._throttle = Throttle(chain.params)
        self.unseated = trio.Event()
        """Set as soon as there is an epoch without a seat of this validator."""
        doubt_copy(journal, chain.chain_id, chain.tip.height)
        self.core = Simplex(
            identity,
            anchor_of(chain),
            committee_after(chain, chain.tip.height),
            journal.replay(),
        )

    def on_final(self, final: tuple[Candidate, ...], certificate: Certificate) -> None:
        """After new final blocks are on disk, report them to the core, and start new epochs."""
        header = final[-1].block.header
        if header.height > self.core.tip.height:
            anchor = Anchor(final[-1].hash, header.height, header.timestamp_ms, certificate)
            self._post(Synced(anchor, committee_after(self._chain, header.height)))
        elif is_epoch_end(header.height, self._chain.params):
            self._post(EpochReady(committee_after(self._chain, header.height)))

    def block_transactions_max(self) -> int:
        """Largest number of transactions for a new block of this node."""
        return self._throttle.count_max(self.core.instance.delta_ms())

    async def run(self) -> None:
        """Take part in consensus until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._listen)
            nursery.start_soon(self._finalize_in_order)
            nursery.start_soon(self._tick)
            piggyback = Piggyback(self._chain.params)
            event: ConsensusEvent = Start()
            while True:
                now = _now()
                for output in piggyback.arrange(self.core.step(event, now)):
                    await self._perform(output, nursery)
                self._watch.look(self.core, now)
                if self.core.instance.seat is None:
                    self.unseated.set()
                event = await self._inbox.receive()
                if isinstance(event, StreamEvent):
                    self._stream_room.release()

    async def _tick(self) -> None:
        """A time that is set just after the timer has expired is lost. That does no harm: after
        each `Tick`, the core sets its time again."""
        while True:
            with self._timer:
                await trio.sleep_forever()
            self._timer = trio.CancelScope()
            await send_eagerly(self._inbox_in, Tick())

    async def _perform(self, output: ConsensusOutput, nursery: trio.Nursery) -> None:
        match output:
            case Persist(records=records):
                await self._in_journal(partial(self._journal.append, records))
            case Send():
                self._send(output)
            case Build():
                nursery.start_soon(self._build, output)
            case Verify():
                nursery.start_soon(self._verify, output)
            case Finalize():
                await send_eagerly(self._final_in, output)
            case SetTimer(monotonic_ms=deadline_ms):
                wait_s = (deadline_ms - _now().monotonic_ms) / 1000
                self._timer.deadline = trio.current_time() + wait_s
            case CatchUp():
                nursery.start_soon(self._catchup.ask_around)
            case EvidenceFound():
                nursery.start_soon(self._report, output)
            case Refused(peer=peer, code=code):
                log.info("peer=%s consensus message refused code=%s", format_address(peer), code)
                self._committee.penalize(peer, NUISANCE, code)
            case other:
                assert_never(other)

    def _send(self, output: Send) -> None:
        data = encode_message(output.message)
        # Votes are sent before blocks.
        urgent = not isinstance(output.message, Proposal | Backfill)
        for recipient in output.recipients:
            self._committee.send(recipient, data, urgent=urgent)

    async def _build(self, order: Build) -> None:
        try:
            candidate = await self._build_block(order)
        except (Invalid, Unavailable, MemoryError) as error:
            log.warning("height=%d cannot build: %r", order.height, error)
            return
        await self._inbox_in.send(Built(candidate.block, candidate.hash))

    async def _build_block(self, order: Build) -> Candidate:
        """Raises Invalid, Unavailable."""
        ancestry = self._chain.ancestry(order.parent)
        slot = Slot(
            order.epoch,
            order.view,
            order.timestamp_ms,
            self._key.address,
            self._next_reveal(order),
        )
        if not order.is_empty:
            try:
                begun_s = trio.current_time()
                waiting = self._transactions.select(ancestry, self.block_transactions_max())
                candidate, rejected = await self._chain.build(ancestry, slot, waiting)
                self._throttle.note(len(waiting), _ms_since(begun_s))
                self._transactions.drop(rejected)
                return candidate
            except AiosError:
                raise
            except Exception:  # a bug with one transaction must not stop the chain
                log.exception("height=%d cannot build; the block will be empty", order.height)
        candidate, _ = await self._chain.build(ancestry, slot, ())
        return candidate

    def _next_reveal(self, order: Build) -> Hash:
        ancestry = self._chain.ancestry(order.parent)
        with self._chain.snapshot() as snapshot:
            pre_state = self._chain.pre_state(ancestry, snapshot)
            position = read_beacon_position(pre_state, self._key.address, order.epoch)
        if position is None:
            raise Unavailable("unknown_beacon", "this key is not a registered validator")
        return self._beacon.reveal(position)

    async def _verify(self, order: Verify) -> None:
        code: str | None = None
        if self._chain.candidate(order.hash) is None:
            begun_s = trio.current_time()
            try:
                transactions = await self._transactions.check(order.block.transactions)
                await self._chain.execute(order.block, transactions, order.hash)
                self._throttle.note(len(transactions), _ms_since(begun_s))
            except Invalid as error:
                log.warning("height=%d refused: %s", order.block.header.height, error)
                code = error.code
            except (Unavailable, MemoryError) as error:
                log.warning("height=%d not executed: %r", order.block.header.height, error)
                await self._inbox_in.send(Postponed(order.hash))
                return
            except Corrupt:
                raise
            except Exception:  # refuse a block that triggers a bug, but keep running
                log.exception("height=%d cannot be executed", order.block.header.height)
                code = "execution_failed"
        await send_eagerly(self._inbox_in, Verified(order.hash, code))

    async def _finalize_in_order(self) -> None:
        """Write together what has become final during the last write (group commit).

        A batch stays within one epoch: the core begins the next only when this one is on disk.
        """
        cut_at = self._chain.tip.height
        async for first in self._final:
            waiting = min(self._final.statistics().current_buffer_used, TOGETHER_MAX - 1)
            orders = [first, *(self._final.receive_nowait() for _ in range(waiting))]
            hashes = [block for order in orders for block in order.hashes]
            *earlier, certificate = (order.certificate for order in orders)
            await self._finality.finalize(hashes, certificate, earlier)
            # Several blocks can become final together, so heights can be skipped here.
            height, ballot = orders[-1].blocks[-1].header.height, certificate.ballot
            if height - cut_at >= CUT_BLOCKS and not self.core.is_listening:
                await self._in_journal(partial(self._journal.cut, (ballot.epoch, ballot.view)))
                cut_at = height

    async def _in_journal(self, work: Callable[[], None]) -> None:
        await trio.to_thread.run_sync(work, limiter=self._journaling)

    async def _report(self, output: EvidenceFound) -> None:
        """Submit two contradictory votes as evidence, if the account of this validator can pay."""
        log.error("seat=%d voted twice in one view", output.first.seat)
        action = ReportEvidence(output.first, output.second)
        try:
            await self._transactions.submit_own(self._key, action)
        except (Invalid, Unavailable) as error:
            log.warning("evidence not submitted: %s", error)

    async def _listen(self) -> None:
        async for event in self._committee.listen():
            try:
                self._stream_room.acquire_nowait()
            except trio.WouldBlock:
                await self._stream_room.acquire()
            await send_eagerly(self._inbox_in, event)

    def _post(self, event: ConsensusEvent) -> None:
        self._inbox_in.send_nowait(event)


def _ms_since(begun_s: float) -> float:
    return 1000 * (trio.current_time() - begun_s)


def _now() -> Now:
    return Now(time.monotonic_ns() // 1_000_000, time.time_ns() // 1_000_000)


def anchor_of(chain: Chain) -> Anchor:
    """The last final block with its certificate. Raises Corrupt if the certificate is missing."""
    tip = chain.tip
    certificate = None
    if tip.height > 0:
        stored = chain.store.read_certificate(tip.height)
        if stored is None:
            raise Corrupt("store_damaged", f"the tip's certificate {tip.height} is missing")
        certificate = schema.decode(Certificate, stored)
    return Anchor(tip.hash, tip.height, tip.timestamp_ms, certificate)


def committee_after(chain: Chain, height: Height) -> Committee:
    """The committee for the block after `height`. The block at `height` must be final."""
    epoch = epoch_of(height + 1, chain.params)
    with chain.state() as state:
        committee = read_committee(state, epoch)
    if committee is None:
        raise Corrupt("state_missing", f"no committee for epoch {epoch}")
    return committee
