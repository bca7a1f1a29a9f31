"""Executes a stored chain again from its genesis, and compares each block with the result.

This shows that a program has the rules under which the chain was made. Each block gets the checks
of a block from a peer: signatures, execution, header and certificate. Its stored receipts and
events are compared, too.

The new state is built in a store of its own, which keeps only the latest tries and no blocks. So
the memory does not grow with the chain. The original is only read, and a node may run on it.
The first blocks may come from an archive. They get the same checks, so only the genesis is trusted.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, fields, is_dataclass, replace
from itertools import chain, starmap
from pathlib import Path
from typing import Any, Final

from p2p_aios.codec import schema
from p2p_aios.consensus.committee import verify_certificate
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable, require
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.node.archive.packing import archive_gap
from p2p_aios.node.archive.parts import ArchivedBlock
from p2p_aios.node.chain.candidate import Candidate, PreState, first_difference, recalculate
from p2p_aios.node.chain.local_chain import block_record, genesis_batch
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.snapshot import OUTCOME_BYTES_MAX, FinalizedBatch, Snapshot, StoredTip
from p2p_aios.store.states import HistoricalState
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, block_hash
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.transaction import check_transaction
from p2p_aios.types.vote import Ballot, Certificate, VoteKind
from p2p_aios.units import Hash, Height

SHOWN_CHARACTERS_MAX: Final = 200
"""Of a value in the description of a difference."""


@dataclass(frozen=True, slots=True)
class Replay:
    """A chain that gave the same results again."""

    height: Height
    """Of the tip when the replay began."""
    block: Hash
    transactions: int


@dataclass(frozen=True, slots=True)
class _Difference:
    field: str
    """A path such as `header.state_root` or `receipts[2].code`."""
    stored: object
    replayed: object


@dataclass(frozen=True, slots=True)
class _Original:
    """A block as it was stored or archived."""

    block: bytes
    certificate: bytes | None
    stored: Snapshot | None = None
    """If it is from the node's store, which also has its outcome, and perhaps its state."""


def replay_chain(
    genesis: Genesis,
    open_snapshot: Callable[[], Snapshot] | None,
    rulebook: Rulebook,
    scratch: Path,
    progress: Callable[[float], None] = lambda _: None,
    archived: Iterable[ArchivedBlock] = (),
    archived_height: int = 0,
) -> Replay:
    """Replay the blocks of an archive, if there is one, and then the later ones of a store.

    open_snapshot: reads the store. None if there is only the archive. scratch: an empty folder for
    the new state. archived: the blocks from 1 to `archived_height`, the last with a certificate.

    Raises Corrupt: `replay_differs` for the first difference, with the details `height`, `field`,
    `stored` and `replayed`; `store_other_chain`, `store_damaged`. Raises Outdated if `rulebook`
    lacks a chapter of the chain, Unavailable(`archive_gap`), and as `LmdbEnvironment.write`.
    """
    first, id, transactions = genesis_batch(genesis, rulebook), chain_id(genesis), 0
    own = None
    if open_snapshot is not None:
        with open_snapshot() as stored:
            own = _check_genesis(stored, first, id)
            _require_next(stored, archived_height)
    last, name = Height(max(archived_height, 0 if own is None else own.height)), id
    with ChainStore.open(scratch, id, keep_blocks=0, sync=False) as store:
        store.commit(first)
        own_blocks = _stored_blocks(open_snapshot, range(archived_height + 1, last + 1))
        with closing(own_blocks):
            for original in chain(starmap(_Original, archived), own_blocks):
                candidate = _replay_next(store, genesis, id, rulebook, original)
                height, name = candidate.block.header.height, candidate.hash
                if own is not None and height == own.height and name != own.block_hash:
                    raise _differs(height, _Difference("hash", own.block_hash, name))
                transactions += len(candidate.transactions)
                progress(height / last)
    return Replay(last, name, transactions)


def _stored_blocks(
    open_snapshot: Callable[[], Snapshot] | None, heights: range
) -> Generator[_Original]:
    for height in heights:
        # A snapshot for each block: a long one would make the file of a running node grow.
        with require(open_snapshot, "only a store has blocks after the archive")() as stored:
            _require_next(stored, height - 1)
            encoded = stored.read_block(height)
            if encoded is None:
                raise Corrupt("store_damaged", f"block {height} is missing")
            yield _Original(encoded, stored.read_certificate(height), stored)


def _require_next(stored: Snapshot, height: int) -> None:
    """Raises Unavailable(`archive_gap`) if the block after `height` is dropped."""
    if not stored.has_gap() or (first := stored.first_height()) <= height + 1:
        return
    if height:
        raise archive_gap(height, first)
    raise Unavailable(
        "archive_gap",
        f"this node has only the blocks from {first} on; name an archive of the earlier ones with "
        "--archive",
        Trait.GONE,
        first_height=first,
    )


def _replay_next(
    store: ChainStore, genesis: Genesis, id: Hash, rulebook: Rulebook, original: _Original
) -> Candidate:
    """Execute a block on the new state, and store its changes."""
    with store.snapshot() as replayed:
        tip = require(replayed.tip(), "the new state begins with the genesis")
        before = (tip.block_hash, tip.height, tip.roots, ())
        reads = (replayed.read_state, replayed.read_node)
        pre_state = PreState(rulebook, genesis.params, id, *before, *reads)
        candidate = _replay_block(original, pre_state, tip.next_id)
    record = replace(block_record(candidate, None), block=b"", outcome=b"", transactions=())
    store.commit(FinalizedBatch([record], candidate.change.next_id))
    return candidate


def _check_genesis(stored: Snapshot, first: FinalizedBatch, id: Hash) -> StoredTip:
    """Returns the stored tip."""
    tip, roots = stored.tip(), stored.read_roots(0)
    if tip is None:
        raise Invalid("chain_missing", "the store has no blocks; run the node first")
    if stored.find_block(id) != 0:
        raise Corrupt("store_other_chain", "the stored chain has another genesis than this node")
    (record,) = first.blocks
    if roots is not None and roots.hashes() != record.roots.hashes():
        difference = _Difference("roots", b"".join(roots.hashes()), b"".join(record.roots.hashes()))
        raise _differs(0, difference)
    return tip


def _replay_block(original: _Original, pre_state: PreState, next_id: int) -> Candidate:
    height, vocabulary = Height(pre_state.height + 1), pre_state.rulebook.vocabulary
    field, stored = "block", original.stored
    try:
        block = schema.decode(Block, original.block, BLOCK_BYTES_MAX)
        checked = []
        for number, raw in enumerate(block.transactions):
            field = f"transactions[{number}]"
            checked.append(check_transaction(raw, pre_state.chain_id, vocabulary))
        field, digest = "block", block_hash(block.header)
        header, candidate = recalculate(pre_state, block, digest, tuple(checked), next_id)
        difference = None
        if stored is not None:
            difference = _compare_outcome(stored, pre_state.rulebook, candidate)
        if difference is None and (name := first_difference(block.header, header)):
            values = (getattr(block.header, name), getattr(header, name))
            difference = _Difference(f"header.{name}", *values)
        if difference is not None:
            record = None if stored is None else _differing_record(stored, pre_state, candidate)
            raise _differs(height, difference, record, is_archived=stored is None)
        field = "certificate"
        _check_certificate(original.certificate, pre_state, candidate)
    except Invalid as error:
        raise _differs(
            height, _Difference(field, "valid", error), is_archived=stored is None
        ) from None
    return candidate


def _compare_outcome(stored: Snapshot, rules: Rulebook, candidate: Candidate) -> _Difference | None:
    height = candidate.block.header.height
    if stored.has_gap() and height < stored.first_outcome_height():
        return None  # The store began with the state after this block.
    encoded = stored.read_outcome(height) or b""
    if encoded == candidate.outcome.encoded():
        return None
    try:
        before = schema.decode(BlockOutcome, encoded, OUTCOME_BYTES_MAX, rules.vocabulary)
    except Invalid as error:
        return _Difference("outcome", error, "valid")
    now = BlockOutcome(candidate.execution.receipts, candidate.execution.events)
    same_values = _Difference("outcome", encoded, candidate.outcome.encoded())
    return next(_differences("", before, now), same_values)


def _differences(path: str, stored: Any, replayed: Any) -> Iterator[_Difference]:
    """The innermost fields in which two values differ, in their order."""
    if type(stored) is type(replayed) and is_dataclass(stored):
        for name in (field.name for field in fields(stored)):
            inner = f"{path}.{name}".lstrip(".")
            yield from _differences(inner, getattr(stored, name), getattr(replayed, name))
    elif isinstance(stored, tuple) and isinstance(replayed, tuple):
        for index in range(max(len(stored), len(replayed))):
            pair = (items[index] if index < len(items) else None for items in (stored, replayed))
            yield from _differences(f"{path}[{index}]", *pair)
    elif stored != replayed:
        yield _Difference(path, stored, replayed)


def _differing_record(stored: Snapshot, pre_state: PreState, candidate: Candidate) -> str | None:
    """Names a record that the block has now written differently, if its state is still stored."""
    height = candidate.block.header.height
    if stored.read_roots(height) is None:
        return None
    state = HistoricalState(stored, height)
    for key, value in sorted(candidate.execution.writes.items()):
        if state.get(key) != value:
            table = pre_state.rulebook.tables.get(key[:1])
            return f"{table.name if table else 'key'} {key.hex()}"
    return None


def _check_certificate(encoded: bytes | None, pre_state: PreState, candidate: Candidate) -> None:
    """A block without one is final through a later block. Raises Invalid."""
    if encoded is None:
        return
    header, certificate = candidate.block.header, schema.decode(Certificate, encoded)
    committee = read_committee(pre_state, header.epoch)
    assert committee is not None
    if certificate.ballot != Ballot(VoteKind.FINALIZE, header.epoch, header.view, candidate.hash):
        raise Invalid("ballot_malformed", "it does not finalize this block")
    verify_certificate(committee, pre_state.chain_id, certificate)


def _differs(
    height: int, difference: _Difference, record: str | None = None, *, is_archived: bool = False
) -> Corrupt:
    stored, replayed = _shown(difference.stored), _shown(difference.replayed)
    where = "" if record is None else f" The first record that differs is {record}."
    unless = "Unless the archive is forged" if is_archived else "If `aios db check` finds no damage"
    return Corrupt(
        "replay_differs",
        f"block {height}, {difference.field}: the chain has {stored}, but the replay gives "
        f"{replayed}.{where} {unless}, this program has other rules "
        "than the chain: do not run the node with it",
        height=height,
        field=difference.field,
        stored=stored,
        replayed=replayed,
        record=record,
    )


def _shown(value: object) -> str:
    text = value.hex() if isinstance(value, bytes) else "nothing" if value is None else str(value)
    return text if len(text) <= SHOWN_CHARACTERS_MAX else f"{text[:SHOWN_CHARACTERS_MAX]}…"
