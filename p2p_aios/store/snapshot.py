"""The tables and records of the chain store, and consistent reads of several tables."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Annotated, Final, Self

from p2p_aios.codec import schema
from p2p_aios.codec.cbor import MESSAGE_BYTES_MAX
from p2p_aios.codec.limits import Range
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable
from p2p_aios.store.overlay import ChangeRecorder
from p2p_aios.store.transaction import Reader
from p2p_aios.trie.nodes import ID_BYTES
from p2p_aios.trie.roots import Roots
from p2p_aios.types.handover import Handover
from p2p_aios.types.receipt import Receipt
from p2p_aios.types.transaction import RawTransaction
from p2p_aios.units import UINT64_MAX, Hash, Height

META: Final = "meta"
BLOCKS: Final = "blocks"
HEIGHTS: Final = "heights"
CERTIFICATES: Final = "certificates"
OUTCOMES: Final = "outcomes"
TRANSACTIONS: Final = "transactions"
STATE: Final = "state"
NODES: Final = "nodes"
STALE: Final = "stale"
ROOTS: Final = "roots"
HANDOVERS: Final = "handovers"
LASTING: Final = "lasting"
TABLES: Final = (
    META,
    BLOCKS,
    HEIGHTS,
    CERTIFICATES,
    OUTCOMES,
    TRANSACTIONS,
    STATE,
    NODES,
    STALE,
    ROOTS,
    HANDOVERS,
    LASTING,
)
LATER_TABLES: Final = (HANDOVERS, LASTING)
"""A store lacks them if only earlier versions have written it."""
CHAIN: Final = b"chain"
TIP: Final = b"tip"
GAP: Final = b"gap"
FILLING: Final = b"filling"
OUTCOME_BYTES_MAX: Final = 64 << 20
"""Size limit for the decoder of stored outcomes."""


@dataclass(frozen=True, slots=True)
class StoredTip:
    """The latest final block."""

    height: Height
    block_hash: Hash
    roots: Roots
    next_id: Annotated[int, Range(0, UINT64_MAX)]
    """First unused append id."""


@dataclass(frozen=True, slots=True)
class BlockRecord:
    """Everything that is stored for one final block."""

    height: Height
    block_hash: Hash
    block: bytes
    """Encoded `Block`, or for height 0 the encoded genesis."""
    certificate: bytes | None
    """Encoded `Certificate` that finalizes this block, if there is one."""
    outcome: bytes
    """Encoded `BlockOutcome`."""
    transactions: Sequence[Hash]
    """Ids in the order of the block."""
    state: Mapping[bytes, bytes | None]
    """New value for each changed key. None means that the key is deleted."""
    nodes: Mapping[bytes, bytes]
    """New nodes of both tries, by append id."""
    stale: Sequence[bytes]
    """Append ids of nodes that the previous block used and this one does not."""
    roots: Roots


@dataclass(frozen=True, slots=True)
class FinalizedBatch:
    """Blocks that became final at the same time, in ascending order."""

    blocks: Sequence[BlockRecord]
    next_id: int
    """First append id that no node of these blocks has."""
    handovers: Sequence[Handover] = ()
    """Of the epochs that end with one of these blocks."""


@dataclass(frozen=True, slots=True)
class StoreFigures:
    """Size of the store, and the time of its commits since it was opened."""

    state_entries: int
    """Number of keys in the latest state."""
    trie_nodes: int
    """Number of nodes of all stored tries."""
    file_bytes: int
    """Size of the database file."""
    commits: int
    commit_s: float
    """Total time of all commits, in seconds."""


@dataclass(frozen=True, slots=True)
class TransactionPosition:
    """Position of a transaction in the chain."""

    height: Height
    index: int


@dataclass(frozen=True, slots=True)
class LastingTransaction:
    """A transaction that is kept although its block is dropped."""

    height: Height
    raw: RawTransaction
    receipt: Receipt


class Snapshot:
    """A consistent view of the chain. Use it as a context manager, and only for a short time."""

    __slots__ = ("_reader",)

    def __init__(self, reader: Reader) -> None:
        """For `ChainStore.snapshot` only."""
        self._reader = reader

    def tip(self) -> StoredTip | None:
        """The latest block, or None if the store is empty."""
        return read_tip(self._reader)

    def has_gap(self) -> bool:
        """Whether blocks after the genesis are missing on purpose."""
        return self._reader.get(META, GAP) is not None

    def is_filling(self) -> bool:
        """Whether the store has a part of a state, and no blocks yet (`filling`)."""
        return self._reader.get(META, FILLING) is not None

    def first_height(self) -> Height:
        """Height of the oldest block after the genesis: 1, unless blocks are missing before it.

        If the store began with the state after this block, its outcome is not known.
        """
        for key, _ in self._reader.items(BLOCKS, first=height_key(1)):
            return Height(int.from_bytes(key, "big"))
        return Height(1)

    def first_outcome_height(self) -> Height:
        """Height from which on the store has all blocks with their outcomes."""
        for key, _ in self._reader.items(OUTCOMES, first=height_key(1)):
            return Height(int.from_bytes(key, "big"))
        tip = self.tip()
        return Height(1 if tip is None else tip.height + 1)

    def require_kept(self, height: int) -> None:
        """Raises Unavailable(`history_pruned`) if a block or its outcome is too old."""
        if self.has_gap() and 0 < height < (first := self.first_outcome_height()):
            raise history_pruned(f"block {height}", first)

    def read_handover(self, epoch: int) -> Handover | None:
        """From the committee of a finished epoch to the next one, if it is kept."""
        if not self._reader.has_table(HANDOVERS):
            return None
        value = self._reader.get(HANDOVERS, height_key(epoch))
        return None if value is None else decode_stored(Handover, value)

    def read_state(self, key: bytes) -> bytes | None:
        return self._reader.get(STATE, key)

    def state_items(self, prefix: bytes = b"", first: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """(key, value) of the latest state in ascending order, from key `first` on. Only keys that
        begin with `prefix`."""
        return self._reader.items(STATE, first, prefix)

    def read_node(self, node_id: bytes) -> bytes | None:
        """A trie node by its append id."""
        return self._reader.get(NODES, node_id)

    def read_roots(self, height: int) -> Roots | None:
        """Roots after a block. None if the block is unknown or its tries were deleted."""
        value = self._reader.get(ROOTS, height_key(height))
        return None if value is None else decode_stored(Roots, value)

    def read_block(self, height: int) -> bytes | None:
        return self._reader.get(BLOCKS, height_key(height))

    def read_certificate(self, height: int) -> bytes | None:
        return self._reader.get(CERTIFICATES, height_key(height))

    def read_outcome(self, height: int) -> bytes | None:
        return self._reader.get(OUTCOMES, height_key(height))

    def find_block(self, block_hash: bytes) -> Height | None:
        value = self._reader.get(HEIGHTS, block_hash)
        return None if value is None else Height(int.from_bytes(value, "big"))

    def find_transaction(self, transaction: bytes) -> TransactionPosition | None:
        value = self._reader.get(TRANSACTIONS, transaction)
        if value is None:
            return None
        return TransactionPosition(
            Height(int.from_bytes(value[:8], "big")), int.from_bytes(value[8:], "big")
        )

    def read_lasting(self, transaction: bytes) -> bytes | None:
        """An encoded `LastingTransaction`."""
        return self._reader.get(LASTING, transaction) if self._reader.has_table(LASTING) else None

    def lasting(self) -> Iterator[tuple[bytes, bytes]]:
        """(id, encoded `LastingTransaction`) of all that have outlived their blocks."""
        return self._reader.items(LASTING) if self._reader.has_table(LASTING) else iter(())

    def blocks(self, first: int) -> Iterator[tuple[Height, bytes, bytes | None]]:
        """(height, block, certificate or None) from height `first` to the tip, without those
        before `first_height`."""
        for key, block in self._reader.items(BLOCKS, first=height_key(first)):
            yield Height(int.from_bytes(key, "big")), block, self._reader.get(CERTIFICATES, key)

    def find_certificate(self, first: int) -> tuple[Height, bytes] | None:
        """The first certificate at height `first` or later. It also covers the blocks before it."""
        for key, certificate in self._reader.items(CERTIFICATES, first=height_key(first)):
            return Height(int.from_bytes(key, "big")), certificate
        return None

    def stale_ids(self) -> Iterator[bytes]:
        """Ids on all stale lists: stored trie nodes that the tip no longer uses."""
        for _, ids in self._reader.items(STALE):
            yield from (ids[at : at + ID_BYTES] for at in range(0, len(ids), ID_BYTES))

    def counts(self) -> dict[str, int]:
        """Number of entries in each table."""
        reader = self._reader
        return {table: reader.count(table) if reader.has_table(table) else 0 for table in TABLES}

    def close(self) -> None:
        self._reader.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def read_tip(reader: Reader | ChangeRecorder) -> StoredTip | None:
    value = reader.get(META, TIP)
    return None if value is None else _decode_tip(value)


@lru_cache(maxsize=1)
def _decode_tip(value: bytes) -> StoredTip:
    """Nearly every snapshot asks for the tip, which changes only with a block."""
    return decode_stored(StoredTip, value)


def history_pruned(what: str, first: int) -> Unavailable:
    """The error for something in the blocks before `first`."""
    return Unavailable(
        "history_pruned",
        f"{what} is too old for this node, which has the blocks from {first} on; ask a node that "
        "keeps all blocks",
        Trait.ELSEWHERE,
        Trait.GONE,
        first_height=first,
    )


def decode_stored[T](kind: type[T], value: bytes, bytes_max: int = MESSAGE_BYTES_MAX) -> T:
    """Raises Corrupt(`store_damaged`)."""
    try:
        return schema.decode(kind, value, bytes_max)
    except Invalid as error:
        raise Corrupt("store_damaged", f"a {kind.__name__} record is damaged: {error}") from None


def height_key(height: int) -> bytes:
    return height.to_bytes(8, "big")
