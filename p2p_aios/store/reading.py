"""Reads the finalized chain from another process than the one that writes it.

LMDB allows any number of processes to read while one writes. A shared table lists the readers, so
that their pages are not changed. The writing process removes readers whose process was killed
(`ChainStore.forget_dead_readers`).
"""

import os
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import lmdb

from p2p_aios.store.chain import KIND, UPGRADES, VERSION
from p2p_aios.store.lmdb import (
    MAP_BYTES_MAX,
    READERS_MAX,
    TABLES_MAX,
    check_stored_format,
    refuse_truncated,
)
from p2p_aios.store.snapshot import TABLES, Snapshot
from p2p_aios.store.transaction import Reader, fault


class ChainReading:
    """A chain store that can only be read. Any thread may use it."""

    def __init__(self, env: Any, tables: dict[str, Any]) -> None:
        """For `open_reading` only."""
        self._env = env
        self._tables = tables

    def snapshot(self) -> Snapshot:
        """A consistent view of the last commit.

        Raises Unavailable(`store_failed`), Corrupt(`store_damaged`).
        """
        try:
            return Snapshot(Reader(self._tables, self._env.begin(), _nothing))
        except lmdb.Error as error:
            raise fault(error) from error

    def close(self) -> None:
        """Close the store. No snapshot may be open."""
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
            check_stored_format(env, folder, KIND, VERSION, UPGRADES, may_upgrade=False)
            tables = {table: env.open_db(table.encode(), create=False) for table in TABLES}
            undo.pop_all()
    except lmdb.Error as error:
        raise fault(error) from error
    return ChainReading(env, tables)


def _nothing() -> None:
    pass
