"""The tables and records of the chain store, and consistent reads of several tables."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Final, Self

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.store.transaction import Reader
from p2p_aios.trie.nodes import ID_BYTES
from p2p_aios.trie.roots import Roots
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
)
CHAIN: Final = b"chain"
TIP: Final = b"tip"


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


class Snapshot:
    """A consistent view of the chain. Use it as a context manager, and only for a short time."""

    __slots__ = ("_reader",)

    def __init__(self, reader: Reader) -> None:
        """For `ChainStore.snapshot` only."""
        self._reader = reader

    def tip(self) -> StoredTip | None:
        """The latest block, or None if the store is empty."""
        return read_tip(self._reader)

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
        return None if value is None else _decode(Roots, value)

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

    def blocks(self, first: int) -> Iterator[tuple[Height, bytes, bytes | None]]:
        """(height, block, certificate or None) from height `first` to the tip."""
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
        return {table: self._reader.count(table) for table in TABLES}

    def close(self) -> None:
        self._reader.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def read_tip(reader: Reader) -> StoredTip | None:
    value = reader.get(META, TIP)
    return None if value is None else _decode(StoredTip, value)


def _decode(kind: type, value: bytes) -> Any:
    try:
        return schema.decode(kind, value)
    except Invalid as error:
        raise Corrupt("store_damaged", f"a {kind.__name__} record is damaged: {error}") from None


def height_key(height: int) -> bytes:
    return height.to_bytes(8, "big")
