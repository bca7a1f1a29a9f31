"""Checks a chain store for damage: all blocks, both tries, and the state table.

How it works:

- The check reads the tries of the tip once and calculates every hash.
- The leaves of both tries must match the state table. To compare them without much memory, the
  check adds up a 256-bit digest of each (path, value) on both sides. Only if the sums differ does
  it look up each key, to name the wrong ones.
- The check does not read older tries. Each stored node belongs to the tip or is on exactly one
  stale list. So it is enough to count them.
- The headers connect the blocks with each other, with the tip, and with the stored roots.

The check finds errors of disks and programs. It does not protect against an operator who forges
data that is not signed.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.snapshot import BLOCKS, NODES, OUTCOME_BYTES_MAX, STATE, Snapshot, StoredTip
from p2p_aios.store.tail import TAIL_FILE
from p2p_aios.trie.codec import PASH_CODEC, STATE_CODEC, NodeCodec, state_path
from p2p_aios.trie.lookup import lookup, walk
from p2p_aios.trie.nodes import Branch, Leaf, bytes_of
from p2p_aios.trie.roots import Roots, codec_of
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, Header, block_hash, transactions_root
from p2p_aios.types.receipt import BlockOutcome, receipts_root
from p2p_aios.units import Hash

PROBLEMS_MAX: Final = 20
"""Largest number of problems in a report."""
PROGRESS_STEP: Final = 8192
"""Number of checked items between two calls of `progress`."""
_SUM_MASK: Final = 2**256 - 1

CheckProgress = Callable[[str, int, int], None]
"""Called with the phase, the number of checked items, and their total (0 if unknown)."""


@dataclass(frozen=True, slots=True)
class CheckReport:
    """Result of a check."""

    height: int
    """Height of the tip, or -1 if the store is empty."""
    blocks: int
    state_entries: int
    trie_nodes: int
    """Nodes of the tries of the tip."""
    older_nodes: int
    """Nodes that are kept for earlier blocks."""
    problems: tuple[str, ...]
    """The problems, at most PROBLEMS_MAX."""


@dataclass(slots=True)
class _Check:
    """One check in progress."""

    snapshot: Snapshot
    progress: CheckProgress
    problems: list[str] = field(default_factory=list)

    def blame(self, problem: str) -> None:
        if len(self.problems) < PROBLEMS_MAX:
            self.problems.append(problem)


def check_chain(store: ChainStore, progress: CheckProgress = lambda *_: None) -> CheckReport:
    """Check the whole store. A reader stays open until the end.

    Damage raises no exception: it is in the report.
    """
    with store.snapshot() as snapshot:
        check = _Check(snapshot, progress)
        try:
            tip, counts = snapshot.tip(), snapshot.counts()
        except Corrupt as error:
            return CheckReport(-1, 0, 0, 0, 0, (error.message,))
        if tip is None and snapshot.is_filling():
            return CheckReport(-1, 0, counts[STATE], counts[NODES], 0, ())
        if tip is None:
            left = sum(counts[table] for table in (BLOCKS, STATE, NODES))
            problems = (f"no tip, but {left} entries",) if left else ()
            return CheckReport(-1, 0, 0, 0, 0, problems)
        try:
            if (written := store.height_beyond_tail()) > tip.height:
                check.blame(
                    f"{TAIL_FILE} is damaged: the empty blocks {tip.height + 1} to {written} are "
                    "lost; if this is the only problem, start the node, and it fetches them again"
                )
            _check_blocks(check, tip, counts[BLOCKS])
        except Corrupt as error:
            check.blame(error.message)
        nodes, older = _check_tries(check, tip, counts)
        return CheckReport(
            tip.height, counts[BLOCKS], counts[STATE], nodes, older, tuple(check.problems)
        )


def _check_blocks(check: _Check, tip: StoredTip, count: int) -> None:
    """Check that no height is missing, and that each block follows the previous one."""
    before: tuple[int, Hash | None] | None = None
    first = check.snapshot.first_height()
    for number, (height, encoded, _) in enumerate(check.snapshot.blocks(0)):
        if number % PROGRESS_STEP == 0:
            check.progress("blocks", number, count)
        if height == first and first > 1 and check.snapshot.has_gap():
            before = None
        if before is not None and height != before[0] + 1:
            check.blame(f"blocks {before[0] + 1} to {height - 1} are missing")
            before = None
        # Genesis is no block. The first block names the chain id as its parent.
        name = _check_block(check, height, encoded, before) if height else None
        before = (height, name)
    if before is None or before[0] != tip.height:
        check.blame(f"the tip has height {tip.height}, but this is not the last block")
    elif before[1] not in (tip.block_hash, None):
        check.blame(f"the tip has another hash than the block at height {tip.height}")


def _check_block(
    check: _Check, height: int, encoded: bytes, before: tuple[int, Hash | None] | None
) -> Hash | None:
    """Check one block, its index entry and its roots. Returns its hash, or None if unreadable."""
    try:
        block = schema.decode(Block, encoded, BLOCK_BYTES_MAX)
    except Invalid as error:
        check.blame(f"block {height} is damaged: {error.message}")
        return None
    header = block.header
    name = block_hash(header)
    if transactions_root(block.transactions) != header.tx_root:
        check.blame(f"the transactions of block {height} do not match its header")
    if header.height != height or check.snapshot.find_block(name) != height:
        check.blame(f"the index entry of block {height} is wrong")
    if before is not None:
        is_child = (
            header.parent == before[1]
            if before[1] is not None
            else check.snapshot.find_block(header.parent) == height - 1
        )
        if not is_child:
            check.blame(f"block {height} does not follow block {height - 1}")
    _check_outcome(check, height, header)
    _check_roots(check, height, header)
    return name


def _check_outcome(check: _Check, height: int, header: Header) -> None:
    stored = check.snapshot.read_outcome(height)
    if stored is None:
        if not (check.snapshot.has_gap() and height == check.snapshot.first_height()):
            check.blame(f"the receipts of block {height} are missing")
        return
    try:
        outcome = schema.decode(BlockOutcome, stored, OUTCOME_BYTES_MAX)
    except Invalid as error:
        check.blame(f"the receipts of block {height} are damaged: {error.message}")
        return
    if receipts_root(outcome.receipts, outcome.events) != header.receipts_root:
        check.blame(f"the receipts of block {height} do not match its header")


def _check_roots(check: _Check, height: int, header: Header) -> None:
    try:
        roots = check.snapshot.read_roots(height)
    except Corrupt as error:
        check.blame(f"the roots of block {height} are damaged: {error.message}")
        return
    if roots is not None and roots.hashes() != (header.state_root, header.pash_root):
        check.blame(f"the roots of block {height} do not match its header")


def _check_tries(check: _Check, tip: StoredTip, counts: dict[str, int]) -> tuple[int, int]:
    """Check the tries and the state table. Returns the nodes of the tip and of earlier blocks."""
    try:
        if check.snapshot.read_roots(tip.height) != tip.roots:
            check.blame("the roots of the tip do not match its block")
        leaves, nodes, digest = _sum_trie(check, STATE_CODEC, tip.roots.state, counts[NODES])
        more = _sum_trie(check, PASH_CODEC, tip.roots.pash, counts[NODES])
        leaves, nodes, digest = leaves + more[0], nodes + more[1], digest + more[2] & _SUM_MASK
        if (leaves, digest) != (counts[STATE], _sum_table(check, counts[STATE])):
            _name_culprits(check, tip, leaves, counts[STATE])
        stale = _count_stale(check)
    except Corrupt as error:
        check.blame(error.message)
        return 0, 0
    surplus = counts[NODES] - nodes - stale
    if surplus:
        what = "too many" if surplus > 0 else "too few"
        check.blame(f"{abs(surplus)} trie nodes {what}: stored are {counts[NODES]}")
    return nodes, stale


def _count_stale(check: _Check) -> int:
    """Number of nodes that belong only to earlier blocks."""
    stale = 0
    for node_id in check.snapshot.stale_ids():
        stale += 1
        if check.snapshot.read_node(node_id) is None:
            check.blame(f"trie node {node_id.hex()} of an earlier block is missing")
    return stale


def _sum_trie(
    check: _Check, codec: NodeCodec, root: bytes | None, nodes_max: int
) -> tuple[int, int, int]:
    """(leaves, nodes, sum of the leaves' digests). Raises Corrupt if a node is wrong."""
    leaves = nodes = total = 0
    for nibbles, node, _ in walk(codec, check.snapshot.read_node, root, checked=True):
        if nodes % PROGRESS_STEP == 0:
            check.progress("trie", nodes, nodes_max)
        nodes += 1
        if isinstance(node, Leaf):
            leaves += 1
            path = bytes_of(nibbles + node.path)
            total += _digest(path, node.value)
            if path and state_path(node.key) != path:  # A record at the root needs no key.
                check.blame(f"the trie has a wrong key beside the value at {path.hex()}")
        elif isinstance(node, Branch) and node.value is not None:
            leaves += 1
            total += _digest(bytes_of(nibbles), node.value)
    return leaves, nodes, total & _SUM_MASK


def _sum_table(check: _Check, entries: int) -> int:
    total = 0
    for index, (key, value) in enumerate(check.snapshot.state_items()):
        if index % PROGRESS_STEP == 0:
            check.progress("flat table", index, entries)
        total += _digest(state_path(key), value)
    return total & _SUM_MASK


def _digest(path: bytes, value: bytes) -> int:
    # All paths have the same length, so two different pairs never give the same bytes.
    return int.from_bytes(sha256(path + value), "big")


def _name_culprits(check: _Check, tip: StoredTip, leaves: int, entries: int) -> None:
    """Report where the state table and the state trie differ."""
    for key, value in _differing(check.snapshot, tip.roots):
        has = "lacks" if value is None else "has another value for"
        check.blame(f"the trie {has} {key.hex()}")
        if len(check.problems) == PROBLEMS_MAX:
            return
    check.blame(f"the state table has {entries} keys, but the tries have {leaves}")


def _differing(snapshot: Snapshot, roots: Roots) -> Iterator[tuple[bytes, bytes | None]]:
    """Keys whose value differs between table and trie, with the value in the trie."""
    for key, value in snapshot.state_items():
        found = lookup(codec_of(key), snapshot.read_node, roots.of(key), state_path(key))
        if found != value:
            yield key, found
