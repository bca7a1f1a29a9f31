"""Candidates: blocks that are executed but not final yet. They are kept in memory.

Each block is executed once. The result is a list of changed records, new trie nodes and a list of
stale ones, on top of those of its parent. The functions here depend only
on their arguments, and run in a worker thread. `branches` keeps the tree of candidates.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from p2p_aios.crypto.merkle import merkle_root
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import BlockContext
from p2p_aios.ledger.execute import Execution, build_block, execute_block
from p2p_aios.ledger.lookup import header_committee_hash
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.shares.view import Shares
from p2p_aios.params import Params
from p2p_aios.trie.roots import Roots, StateChange, update_state
from p2p_aios.types.block import Block, Header, block_hash
from p2p_aios.types.receipt import EncodedOutcome, encode_outcome
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Epoch, Hash, Height, Millis, View

ReadBytes = Callable[[bytes], bytes | None]


@dataclass(frozen=True, slots=True)
class Candidate:
    """An executed block that is not final yet."""

    block: Block
    hash: Hash
    transactions: tuple[CheckedTransaction, ...]
    execution: Execution = field(repr=False)
    change: StateChange = field(repr=False)
    """New and stale trie nodes, and the roots after this block."""
    outcome: EncodedOutcome = field(repr=False)
    """Receipts and events in encoded form. The header contains their root."""


@dataclass(frozen=True, slots=True)
class PreState:
    """The state after a block's parent. The block is executed on it."""

    rulebook: Rulebook
    params: Params
    chain_id: Hash
    parent: Hash
    height: Height
    """Height of the parent."""
    roots: Roots
    layers: tuple[Candidate, ...]
    """Ancestors that are not final yet, the parent first."""
    read_state: ReadBytes
    """Reads a value of the final state by its key."""
    read_node: ReadBytes
    """Reads a trie node of the final state by its id."""

    def get(self, key: bytes) -> bytes | None:
        """The state value at `key` (`ledger.state.StateReader`)."""
        for layer in self.layers:
            writes = layer.execution.writes
            if key in writes:
                return writes[key]
        return self.read_state(key)

    def shares(self) -> Shares:
        return Shares(self.roots.pash, self.node)

    def node(self, node_id: bytes) -> bytes | None:
        for layer in self.layers:
            stored = layer.change.nodes.get(node_id)
            if stored is not None:
                return stored
        return self.read_node(node_id)


@dataclass(frozen=True, slots=True)
class Slot:
    """The header fields that consensus decides before a block is built."""

    epoch: Epoch
    view: View
    timestamp_ms: Millis
    proposer: Address
    reveal: Hash


def build_candidate(
    pre_state: PreState, slot: Slot, waiting: Sequence[CheckedTransaction], next_id: int
) -> tuple[Candidate, tuple[tuple[CheckedTransaction, Invalid], ...]]:
    """Build and execute a block from waiting transactions.

    Also returns the transactions that it could not include, with the reasons.
    """
    built = build_block(
        pre_state.rulebook, pre_state, _context(pre_state, slot), waiting, pre_state.shares()
    )
    body = tuple(transaction.raw for transaction in built.transactions)
    change = _change(pre_state, built.execution, next_id)
    outcome = encode_outcome(built.execution.receipts, built.execution.events)
    header = _header(pre_state, slot, body, outcome, change)
    candidate = Candidate(
        Block(header, body),
        block_hash(header),
        built.transactions,
        built.execution,
        change,
        outcome,
    )
    return candidate, built.rejected


def execute_candidate(
    pre_state: PreState,
    block: Block,
    digest: Hash,
    transactions: tuple[CheckedTransaction, ...],
    next_id: int,
) -> Candidate:
    """Execute a proposed block with the hash `digest`, and compare the results with its header.

    Raises Invalid: `wrong_chain`, the codes of `execute_block`, and `<field>_wrong` for the first
    header field that differs from the result of the execution.
    """
    expected, candidate = recalculate(pre_state, block, digest, transactions, next_id)
    if (name := first_difference(block.header, expected)) is not None:
        raise Invalid(f"{name}_wrong", f"{name} in the header differs from the result")
    return candidate


def recalculate(
    pre_state: PreState,
    block: Block,
    digest: Hash,
    transactions: tuple[CheckedTransaction, ...],
    next_id: int,
) -> tuple[Header, Candidate]:
    """The header that a block must have, and its results. They count only if it has this header.

    Raises Invalid: `wrong_chain`, and the codes of `execute_block`.
    """
    given = block.header
    if given.chain_id != pre_state.chain_id:
        raise Invalid("wrong_chain", "the block belongs to another chain")
    slot = Slot(given.epoch, given.view, given.timestamp_ms, given.proposer, given.reveal)
    context = _context(pre_state, slot, given.height)
    execution = execute_block(
        pre_state.rulebook, pre_state, context, transactions, pre_state.shares()
    )
    change = _change(pre_state, execution, next_id)
    outcome = encode_outcome(execution.receipts, execution.events)
    expected = _header(pre_state, slot, block.transactions, outcome, change)
    return expected, Candidate(block, digest, transactions, execution, change, outcome)


def first_difference(given: Header, expected: Header) -> str | None:
    """Name of the first field in which two headers differ."""
    if given == expected:
        return None
    return next(n for n in Header.__slots__ if getattr(expected, n) != getattr(given, n))


def _context(pre_state: PreState, slot: Slot, height: Height | None = None) -> BlockContext:
    return BlockContext(
        chain_id=pre_state.chain_id,
        params=pre_state.params,
        height=Height(pre_state.height + 1) if height is None else height,
        epoch=slot.epoch,
        timestamp_ms=slot.timestamp_ms,
        proposer=slot.proposer,
        reveal=slot.reveal,
    )


def _change(pre_state: PreState, execution: Execution, next_id: int) -> StateChange:
    return update_state(pre_state.node, pre_state.roots, execution.writes, next_id)


def _header(
    pre_state: PreState,
    slot: Slot,
    body: tuple[bytes, ...],
    outcome: EncodedOutcome,
    change: StateChange,
) -> Header:
    state_root, pash_root = change.roots.hashes()
    return Header(
        chain_id=pre_state.chain_id,
        height=Height(pre_state.height + 1),
        epoch=slot.epoch,
        view=slot.view,
        parent=pre_state.parent,
        timestamp_ms=slot.timestamp_ms,
        proposer=slot.proposer,
        reveal=slot.reveal,
        tx_root=merkle_root(body),
        receipts_root=outcome.root(),
        state_root=state_root,
        pash_root=pash_root,
        committee_hash=header_committee_hash(pre_state, slot.epoch),
    )
