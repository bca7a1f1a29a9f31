"""The columns of files that this node stores for others.

    <root>/<name>             the fragments of one column, one after the other
    <root>/<digest>.map       the map of a file (`types.storage.FragmentMap`)
    <root>/columns.sqlite     where each fragment is, and the map of each column

So a provider needs little memory, however much it stores. A fragment counts as stored when it is on
disk and in the table. One that is absent or damaged has the size 0 in the table.

The maps are here, and not among the other blobs, because strangers can use up the quota of these.

The methods block. Call them in worker threads. They are thread-safe. All of them raise
Unavailable(`storage_failed`) if the disk fails.
"""

import errno
import os
import shutil
import sqlite3
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from p2p_aios.codec.cid import digest_of, is_fragment, matches
from p2p_aios.crypto.leaves import Bytes, leaf_root
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.store.formats import check_format
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.units import Cid, Hash, Height

VERSION: Final = 0
"""Format of the whole folder. It is the `user_version` of the table, which begins at 0."""
_TABLES: Final = """
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    CREATE TABLE IF NOT EXISTS columns (
        name TEXT PRIMARY KEY, map BLOB NOT NULL, height INTEGER NOT NULL
    ) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS fragments (
        name TEXT, number INTEGER, root BLOB NOT NULL, size INTEGER NOT NULL,
        PRIMARY KEY (name, number)
    ) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS by_root ON fragments (root);
    CREATE INDEX IF NOT EXISTS absent ON fragments (name) WHERE size = 0;
"""
FREE_BYTES_LEAST: Final = 1 << 30
"""So much of the disk stays free. Strangers decide when the offered room is used, and without any
space the whole node would stop."""


class ColumnStore:
    """All columns in one folder. Only one process may use it."""

    def __init__(self, root: Path) -> None:
        """Open or create the store. Raises Corrupt(`columns_corrupt`), and as `check_format`."""
        root.mkdir(parents=True, exist_ok=True)
        self._root = root
        self._lock = threading.Lock()
        path = root / "columns.sqlite"
        try:
            self._database = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
            (stored,) = self._database.execute("PRAGMA user_version").fetchone()
            check_format(root, stored, VERSION)
            self._database.executescript(_TABLES)
        except sqlite3.DatabaseError as error:
            raise Corrupt("columns_corrupt", f"{path} cannot be read: {error}") from None
        for draft in root.glob(".*.map.*"):  # of a process that was killed
            draft.unlink()

    def close(self) -> None:
        self._database.close()

    def names(self, height: Height) -> tuple[str, ...]:
        """Names of the columns that were begun before this height, also of incomplete ones."""
        # A fragment may arrive after its column was removed.
        found = self._ask(
            "SELECT name FROM columns WHERE height < ?"
            " UNION SELECT name FROM fragments WHERE name NOT IN (SELECT name FROM columns)",
            (height,),
        )
        return tuple(name for (name,) in found)

    def lost_maps(self) -> tuple[Cid, ...]:
        """Maps of columns that are not on disk any more."""
        maps = [Cid(map) for (map,) in self._ask("SELECT DISTINCT map FROM columns")]
        return tuple(map for map in maps if not self._map_path(map).exists())

    def begin(
        self, name: str, map: Cid, data: bytes, height: Height, roots: Sequence[Hash]
    ) -> None:
        """Note at this height that a column will be stored, and keep the map of its file.

        roots: those of all its fragments. They are needed to prove even one of them.
        """
        self.keep_map(map, data)
        self._ask("INSERT OR IGNORE INTO columns VALUES (?, ?, ?)", (name, map, height))
        with self._table(), self._database:
            self._database.execute("BEGIN")
            self._database.executemany(
                "INSERT OR IGNORE INTO fragments VALUES (?, ?, ?, 0)",
                ((name, number, root) for number, root in enumerate(roots)),
            )

    def keep_map(self, map: Cid, data: bytes) -> None:
        with attempting("storage_failed", "store the map of a file"):
            # Several columns of a file may begin at the same time.
            replace_file(self._map_path(map), data)

    def roots(self, name: str) -> list[Hash]:
        """Roots of the fragments of a column, in their order, also of damaged ones."""
        found = self._ask("SELECT root FROM fragments WHERE name = ? ORDER BY number", (name,))
        return [Hash(root) for (root,) in found]

    def incomplete(self) -> set[str]:
        """Names of the columns with fragments that are absent, or were found to be damaged."""
        return {name for (name,) in self._ask("SELECT DISTINCT name FROM fragments WHERE size = 0")}

    def missing(self, name: str, roots: Sequence[Hash]) -> list[int]:
        """Numbers of the fragments of a column that are not stored yet."""
        ask = "SELECT number, root FROM fragments WHERE name = ? AND size > 0"
        stored = dict(self._ask(ask, (name,)))
        return [number for number, root in enumerate(roots) if stored.get(number) != root]

    def add(self, name: str, number: int, root: Hash, data: Bytes) -> None:
        """Store a fragment. The caller has checked that its leaves have this root.

        Raises Unavailable(`disk_nearly_full`).
        """
        with attempting("storage_failed", "store a column"):
            if shutil.disk_usage(self._root).free < FREE_BYTES_LEAST + len(data):
                raise Unavailable(
                    "disk_nearly_full", f"less than 1 GiB is free on the disk of {self._root}"
                )
            descriptor = os.open(self._root / name, os.O_WRONLY | os.O_CREAT, 0o600)
            try:
                view, offset = memoryview(data), number * FRAGMENT_BYTES
                while view:
                    written = os.pwrite(descriptor, view, offset)
                    view, offset = view[written:], offset + written
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
        self._ask(
            "INSERT OR REPLACE INTO fragments VALUES (?, ?, ?, ?)", (name, number, root, len(data))
        )

    def find(self, cid: Cid) -> bytes | None:
        """A fragment or map that everybody may read. None if it is absent or damaged."""
        if is_fragment(cid):
            return self.read(digest_of(cid))
        path = self._map_path(cid)
        with attempting("storage_failed", "read the map of a file"):
            data = path.read_bytes() if path.exists() else b""
            if data and not matches(cid, data):
                path.unlink()
                return None
        return data or None

    def size_of(self, cid: Cid) -> int | None:
        """Size in bytes of what `find` returns."""
        if is_fragment(cid):
            return self.size(digest_of(cid))
        path = self._map_path(cid)
        with attempting("storage_failed", "read the map of a file"):
            return path.stat().st_size if path.exists() else None

    def size(self, root: Hash) -> int | None:
        """Size of a fragment in bytes. None if it is absent."""
        ask = "SELECT size FROM fragments WHERE root = ? AND size > 0 LIMIT 1"
        rows = self._ask(ask, (root,))
        return rows[0][0] if rows else None

    def read(self, root: Hash) -> bytes | None:
        """A fragment. None if it is absent or damaged."""
        ask = "SELECT name, number, size FROM fragments WHERE root = ? AND size > 0"
        rows = self._ask(ask, (root,))
        for name, number, size in rows:
            with attempting("storage_failed", "read a column"):
                data = self._read_from(name, number * FRAGMENT_BYTES, size)
            if leaf_root(data) == root:
                return data
            self._ask("UPDATE fragments SET size = 0 WHERE name = ? AND number = ?", (name, number))
        return None

    def remove(self, name: str) -> None:
        """Delete a column. Does nothing if it is absent."""
        self._ask("DELETE FROM fragments WHERE name = ?", (name,))
        maps = self._ask("SELECT map FROM columns WHERE name = ?", (name,))
        with attempting("storage_failed", "delete a column"):
            (self._root / name).unlink(missing_ok=True)
        self._ask("DELETE FROM columns WHERE name = ?", (name,))
        for (map,) in maps:
            if not self._ask("SELECT name FROM columns WHERE map = ? LIMIT 1", (map,)):
                with attempting("storage_failed", "delete the map of a file"):
                    self._map_path(Cid(map)).unlink(missing_ok=True)

    def _map_path(self, map: Cid) -> Path:
        return self._root / f"{digest_of(map).hex()}.map"

    def _read_from(self, name: str, offset: int, size: int) -> bytes:
        try:
            descriptor = os.open(self._root / name, os.O_RDONLY)
        except FileNotFoundError:
            return b""
        try:
            return os.pread(descriptor, size, offset)
        except OSError as error:
            # A bad sector damages one fragment. The provider must still prove all others.
            if error.errno == errno.EIO:
                return b""
            raise
        finally:
            os.close(descriptor)

    def _ask(self, statement: str, values: Sequence[object] = ()) -> list[tuple[Any, ...]]:
        with self._table():
            return self._database.execute(statement, values).fetchall()

    @contextmanager
    def _table(self) -> Iterator[None]:
        try:
            with self._lock:
                yield
        except sqlite3.Error as error:
            raise Unavailable(
                "storage_failed", f"cannot use the table of columns: {error}"
            ) from error
