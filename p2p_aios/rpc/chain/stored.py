"""The backend of a real node: the finalized chain on disk, and the running node for the rest."""

import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, TypeVar, cast

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Corrupt, Trait, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.queries import JobView, read_job
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.membership.reading import ReaderIdentity, may_read
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.registry.queries import GetCommittee
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State
from p2p_aios.rpc.accounts.histories import AccountHistories
from p2p_aios.rpc.chain.handovers import kept_committee, prove_block
from p2p_aios.rpc.chain.history import prove_state, read_range
from p2p_aios.rpc.chain.projection import decode_transaction
from p2p_aios.rpc.chain.reading import note_reading
from p2p_aios.rpc.chain.running import RoundsNode, RunningNode, Submission, TransitNode
from p2p_aios.rpc.chain.submissions import Submissions
from p2p_aios.rpc.work.history import WorkHistory
from p2p_aios.store.snapshot import LastingTransaction, Snapshot
from p2p_aios.store.states import FinalizedState, HistoricalState
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, FinalizedBlock
from p2p_aios.types.compute import JobId
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.history import AccountHistory, HistoryPlace
from p2p_aios.types.proof import FinalityProof, StateProof, StateRange
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.retention import Retention
from p2p_aios.types.views import NodeStatus, PeerView, TransactionState, TransactionStatus
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Address, Cid, Hash, Height

RANGE_READS_MAX: Final = 2
"""Largest number of ranges of the state that are read at the same time. Each keeps a thread busy
for a tenth of a second. The event loop that serves all clients has to share the interpreter with
these threads."""
STORED_BYTES_MAX: Final = 64 << 20
"""Limit of the decoder for the genesis and the outcomes in our own store."""
BLOCK_EASE: Final = 8
"""Blocks are decoded about so many times faster than outcomes, because their transactions stay
encoded."""
READ_BYTES_PER_S: Final = 32 << 20
"""A second of a slow query costs a client as much as reading so many bytes: a thousand calls."""
DECODED_MAX: Final = 4
"""Number of blocks, and of outcomes, that are kept in decoded form. Clients that wait for
transactions ask for the latest ones."""

P = TypeVar("P")
V = TypeVar("V")
Proof = TypeVar("Proof", FinalityProof, StateProof)


class StoredBackend:
    """`p2p_aios.rpc.chain.backend.Backend` over snapshots of a chain store and a running node."""

    def __init__(
        self,
        snapshot: Callable[[], Snapshot],
        node: RunningNode,
        rulebook: Rulebook = RULEBOOK,
        histories: AccountHistories | None = None,
    ) -> None:
        """histories: None if this node keeps no index of accounts."""
        self._snapshot = snapshot
        self._rulebook = rulebook
        self._vocabulary = rulebook.vocabulary
        self._node = node
        self.histories = histories
        self._genesis = _read_genesis(snapshot)
        self._params = self._genesis.params
        self._chain_id = chain_id(self._genesis)
        self._blocks = SharedReads(self._read_block, DECODED_MAX)
        self._outcomes = SharedReads(self._read_outcome, DECODED_MAX)
        self._range_reads = trio.CapacityLimiter(RANGE_READS_MAX)
        self._slow_reads = trio.CapacityLimiter(1)
        self._submissions = Submissions(snapshot, self._params, self._chain_id, rulebook, node)

    @property
    def chain_id(self) -> Hash:
        return self._chain_id

    @property
    def uploads(self) -> Path:
        return self._node.uploads

    @property
    def transit(self) -> TransitNode:
        return self._node.transit

    @property
    def rounds(self) -> RoundsNode | None:
        return self._node.rounds

    async def status(self) -> NodeStatus:
        return await self._node.status()

    async def peers(self) -> tuple[PeerView, ...]:
        return await self._node.peers()

    async def genesis(self) -> Genesis:
        return self._genesis

    async def height(self) -> Height:
        with self._snapshot() as snapshot:
            return _height_of(snapshot)

    async def first_height(self) -> Height:
        with self._snapshot() as snapshot:
            return snapshot.first_outcome_height() if snapshot.has_gap() else Height(1)

    async def block_at(self, height: Height) -> FinalizedBlock | None:
        block = await self._blocks.get(height)
        if block is None:
            return None
        with self._snapshot() as snapshot:
            certificate = snapshot.read_certificate(height)
        decoded = None if certificate is None else schema.decode(Certificate, certificate)
        return FinalizedBlock(block, decoded)

    async def height_of(self, block: Hash) -> Height | None:
        with self._snapshot() as snapshot:
            return snapshot.find_block(block)

    async def outcome_at(self, height: Height) -> BlockOutcome | None:
        return await self._outcomes.get(height)

    async def submit(self, raw: bytes, replaces: Hash | None = None) -> Hash:
        return await self._submissions.submit(Submission(raw, replaces))

    async def submit_ahead(self, submissions: tuple[Submission, ...]) -> AiosError | None:
        return await self._submissions.submit_ahead(submissions)

    async def check_ahead(self, raws: tuple[bytes, ...]) -> None:
        await self._submissions.check_ahead(raws)

    async def transaction(self, id: Hash) -> TransactionStatus | None:
        found = await self._find_final(id)
        if found is not None:
            return found
        undecided = await self._node.find_undecided(id)
        if undecided is None:
            # It may have become final in the meantime.
            return await self._find_final(id)
        state = TransactionState.VOID if undecided.is_void else TransactionState.PENDING
        signed = decode_transaction(undecided.raw, self._vocabulary)
        return TransactionStatus(id, state, signed, None, None, undecided.replaced_by)

    async def read(self, query: Query[P, V], asked: P, height: Height | None = None) -> V | None:
        query = self._rulebook.query(query)
        if query.is_slow:
            read = partial(self._read_slowly, query, asked, height)
            return await trio.to_thread.run_sync(read, limiter=self._slow_reads)
        if height is None:
            with self._snapshot() as snapshot:
                found = query.answer(FinalizedState(snapshot), self._params, asked)
                if found is None and isinstance(asked, GetCommittee) and asked.epoch is not None:
                    found = cast("V | None", kept_committee(snapshot, asked.epoch))
                if found is None:
                    height = query.last_known(self._params, asked, _height_of(snapshot))
            if height is None:
                return found
        # An earlier state is read from its trie, record by record. For a list, this takes some
        # time.
        return await trio.to_thread.run_sync(self._read_past, query, asked, height)

    def _read_slowly(self, query: Query[P, V], asked: P, height: Height | None) -> V | None:
        """The client is charged for the time that it takes."""
        begun_s = time.thread_time()
        try:
            if height is not None:
                return self._read_past(query, asked, height)
            with self._snapshot() as snapshot:
                return query.answer(FinalizedState(snapshot), self._params, asked)
        finally:
            note_reading(int((time.thread_time() - begun_s) * READ_BYTES_PER_S))

    def _read_past(self, query: Query[P, V], asked: P, height: Height) -> V | None:
        with self._snapshot() as snapshot:
            return query.answer(HistoricalState(snapshot, height), self._params, asked)

    def may_read(self, account: Address | None) -> bool:
        with self._snapshot() as snapshot:
            return may_read(State(FinalizedState(snapshot)), self._params, ReaderIdentity(account))

    def next_nonce(self, account: Address, nonce: int) -> int:
        return self._node.next_nonce(account, nonce)

    async def history(
        self, account: Address, before: HistoryPlace | None, limit: int
    ) -> AccountHistory:
        return await self._require_histories().read(account, before, limit)

    def work_history(self) -> WorkHistory:
        return self._require_histories().work

    def _require_histories(self) -> AccountHistories:
        if self.histories is None:
            raise Unavailable(
                "history_off",
                "this node keeps no histories of accounts (rpc.history = false)",
                Trait.ELSEWHERE,
            )
        return self.histories

    async def closed_jobs(self, after: JobId | None, limit: int) -> tuple[JobView, ...]:
        return await trio.to_thread.run_sync(self._closed_jobs, after, limit)

    async def prove_state(self, key: bytes, height: Height | None) -> StateProof:
        return await trio.to_thread.run_sync(self._prove, partial(prove_state, key=key), height)

    async def state_range(
        self, height: Height, first: Hash | None, limit: int, contributions: bool = False
    ) -> StateRange:
        def read() -> StateRange:
            with self._snapshot() as snapshot:
                return read_range(snapshot, height, first, limit, contributions)

        return await trio.to_thread.run_sync(read, limiter=self._range_reads)

    async def prove_block(self, height: Height | None) -> FinalityProof:
        prover = partial(prove_block, epoch_blocks=self._params.epoch_blocks)
        return await trio.to_thread.run_sync(self._prove, prover, height)

    async def put_blob(self, draft: Path, cid: Cid, is_own: bool = False) -> None:
        await self._node.adopt_blob(draft, cid, is_own)

    async def withdraw_blob(self, cid: Cid) -> None:
        await self._node.withdraw_blob(cid)

    async def open_blob(self, cid: Cid, fetched_bytes_max: int = 0) -> BinaryIO | None:
        path = await self._node.lend_blob(cid, fetched_bytes_max)
        # Not cancelled if the client leaves, because we may have to remove the file.
        with trio.CancelScope(shield=True):
            return None if path is None else await trio.to_thread.run_sync(self._open, path)

    async def has_blob(self, cid: Cid) -> bool:
        return await self._node.has_blob(cid)

    async def retention(self, cids: Sequence[Cid]) -> Retention:
        return await self._node.retention(cids)

    async def is_published(self, cid: Cid) -> bool:
        return await self._node.is_published(cid)

    async def keep_blobs(self, owner: Cid, cids: Sequence[Cid]) -> Sequence[Cid]:
        return await self._node.keep_blobs(owner, cids)

    async def release_object(self, owner: Cid) -> bool:
        return await self._node.release_object(owner)

    async def list_objects(self, after: Cid | None, limit: int) -> Sequence[Cid]:
        return await self._node.list_objects(after, limit)

    def _closed_jobs(self, after: JobId | None, limit: int) -> tuple[JobView, ...]:
        views: list[JobView] = []
        first = JOBS.prefix if after is None else JOBS.prefix + after + b"\x00"
        with self._snapshot() as snapshot:
            state = State(FinalizedState(snapshot))
            # Open jobs are skipped. The indexes of jobs and audits limit their number.
            for _, value in snapshot.state_items(JOBS.prefix, first):
                job = JOBS.decode(value)
                if not job.status.is_open:
                    views.append(read_job(state, job))
                if len(views) == limit:
                    break
        return tuple(views)

    def _prove(self, prover: Callable[..., Proof], height: Height | None) -> Proof:
        with self._snapshot() as snapshot:
            return prover(snapshot, height=_height_of(snapshot) if height is None else height)

    def _read_block(self, height: Height) -> Block | None:
        if height == 0:
            return None
        with self._snapshot() as snapshot:
            stored = snapshot.read_block(height)
            if stored is None:
                snapshot.require_kept(height)
                return None
        note_reading(len(stored) // BLOCK_EASE)
        return schema.decode(Block, stored, BLOCK_BYTES_MAX)

    def _read_outcome(self, height: Height) -> BlockOutcome | None:
        if height == 0:
            return None
        with self._snapshot() as snapshot:
            stored = snapshot.read_outcome(height)
            if stored is None:
                snapshot.require_kept(height)
                return None
        note_reading(len(stored))
        return schema.decode(BlockOutcome, stored, STORED_BYTES_MAX, self._vocabulary)

    async def _find_final(self, id: Hash) -> TransactionStatus | None:
        with self._snapshot() as snapshot:
            place = snapshot.find_transaction(id)
            lasting = snapshot.read_lasting(id) if place is None else None
        if lasting is not None:
            kept = schema.decode(LastingTransaction, lasting, STORED_BYTES_MAX, self._vocabulary)
            signed = decode_transaction(kept.raw, self._vocabulary)
            state = TransactionState.FINALIZED
            return TransactionStatus(id, state, signed, kept.height, kept.receipt)
        if place is None:
            return None
        block = await self._blocks.get(place.height)
        outcome = await self._outcomes.get(place.height)
        if block is None or outcome is None:
            return None
        raw = block.transactions[place.index]
        return TransactionStatus(
            id,
            TransactionState.FINALIZED,
            decode_transaction(raw, self._vocabulary),
            place.height,
            outcome.receipts[place.index],
        )

    def _open(self, path: Path) -> BinaryIO | None:
        try:
            return path.open("rb")
        except FileNotFoundError:  # it has just expired
            return None
        finally:
            if path.parent == self._node.uploads:
                path.unlink(missing_ok=True)


def _height_of(snapshot: Snapshot) -> Height:
    tip = snapshot.tip()
    return Height(0) if tip is None else tip.height


def _read_genesis(snapshot: Callable[[], Snapshot]) -> Genesis:
    with snapshot() as opened:
        stored = opened.read_block(0)
    if stored is None:
        raise Corrupt("store_damaged", "the chain has no genesis")
    return schema.decode(Genesis, stored, STORED_BYTES_MAX)


@dataclass(slots=True)
class _Reading[V]:
    turn: trio.Lock = field(default_factory=trio.Lock)
    value: V | None = None


class SharedReads[K, V]:
    """Keeps the last results of `read`, for things that never change."""

    def __init__(self, read: Callable[[K], V | None], count_max: int) -> None:
        """`read` runs in a worker thread. If it finds nothing, the next call reads again."""
        self._read = read
        self._count_max = count_max
        self._readings: OrderedDict[K, _Reading[V]] = OrderedDict()

    async def get(self, key: K) -> V | None:
        reading = self._readings.setdefault(key, _Reading())
        self._readings.move_to_end(key)
        if len(self._readings) > self._count_max:
            self._readings.popitem(last=False)
        async with reading.turn:
            if reading.value is None:
                reading.value = await trio.to_thread.run_sync(self._read, key)
        return reading.value
