"""The finalized chain on disk.

The store contains only final blocks. One transaction writes all newly final blocks and the new tip.
So the store always contains the exact state after one block.

The table `state` contains the latest state and answers reads. Another table contains the trie nodes
by their append ids, for proofs and for the roots of the next block. Each block has a *stale list*:
the trie nodes of the previous block that this block no longer uses. When the block is more than
`keep_blocks` behind the tip, the nodes of its list are deleted (`pruning`).
"""

import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, Self

from p2p_aios.codec import schema
from p2p_aios.errors import Corrupt, invariant
from p2p_aios.store.lmdb import MAP_BYTES_FIRST, LmdbEnvironment, Upgrades, open_environment
from p2p_aios.store.pruning import prune
from p2p_aios.store.snapshot import (
    BLOCKS,
    CERTIFICATES,
    CHAIN,
    HEIGHTS,
    META,
    NODES,
    OUTCOMES,
    ROOTS,
    STALE,
    STATE,
    TABLES,
    TIP,
    TRANSACTIONS,
    BlockRecord,
    FinalizedBatch,
    Snapshot,
    StoredTip,
    StoreFigures,
    TransactionPosition,
    height_key,
    read_tip,
)
from p2p_aios.store.transaction import Writer
from p2p_aios.trie.roots import Roots
from p2p_aios.units import Hash, Height

KIND: Final = "aios chain"
VERSION: Final = 2
UPGRADES: Final[Upgrades] = {}
"""Whoever raises VERSION adds the step from the former one. A new, empty table needs neither."""


class ChainStore:
    """The finalized chain. Any thread may read. Only one commit may run at a time.

    Each read sees the newest commit. If several reads must see the same state, use `snapshot`.
    """

    def __init__(self, environment: LmdbEnvironment, keep_blocks: int | None) -> None:
        """For `ChainStore.open` only."""
        self._environment = environment
        self._keep_blocks = keep_blocks
        self._commits = 0
        self._commit_s = 0.0

    @staticmethod
    def open(
        folder: Path,
        chain_id: Hash,
        *,
        keep_blocks: int | None = None,
        may_upgrade: bool = True,
        sync: bool = True,
        map_bytes: int = MAP_BYTES_FIRST,
    ) -> "ChainStore":
        """Open or create the store of the chain `chain_id`.

        keep_blocks: the minimum number of blocks behind the tip whose tries are kept. None keeps
        all. Raises as `open_environment`, and Corrupt(`store_other_chain`).
        """
        environment = open_environment(
            folder,
            KIND,
            VERSION,
            TABLES,
            upgrades=UPGRADES,
            may_upgrade=may_upgrade,
            sync=sync,
            map_bytes=map_bytes,
        )
        try:
            with environment.read() as reader:
                found = reader.get(META, CHAIN)
            if found is None:
                environment.write(lambda writer: writer.put(META, CHAIN, chain_id))
            elif found != chain_id:
                raise Corrupt(
                    "store_other_chain",
                    f"{folder} contains chain {found.hex()}; name another folder, or its genesis",
                )
            store = ChainStore(environment, keep_blocks)
            store.tip()
        except BaseException:
            environment.close()
            raise
        return store

    def commit(self, batch: FinalizedBatch) -> None:
        """Write new final blocks to disk, in one transaction.

        The first block of an empty store may have any height. All other blocks must follow the tip.
        Raises as `LmdbEnvironment.write`.
        """
        begun_s = time.perf_counter()
        self._environment.write(lambda writer: _commit(writer, batch, self._keep_blocks))
        self._commits += 1
        self._commit_s += time.perf_counter() - begun_s

    def snapshot(self) -> Snapshot:
        """A consistent view of the current state."""
        return Snapshot(self._environment.read())

    def tip(self) -> StoredTip | None:
        with self.snapshot() as snapshot:
            return snapshot.tip()

    def read_state(self, key: bytes) -> bytes | None:
        with self._environment.read() as reader:
            return reader.get(STATE, key)

    def state_items(self, prefix: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """As `Snapshot.state_items`. The snapshot stays open until the iterator ends."""
        with self.snapshot() as snapshot:
            yield from snapshot.state_items(prefix)

    def read_node(self, node_id: bytes) -> bytes | None:
        with self._environment.read() as reader:
            return reader.get(NODES, node_id)

    def read_roots(self, height: int) -> Roots | None:
        with self.snapshot() as snapshot:
            return snapshot.read_roots(height)

    def read_block(self, height: int) -> bytes | None:
        with self.snapshot() as snapshot:
            return snapshot.read_block(height)

    def read_certificate(self, height: int) -> bytes | None:
        with self.snapshot() as snapshot:
            return snapshot.read_certificate(height)

    def read_outcome(self, height: int) -> bytes | None:
        with self.snapshot() as snapshot:
            return snapshot.read_outcome(height)

    def find_block(self, block_hash: bytes) -> Height | None:
        with self.snapshot() as snapshot:
            return snapshot.find_block(block_hash)

    def find_transaction(self, transaction: bytes) -> TransactionPosition | None:
        with self.snapshot() as snapshot:
            return snapshot.find_transaction(transaction)

    def figures(self) -> StoreFigures:
        """Current sizes. This is fast: it reads no table."""
        with self._environment.read() as reader:
            return StoreFigures(
                state_entries=reader.count(STATE),
                trie_nodes=reader.count(NODES),
                file_bytes=self._environment.file_bytes(),
                commits=self._commits,
                commit_s=self._commit_s,
            )

    def page_bytes(self) -> dict[str, int]:
        """Bytes of the pages of each table, without free pages."""
        with self._environment.read() as reader:
            return {table: reader.page_bytes(table) for table in TABLES}

    @property
    def folder(self) -> Path:
        return self._environment.folder

    def forget_dead_readers(self) -> int:
        """Remove readers whose process was killed. Returns their number.

        Until then LMDB cannot use their pages again, and the file grows.
        """
        return self._environment.forget_dead_readers()

    def sync(self) -> None:
        """Write everything to disk. Only needed if the store was opened with sync=False."""
        self._environment.sync()

    def close(self) -> None:
        self._environment.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _commit(writer: Writer, batch: FinalizedBatch, keep_blocks: int | None) -> None:
    invariant(len(batch.blocks) > 0, "a batch has at least one block")
    tip = read_tip(writer)
    before = None if tip is None else tip.height
    for record in batch.blocks:
        invariant(before in (None, record.height - 1), "each block follows the previous one")
        _put_block(writer, record)
        before = record.height
    _put_state(writer, batch.blocks)
    _put_nodes(writer, batch)
    last = batch.blocks[-1]
    next_id = max(batch.next_id, 0 if tip is None else tip.next_id)
    tip = StoredTip(last.height, last.block_hash, last.roots, next_id)
    writer.put(META, TIP, schema.encode(tip))
    if keep_blocks is not None:
        prune(writer, keep_blocks, last.height)


def _put_block(writer: Writer, record: BlockRecord) -> None:
    key = height_key(record.height)
    writer.append(BLOCKS, key, record.block)
    writer.append(OUTCOMES, key, record.outcome)
    writer.append(ROOTS, key, schema.encode(record.roots))
    writer.append(STALE, key, b"".join(sorted(record.stale)))
    if record.certificate is not None:
        writer.append(CERTIFICATES, key, record.certificate)
    writer.put(HEIGHTS, record.block_hash, key)
    for index, transaction in enumerate(record.transactions):
        writer.put(TRANSACTIONS, transaction, key + index.to_bytes(4, "big"))


def _put_state(writer: Writer, blocks: Sequence[BlockRecord]) -> None:
    latest: dict[bytes, bytes | None] = {}
    for record in blocks:
        latest.update(record.state)
    for key in sorted(latest):
        value = latest[key]
        if value is None:
            writer.delete(STATE, key)
        else:
            writer.put(STATE, key, value)


def _put_nodes(writer: Writer, batch: FinalizedBatch) -> None:
    nodes = sorted(pair for record in batch.blocks for pair in record.nodes.items())
    if nodes:
        last_id = int.from_bytes(nodes[-1][0], "big")
        invariant(last_id < batch.next_id, "the next append id is higher than that of each node")
    writer.put_ascending(NODES, nodes)
