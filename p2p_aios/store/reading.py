"""Reads the finalized chain from another process than the one that writes it.

LMDB allows any number of processes to read while one writes. A shared table lists the readers, so
that their pages are not changed. The writing process removes readers whose process was killed
(`ChainStore.forget_dead_readers`).
"""

import os
import threading
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import lmdb

from p2p_aios.store.chain import UPGRADES
from p2p_aios.store.lmdb import (
    MAP_BYTES_MAX,
    READERS_MAX,
    TABLES_MAX,
    check_stored_format,
    refuse_truncated,
)
from p2p_aios.store.snapshot import LATER_TABLES, META, TABLES, TIP, Snapshot
from p2p_aios.store.tail import NO_TAIL, Tail, TailFile
from p2p_aios.store.transaction import Reader, fault
from p2p_aios.store.writing import GAP_VERSION, KIND, VERSION


class ChainReading:
    """A chain store that can only be read. Any thread may use it."""

    def __init__(self, env: Any, tables: dict[str, Any], tail_file: TailFile) -> None:
        """For `open_reading` only."""
        self._env = env
        self._tables = tables
        self._tail_file = tail_file
        self._tail = NO_TAIL
        self._lock = threading.Lock()

    def snapshot(self) -> Snapshot:
        """A consistent view of the last commit.

        Raises Unavailable(`store_failed`), Corrupt(`store_damaged`).
        """
        with self._lock:
            while True:
                # The file first: the writer uses it again only after the database has a new tip.
                self._tail = self._tail_file.read_on(self._tail)
                with ExitStack() as undo:
                    reader = undo.enter_context(self._begin())
                    tip = reader.get(META, TIP)
                    if tip == self._tail.base:
                        undo.pop_all()
                        return Snapshot(self._tail.above(reader))
                self._tail = Tail(tip, {})

    def _begin(self) -> Reader:
        try:
            return Reader(self._tables, self._env.begin(), _nothing)
        except lmdb.Error as error:
            raise fault(error) from error

    def close(self) -> None:
        """Close the store. No snapshot may be open."""
        self._tail_file.close()
        self._env.close()


def open_reading(folder: Path) -> ChainReading:
    """Open the store in `folder`, which must already exist. A reader never converts its format.

    Raises as `snapshot` and `check_stored_format`.
    """
    try:
        with ExitStack() as undo:
            env = lmdb.open(
                os.fspath(folder),
                # Use the largest possible size of the writer's map. This is address space, not
                # memory. So our map never has to grow.
                map_size=MAP_BYTES_MAX,
                max_dbs=TABLES_MAX,
                max_readers=READERS_MAX,
                readonly=True,
                create=False,
            )
            undo.callback(env.close)
            refuse_truncated(folder, env)
            check_stored_format(env, folder, KIND, VERSION, UPGRADES, False, GAP_VERSION)
            with (
                env.begin() as txn
            ):  # The keys of LMDB's unnamed table are the names of the others.
                stored = [
                    each for each in TABLES if each not in LATER_TABLES or txn.get(each.encode())
                ]
            tables = {table: env.open_db(table.encode(), create=False) for table in stored}
            undo.pop_all()
    except lmdb.Error as error:
        raise fault(error) from error
    return ChainReading(env, tables, TailFile(folder, is_owner=False))


def _nothing() -> None:
    pass
