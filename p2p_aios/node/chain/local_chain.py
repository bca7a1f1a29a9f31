"""The chain of this node: the final state on disk, and a tree of candidates in memory.

This module calls `candidate` and `store.chain` from Trio.

**Execution.** Blocks are executed one at a time in a worker thread, and each block only once. Its
trie nodes get their ids during this execution, and its children refer to them by these ids.

**Finalization** writes all new final blocks in one transaction, in the writer's thread. Meanwhile,
other candidates can be executed. They read the changes of the final blocks either from memory or
from disk: both are the same.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Corrupt, Invalid, Unavailable, invariant, require
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.chain.branches import Branches
from p2p_aios.node.chain.candidate import (
    Candidate,
    PreState,
    Slot,
    build_candidate,
    execute_candidate,
)
from p2p_aios.rpc.chain.handovers import committees_of
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.snapshot import BlockRecord, FinalizedBatch, Snapshot
from p2p_aios.store.states import FinalizedState
from p2p_aios.store.writer import SerialWriter
from p2p_aios.trie.roots import NO_ROOTS, Roots, update_state
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, block_hash
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.handover import Handover
from p2p_aios.types.proof import FinalityProof
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Epoch, Hash, Height, Millis


@dataclass(frozen=True, slots=True)
class Tip:
    """The last final block."""

    height: Height
    hash: Hash
    """The chain id at height 0."""
    timestamp_ms: Millis
    epoch: Epoch
    """Epoch of this block."""
    roots: Roots


@dataclass(frozen=True, slots=True)
class Ancestry:
    """An executed block, and the candidates between it and the state on disk."""

    parent: Hash
    """Hash of this block. It is the parent of the next one."""
    height: Height
    roots: Roots
    layers: tuple[Candidate, ...]
    """This block and its ancestors that are not final yet, the newest first."""
    base: Hash
    """The final block before them."""


class Chain:
    """Execution, candidates and finalization. Use it from one Trio thread only."""

    def __init__(
        self, genesis: Genesis, store: ChainStore, writer: SerialWriter, rulebook: Rulebook
    ) -> None:
        """Use `open_chain` instead."""
        self.rulebook = rulebook
        self.genesis = genesis
        self.params = genesis.params
        self.chain_id = chain_id(genesis)
        self.store = store
        self._writer = writer
        self._executing = trio.Lock()
        self._thread = trio.CapacityLimiter(1)
        """Execution has a thread of its own. Requests of strangers may use all other threads, and
        wait for the disk."""
        self._branches = Branches()
        tip = require(store.tip(), "an opened chain has its genesis")
        self._next_id = tip.next_id
        self.tip = self._read_tip(tip.height, tip.block_hash, tip.roots)

    def candidate(self, block: Hash) -> Candidate | None:
        """An executed block that is not final yet, or None."""
        return self._branches.get(block)

    def snapshot(self) -> Snapshot:
        """The final chain at this moment, for several reads that must match each other."""
        return self.store.snapshot()

    @contextmanager
    def state(self) -> Iterator[StateReader]:
        """The final state at this moment. Use it only for a short time."""
        with self.store.snapshot() as snapshot:
            yield FinalizedState(snapshot)

    def ancestry(self, parent: Hash) -> Ancestry:
        """The ancestry for a child of `parent`.

        Raises Unavailable(`unknown_parent`) if `parent` is neither the tip nor a candidate.
        """
        tip = self.tip
        layers = self._branches.way(tip.hash, parent)
        height = layers[0].block.header.height if layers else tip.height
        roots = layers[0].change.roots if layers else tip.roots
        return Ancestry(parent, height, roots, layers, tip.hash)

    def pre_state(self, ancestry: Ancestry, snapshot: Snapshot) -> PreState:
        """Combine an ancestry with a snapshot of the disk.

        The snapshot must be taken after the ancestry. If a block becomes final between the two, it
        is then in both of them, and not missing in both.

        Raises Unavailable(`unknown_parent`) if a block of another branch became final in between.
        """
        tip = snapshot.tip()
        below = (ancestry.base, *(layer.hash for layer in ancestry.layers))
        if tip is None or tip.block_hash not in below:
            raise Unavailable("unknown_parent", f"{ancestry.parent.hex()[:16]} cannot be final")
        return PreState(
            self.rulebook,
            self.params,
            self.chain_id,
            ancestry.parent,
            ancestry.height,
            ancestry.roots,
            ancestry.layers,
            snapshot.read_state,
            snapshot.read_node,
        )

    async def until_executed(self) -> None:
        """Wait for the blocks that are being built or executed now, but not for later ones."""
        async with self._executing:
            pass

    async def build(
        self, ancestry: Ancestry, slot: Slot, waiting: Sequence[CheckedTransaction]
    ) -> tuple[Candidate, tuple[tuple[CheckedTransaction, Invalid], ...]]:
        """Build and execute a block of this node.

        Also returns the transactions that cannot be included, with the reasons. Raises Invalid if
        the slot is invalid, and Unavailable as `pre_state`.
        """

        def work() -> tuple[Candidate, tuple[tuple[CheckedTransaction, Invalid], ...]]:
            with self.store.snapshot() as snapshot:
                pre_state = self.pre_state(ancestry, snapshot)
                built = build_candidate(pre_state, slot, waiting, self._next_id)
            self._next_id = built[0].change.next_id
            return built

        async with self._executing:
            candidate, rejected = await trio.to_thread.run_sync(work, limiter=self._thread)
            return self._keep(candidate), rejected

    async def execute(
        self, block: Block, transactions: tuple[CheckedTransaction, ...], digest: Hash | None = None
    ) -> Candidate:
        """Execute a block whose transactions are already checked, or return the known result.

        digest: the hash of the block, if it is known.

        Raises Unavailable(`unknown_parent`), also if the block has become final in the meantime.
        Raises Invalid if the block is invalid, and EngineFailed.
        """
        async with self._executing:
            digest = block_hash(block.header) if digest is None else digest
            known = self._branches.get(digest)
            if known is not None:
                return known
            ancestry = self.ancestry(block.header.parent)

            def work() -> Candidate:
                with self.store.snapshot() as snapshot:
                    pre_state = self.pre_state(ancestry, snapshot)
                    executed = execute_candidate(
                        pre_state, block, digest, transactions, self._next_id
                    )
                self._next_id = executed.change.next_id
                return executed

            return self._keep(await trio.to_thread.run_sync(work, limiter=self._thread))

    async def finalize(
        self, blocks: Sequence[Hash], certificate: Certificate, earlier: Sequence[Certificate] = ()
    ) -> tuple[Candidate, ...]:
        """Write new final blocks, the oldest first.

        certificate: that of the last one. earlier: those that the others have. They are stored
        too, because a proof must reach a certificate within `PROOF_HEADERS_MAX` headers.
        """
        final = self._branches.way(self.tip.hash, blocks[-1])[::-1]
        invariant([c.hash for c in final] == list(blocks), "final blocks follow the tip")
        ended = self._ending_ancestry(final[-1])

        def write() -> None:
            own = {each.ballot.block: each for each in earlier}
            records = [block_record(block, own.get(block.hash)) for block in final[:-1]]
            records.append(block_record(final[-1], certificate))
            next_id = max(candidate.change.next_id for candidate in final)
            handovers = [] if ended is None else [self._handover(ended, certificate)]
            self.store.commit(FinalizedBatch(records, next_id, handovers))

        await self._writer.run(write)
        last = final[-1]
        header = last.block.header
        self.tip = Tip(
            header.height, last.hash, header.timestamp_ms, header.epoch, last.change.roots
        )
        self._branches.rebase(last.hash)
        return final

    def _ending_ancestry(self, candidate: Candidate) -> Ancestry | None:
        """That of a block which ends its epoch. No block of the next epoch is final before it."""
        is_last = candidate.block.header.height % self.params.epoch_blocks == 0
        return self.ancestry(candidate.hash) if is_last else None

    def _handover(self, ended: Ancestry, certificate: Certificate) -> Handover:
        header = ended.layers[0].block.header
        with self.store.snapshot() as snapshot:
            state = self.pre_state(ended, snapshot)
            return Handover(
                *committees_of(state, header.epoch), FinalityProof((header,), certificate)
            )

    def _keep(self, candidate: Candidate) -> Candidate:
        if candidate.block.header.height > self.tip.height:
            return self._branches.add(candidate)
        return candidate

    def _read_tip(self, height: Height, block: Hash, roots: Roots) -> Tip:
        if height == 0:
            return Tip(height, block, self.genesis.timestamp_ms, Epoch(0), roots)
        stored = self.store.read_block(height)
        if stored is None:
            raise Corrupt("store_damaged", f"the tip's block {height} is missing")
        header = schema.decode(Block, stored, BLOCK_BYTES_MAX).header
        return Tip(height, block, header.timestamp_ms, header.epoch, roots)


async def open_chain(
    genesis: Genesis, store: ChainStore, writer: SerialWriter, rulebook: Rulebook = RULEBOOK
) -> Chain:
    """Open the chain in `store`. If the store is empty, the chain starts with `genesis`.

    Raises Unavailable(`store_filling`), Invalid for an invalid genesis, Corrupt if the data on disk
    is damaged, and Outdated if the chain uses a chapter that `rulebook` does not contain.
    """
    if store.tip() is None:
        await writer.run(store.commit, genesis_batch(genesis, rulebook))
    chain = Chain(genesis, store, writer, rulebook)
    with chain.state() as state:
        rulebook.rules(State(state))
    return chain


def genesis_batch(genesis: Genesis, rulebook: Rulebook) -> FinalizedBatch:
    """What a store holds at height 0. Raises as `genesis_state`."""
    state = genesis_state(genesis, rulebook)
    change = update_state(lambda _: None, NO_ROOTS, state, 0)
    record = BlockRecord(
        height=Height(0),
        block_hash=chain_id(genesis),
        block=schema.encode(genesis),
        certificate=None,
        outcome=schema.encode(BlockOutcome((), ())),
        transactions=(),
        state=state,
        nodes=change.nodes,
        stale=change.stale,
        roots=change.roots,
    )
    return FinalizedBatch([record], change.next_id)


def block_record(candidate: Candidate, certificate: Certificate | None) -> BlockRecord:
    """What a store holds of a final block."""
    execution = candidate.execution
    return BlockRecord(
        height=candidate.block.header.height,
        block_hash=candidate.hash,
        block=schema.encode(candidate.block),
        certificate=None if certificate is None else schema.encode(certificate),
        outcome=candidate.outcome.encoded(),
        transactions=[transaction.id for transaction in candidate.transactions],
        state=execution.writes,
        nodes=candidate.change.nodes,
        stale=candidate.change.stale,
        roots=candidate.change.roots,
    )
