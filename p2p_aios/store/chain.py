"""The finalized chain on disk.

The store contains only final blocks. One transaction writes all newly final blocks and the new tip.
So the store always contains the exact state after one block.

The table `state` contains the latest state and answers reads. Another table contains the trie nodes
by their append ids, for proofs and for the roots of the next block. Each block has a *stale list*:
the trie nodes of the previous block that this block no longer uses. When the block is more than
`keep_blocks` behind the tip, the nodes of its list are deleted (`pruning`). Much later, the
block itself may go (`dropping`).

Empty blocks are first written to a file of their own, which costs far less (`tail`).
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, Self, TypeVar

from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.store.dropping import KeptHistory, drop_history
from p2p_aios.store.filling import (
    FirstBlock,
    add_records,
    clear_store,
    finish_filling,
    read_filling,
)
from p2p_aios.store.lmdb import MAP_BYTES_FIRST, LmdbEnvironment, Upgrades, open_environment
from p2p_aios.store.overlay import ChangeRecorder, apply_changes
from p2p_aios.store.pruning import prune
from p2p_aios.store.snapshot import (
    CHAIN,
    FILLING,
    LASTING,
    META,
    NODES,
    STALE,
    STATE,
    TABLES,
    TIP,
    FinalizedBatch,
    Snapshot,
    StoredTip,
    StoreFigures,
    TransactionPosition,
)
from p2p_aios.store.tail import NO_TAIL, Tail, TailFile
from p2p_aios.store.transaction import Reader, Writer
from p2p_aios.store.writing import GAP_VERSION, KIND, VERSION, put_batch
from p2p_aios.trie.roots import Roots
from p2p_aios.units import Hash, Height

UPGRADES: Final[Upgrades] = {}
"""Whoever raises VERSION adds the step from the former one. A new, empty table needs neither."""
TAIL_FRAMES_MAX: Final = 256
"""After so many commits into the tail, the database takes them over: every two minutes."""
TAIL_NODES_MAX: Final = 128
"""Blocks that change more trie nodes are not tried as a frame."""

T = TypeVar("T")


class ChainStore:
    """The finalized chain. Any thread may read. Only one commit may run at a time.

    Each read sees the newest commit. If several reads must see the same state, use `snapshot`.
    """

    def __init__(
        self,
        environment: LmdbEnvironment,
        keep_blocks: int | None,
        history: KeptHistory | None = None,
        sync: bool = True,
    ) -> None:
        """For `ChainStore.open` only."""
        self._environment = environment
        self._keep_blocks = keep_blocks
        self._history = history
        self._tail_file = TailFile(environment.folder, is_owner=True, sync=sync)
        self._tail = NO_TAIL
        # States are deleted only when the database takes the tail over.
        self._frames_max = (
            TAIL_FRAMES_MAX if keep_blocks is None else min(TAIL_FRAMES_MAX, keep_blocks // 8)
        )
        self._is_dropping = False
        """While this is set, each commit drops a step of old blocks."""
        self._commits = 0
        self._commit_s = 0.0

    @staticmethod
    def open(
        folder: Path,
        chain_id: Hash,
        *,
        keep_blocks: int | None = None,
        history: KeptHistory | None = None,
        may_upgrade: bool = True,
        sync: bool = True,
        map_bytes: int = MAP_BYTES_FIRST,
    ) -> "ChainStore":
        """Open or create the store of the chain `chain_id`.

        keep_blocks: the minimum number of blocks behind the tip whose tries are kept. None keeps
        all. history: which blocks are kept. None keeps all.

        Raises as `open_environment`, and Corrupt(`store_other_chain`).
        """
        environment = open_environment(
            folder,
            KIND,
            VERSION,
            TABLES,
            upgrades=UPGRADES,
            may_upgrade=may_upgrade,
            newest=GAP_VERSION,
            sync=sync,
            map_bytes=map_bytes,
        )
        store = ChainStore(environment, keep_blocks, history, sync)
        try:
            with environment.read() as reader:
                found, tip = reader.get(META, CHAIN), reader.get(META, TIP)
            if found is None:
                environment.write(lambda writer: writer.put(META, CHAIN, chain_id))
            elif found != chain_id:
                raise Corrupt(
                    "store_other_chain",
                    f"{folder} contains chain {found.hex()}; name another folder, or its genesis",
                )
            store._tail = store._tail_file.read_on(Tail(tip, {}))
            store._tail_file.flush()  # A killed process may not have done this.
            store.tip()
        except BaseException:
            store.close()
            raise
        return store

    def commit(self, batch: FinalizedBatch) -> None:
        """Write new final blocks to disk, in one transaction.

        The first block of an empty store may have any height. All other blocks must follow the tip.
        Raises Unavailable(`store_filling`), and as `LmdbEnvironment.write`.
        """
        begun_s = time.perf_counter()
        if not self._commit_to_tail(batch):
            self._is_dropping = self._write(lambda writer: self._commit_to_database(writer, batch))
        self._commits += 1
        self._commit_s += time.perf_counter() - begun_s

    def height_beyond_tail(self) -> int:
        """See `TailFile.height_beyond`."""
        return self._tail_file.height_beyond(self._tail)

    def _commit_to_tail(self, batch: FinalizedBatch) -> bool:
        """Returns False, and writes nothing, if the batch belongs into the database."""
        tail = self._tail
        if tail.base is None or tail.frames >= self._frames_max or self._is_dropping:
            return False
        nodes = sum(len(record.nodes) for record in batch.blocks)
        if nodes > TAIL_NODES_MAX or any(record.transactions for record in batch.blocks):
            return False
        with self._read() as reader:
            recorder = ChangeRecorder(reader)
            put_batch(recorder, batch)
        longer = self._tail_file.append(tail, recorder.changes)
        self._tail = longer or tail
        return longer is not None

    def _commit_to_database(self, writer: Writer, batch: FinalizedBatch) -> bool:
        """Returns whether old blocks were dropped."""
        if writer.get(META, FILLING) is not None:
            raise Unavailable(
                "store_filling",
                "the node has only a part of a snapshot; start it with its checkpoint again",
            )
        put_batch(writer, batch)
        tip = batch.blocks[-1].height
        if self._keep_blocks is None:
            return False
        prune(writer, self._keep_blocks, tip, len(self._tail.changes.get(STALE, ())))
        transactions = sum(len(record.transactions) for record in batch.blocks)
        return self._history is not None and drop_history(writer, self._history, tip, transactions)

    def _write(self, change: Callable[[Writer], T]) -> T:
        """One transaction that takes the tail over, and then runs `change`."""

        def both(writer: Writer) -> tuple[T, bytes | None]:
            apply_changes(writer, self._tail.changes)
            return change(writer), writer.get(META, TIP)

        result, tip = self._environment.write(both)
        self._tail = Tail(tip, {})
        return result

    def _read(self) -> Reader:
        tail = self._tail
        return tail.above(self._environment.read())

    def fill(self, records: Mapping[bytes, bytes | None], progress: bytes) -> None:
        """Add records of the state to a store without blocks, in one transaction (`filling`).

        Raises as `update_state` and `LmdbEnvironment.write`.
        """
        self._write(lambda writer: add_records(writer, records, progress))

    def filling_progress(self) -> bytes | None:
        """That of the last `fill`, or None if the store is empty or has a chain."""
        with self._read() as reader:
            filling = read_filling(reader)
        return None if filling is None else filling.progress

    def finish_filling(self, first: FirstBlock) -> None:
        """Make a block the tip. Raises Invalid(`state_incomplete`) if it has another state."""
        self._write(lambda writer: finish_filling(writer, first))

    def add_lasting(self, transactions: Mapping[bytes, bytes]) -> None:
        """Keep transactions from before a snapshot, as `dropping.collect_lasting` gives them."""

        def put(writer: Writer) -> None:
            for id, lasting in sorted(transactions.items()):
                writer.put(LASTING, id, lasting)

        self._write(put)

    def clear(self) -> None:
        """Delete everything, be it a chain or a part of a state."""
        self._write(clear_store)
        self._tail_file.clear()

    def snapshot(self) -> Snapshot:
        """A consistent view of the current state."""
        return Snapshot(self._read())

    def tip(self) -> StoredTip | None:
        with self.snapshot() as snapshot:
            return snapshot.tip()

    def read_state(self, key: bytes) -> bytes | None:
        with self._read() as reader:
            return reader.get(STATE, key)

    def state_items(self, prefix: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """As `Snapshot.state_items`. The snapshot stays open until the iterator ends."""
        with self.snapshot() as snapshot:
            yield from snapshot.state_items(prefix)

    def read_node(self, node_id: bytes) -> bytes | None:
        with self._read() as reader:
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
        with self._read() as reader:
            return StoreFigures(
                state_entries=reader.count(STATE),
                trie_nodes=reader.count(NODES),
                file_bytes=self._environment.file_bytes(),
                commits=self._commits,
                commit_s=self._commit_s,
            )

    def page_bytes(self) -> dict[str, int]:
        """Bytes of the pages of each table, without free pages."""
        with self._read() as reader:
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
        self._tail_file.flush()

    def close(self) -> None:
        """Close the store. After a commit, the database alone then has the whole chain."""
        if self._commits and self._tail.frames:
            with suppress(Unavailable, Corrupt):  # If the disk is full, the tail still counts.
                self._write(lambda _: None)
        self._tail = NO_TAIL
        self._tail_file.close()
        self._environment.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
