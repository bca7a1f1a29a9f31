"""Fetches missing final blocks from peers, as the sync planner decides.

A node asks its peers for their heights when it starts, when consensus cannot close its gap with
messages, when its own height has not changed for a while, and when a client wants to see them. If
no peer is ahead, it asks less and less often. Nodes without a seat also get each new block by
gossip.

Fetched blocks are executed like all others, and become final with their certificate. One task does
this for all of them. An error there is a fault of this node, and stops it. Only if it is short of
memory, it waits and tries again.
"""

import logging
import math
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, assert_never

import trio

from p2p_aios.codec import schema
from p2p_aios.consensus.committee import verify_certificate
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.network.identity import format_peer
from p2p_aios.network.penalties import GARBAGE
from p2p_aios.network.topics import GossipMessage, Topic, ValidationResult
from p2p_aios.network.turns import sleep_in_step
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.diagnosis.problems import Problems
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.sync.events import (
    Ask,
    BlocksReceived,
    Deliver,
    PeerAnnounced,
    PeerLost,
    Penalize,
    RequestFailed,
    SyncEvent,
    SyncTick,
    TipFinalized,
)
from p2p_aios.sync.planner import REQUEST_TIMEOUT_MS, SyncPlanner
from p2p_aios.sync.window import check_answer
from p2p_aios.types.block import BLOCK_BYTES_MAX, FinalizedBlock, block_hash
from p2p_aios.types.request import (
    RESPONSE_BYTES_MAX,
    Blocks,
    GetBlocks,
    GetStatus,
    Status,
    decode_response,
    encode_request,
)
from p2p_aios.types.views import NodeProblem
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Hash, Height, Millis
from p2p_aios.vm.traps import EngineFailed

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.network.node import Network

POLL_S: Final = 1.0
"""Time between two checks whether to ask peers for their heights."""
QUIET_MS: Final = 1_500
"""Peers are asked only if the height of this node has not changed for this time."""
PAUSE_S_MAX: Final = 8.0
"""Longest time until peers are asked again. The time doubles while nobody is ahead. The reason for
a slow chain may be a lack of processor time, and each request needs some."""
STRANDED_MS: Final = 10_000
"""A node that got a block within this time is not stranded, whatever a peer claims."""
STATUS_S_MAX: Final = 3.0
LOOKS_PER_S_MAX: Final = 10
"""Largest number of requests per second for clients that look at the heights."""
RETRY_S: Final = 1.0
"""Time until a block is executed again, for which the memory did not suffice."""
EVENTS_MAX: Final = 256

log = logging.getLogger(__name__)


class SyncDriver:
    """Gives events to the planner, and does what it decides."""

    def __init__(
        self, chain: Chain, network: "Network", transactions: TransactionPool, finality: Finality
    ) -> None:
        self._chain = chain
        self._network = network
        self._transactions = transactions
        self._finality = finality
        self._send, self._receive = trio.open_memory_channel[SyncEvent](EVENTS_MAX)
        tip = chain.tip
        self._planner = SyncPlanner(tip.height, tip.hash, self._is_certified, _now_ms())
        self._told = tip.hash
        """The last tip that the planner got."""
        self._moved_ms = Millis(0)
        self._heard: FinalizedBlock | None = None
        """The next block, if it came by gossip. It is checked, but not executed yet."""
        self._heard_last: Hash | None = None
        self._asking = False
        self._asked_s = -math.inf
        self.heights: dict[bytes, Height] = {}
        """Last known height of each connected peer."""
        self._lacking: dict[bytes, Height] = {}
        """The peers that have not sent this node's next block, and its height at that time."""
        self.problems = Problems()

    @property
    def is_behind(self) -> bool:
        """Whether peers are ahead by more than consensus can close with messages."""
        return self._planner.is_behind(_now_ms())

    def moved(self) -> None:
        """A new block is final in this node."""
        self._moved_ms = _now_ms()
        self._post(SyncTick())

    async def ask_around(self) -> None:
        """Ask all connected peers for their heights, unless this is already in progress."""
        if self._asking:
            return
        self._asking, self._asked_s = True, trio.current_time()
        try:
            async with trio.open_nursery() as nursery:
                for connection in self._network.peers.connected():
                    nursery.start_soon(self._ask_status, connection.peer)
        finally:
            self._asking = False

    async def look_around(self) -> None:
        """Bring `heights` up to date for a client, unless the peers were asked a moment ago.

        While the chain grows, the node itself does not need them, and does not ask.
        """
        pause_s = len(self._network.peers.connected()) / LOOKS_PER_S_MAX
        if trio.current_time() - self._asked_s >= pause_s:
            await self.ask_around()

    async def run(self) -> None:
        """Plan and fetch until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._poll)
            while True:
                event = await self._next_event()
                for output in self._planner.step(event, _now_ms()):
                    match output:
                        case Ask():
                            nursery.start_soon(self._fetch, output)
                        case Penalize(peer=peer, code=code):
                            self._network.host.penalize(peer, GARBAGE, code)
                        case Deliver(blocks=blocks):
                            await self._deliver(blocks)
                        case other:
                            assert_never(other)
                heard, self._heard = self._heard, None
                if heard is not None:
                    await self._deliver((heard,))

    async def _next_event(self) -> SyncEvent:
        """The next event for the planner. A new tip comes first, and is never lost."""
        tip = self._chain.tip
        if tip.hash != self._told:
            self._told = tip.hash
            return TipFinalized(tip.height, tip.hash)
        now_ms = _now_ms()
        wake_ms = self._planner.wake_at_ms(now_ms)
        patience_s = POLL_S if wake_ms is None else max(0, wake_ms - now_ms) / 1000
        with trio.move_on_after(patience_s):
            return await self._receive.receive()
        return SyncTick()

    async def follow(self) -> None:
        """Receive blocks by gossip, for a node without a seat. Runs until cancelled."""
        async for _ in await self._network.gossip.join(Topic.BLOCKS, self._hear):
            pass  # `_hear` has already handled the message

    async def _poll(self) -> None:
        pause_s = POLL_S
        while True:
            self._forget_gone()
            self.problems.report("history", *self._check_stranded())
            is_quiet = _now_ms() - self._moved_ms >= QUIET_MS
            if not is_quiet or self._may_lag():
                pause_s = POLL_S
            if is_quiet and trio.current_time() - self._asked_s >= pause_s:
                pause_s = min(2 * pause_s, PAUSE_S_MAX)
                await self.ask_around()
            await sleep_in_step(POLL_S)

    def _check_stranded(self) -> Iterator[NodeProblem]:
        """Whether all peers that are ahead have dropped the next block."""
        needed = self._chain.tip.height + 1
        ahead = [peer for peer, height in self.heights.items() if height >= needed]
        is_stuck = _now_ms() - self._moved_ms >= STRANDED_MS
        if is_stuck and ahead and all(self._lacking.get(peer) == needed for peer in ahead):
            yield NodeProblem(
                "blocks_dropped",
                f"the peers are ahead, but none of them keeps block {needed}",
                is_fatal=True,
                remedy="stop the node and run `aios node snapshot`, or add a peer with all blocks",
            )

    def _may_lag(self) -> bool:
        """Whether a connected peer is ahead, or its height is not known yet."""
        beyond = self._chain.tip.height + 1
        connections = self._network.peers.connected()
        return any(self.heights.get(each.peer, beyond) >= beyond for each in connections)

    def _forget_gone(self) -> None:
        connected = {connection.peer for connection in self._network.peers.connected()}
        for gone in self.heights.keys() - connected:
            del self.heights[gone]
            self._lacking.pop(gone, None)
            self._post(PeerLost(gone))

    async def _hear(self, message: GossipMessage) -> ValidationResult:
        """Check a final block from gossip. `run` executes it later."""
        try:
            final = schema.decode(FinalizedBlock, message.data, BLOCK_BYTES_MAX)
            height = final.block.header.height
            (digest,) = check_answer(GetBlocks(height, 1), (final,))
        except Invalid:
            return ValidationResult.REJECT
        tip = self._chain.tip
        if final.certificate is None or height == 0:
            return ValidationResult.REJECT
        if height <= tip.height or digest == self._heard_last:
            return ValidationResult.IGNORE
        if not self._knows_committee(final.certificate):
            # The certificate cannot be checked yet, so do not use or forward the block.
            return ValidationResult.IGNORE
        if not self._is_certified(final.certificate):
            return ValidationResult.REJECT
        self._heard_last = digest
        self.heights[message.peer] = height
        self._post(PeerAnnounced(message.peer, height))
        if final.block.header.parent == tip.hash:
            self._heard = final
        return ValidationResult.ACCEPT

    async def _ask_status(self, peer: bytes) -> None:
        try:
            answer = await self._network.requests.request(
                peer,
                encode_request(GetStatus()),
                deadline_s=STATUS_S_MAX,
                bytes_max=RESPONSE_BYTES_MAX,
            )
            status = decode_response(answer)
        except (Invalid, Unavailable) as error:
            log.debug("peer=%s status: %s", format_peer(peer), error)
            return
        if isinstance(status, Status):
            self.heights[peer] = status.height
            self._post(PeerAnnounced(peer, status.height))

    async def _fetch(self, ask: Ask) -> None:
        event: SyncEvent = RequestFailed(ask.peer, ask.number)
        try:
            answer = await self._network.requests.request(
                ask.peer,
                encode_request(ask.request),
                deadline_s=REQUEST_TIMEOUT_MS / 1000,
                bytes_max=RESPONSE_BYTES_MAX,
            )
            response = decode_response(answer)
            if isinstance(response, Blocks):
                event = BlocksReceived(ask.peer, ask.number, response.blocks)
                if not response.blocks and ask.request.start == self._chain.tip.height + 1:
                    self._lacking[ask.peer] = ask.request.start
        except (Invalid, Unavailable) as error:
            log.debug("peer=%s blocks: %s", format_peer(ask.peer), error)
        await self._send.send(event)

    async def _deliver(self, blocks: tuple[FinalizedBlock, ...]) -> None:
        """Execute the blocks after the tip, and make them final. The certificate is verified.

        Raises Corrupt(`execution_diverged`).
        """
        hashes = []
        for final in blocks:
            if final.block.header.height <= self._chain.tip.height:
                continue
            hashes.append(block_hash(final.block.header))
            if self._chain.candidate(hashes[-1]) is None:
                await self._execute_patiently(final, hashes[-1])
        certificate = blocks[-1].certificate
        if certificate is not None:
            await self._finality.finalize(hashes, certificate)

    async def _execute_patiently(self, final: FinalizedBlock, digest: Hash) -> None:
        height = final.block.header.height
        while height > self._chain.tip.height:
            try:
                await self._execute(final, digest)
                break
            except (EngineFailed, MemoryError) as error:
                why = error.message if isinstance(error, EngineFailed) else "the memory is used up"
            problem = NodeProblem(
                "execution_postponed",
                f"block {height} is final, but cannot be executed here: {why}",
                is_fatal=True,
                remedy="give the node more memory; it tries again by itself",
            )
            self.problems.report("execution", problem)
            await trio.sleep(RETRY_S)
        self.problems.report("execution")

    async def _execute(self, final: FinalizedBlock, digest: Hash) -> None:
        height = final.block.header.height
        try:
            transactions = await self._transactions.check(final.block.transactions)
            await self._chain.execute(final.block, transactions, digest)
        except Invalid as error:
            # A quorum has signed this block. So either the quorum is dishonest, or this node
            # calculates a wrong result.
            raise Corrupt("execution_diverged", f"finalized block {height}: {error}") from None
        except Unavailable:
            # Consensus may have finalized the block in the meantime.
            if height > self._chain.tip.height:
                raise

    def _knows_committee(self, certificate: Certificate) -> bool:
        with self._chain.state() as state:
            return read_committee(state, certificate.ballot.epoch) is not None

    def _is_certified(self, certificate: Certificate) -> bool:
        with self._chain.state() as state:
            committee = read_committee(state, certificate.ballot.epoch)
        if committee is None:
            return False
        try:
            verify_certificate(committee, self._chain.chain_id, certificate)
        except Invalid:
            return False
        return True

    def _post(self, event: SyncEvent) -> None:
        try:
            self._send.send_nowait(event)
        except trio.WouldBlock:
            # This is harmless: peers are asked again, and a new tip is never lost.
            log.warning("too many events for sync; one is dropped")


def _now_ms() -> Millis:
    return Millis(int(trio.current_time() * 1000))
