"""Read and write transactions of an LMDB environment.

Errors of LMDB are converted into our own errors. Only the error for a full map is not: then
`lmdb.LmdbEnvironment` makes the map larger and writes again.
"""

import errno
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, Self

import lmdb

from p2p_aios.errors import Corrupt, Unavailable, invariant
from p2p_aios.system.refusal import reason

KEY_BYTES_MAX: Final = 511
"""Longest key that LMDB accepts."""
FREE_BYTES_LEAST: Final = 1 << 20
"""If less space is free, an incomplete write means that the disk is full."""

Pair = tuple[bytes, bytes]


class Reader:
    """A read transaction."""

    __slots__ = ("_done", "_tables", "_txn")

    def __init__(self, tables: dict[str, Any], txn: Any, done: Callable[[], None]) -> None:
        """For `LmdbEnvironment` only."""
        self._tables = tables
        self._txn = txn
        self._done = done

    def has_table(self, table: str) -> bool:
        return table in self._tables

    def get(self, table: str, key: bytes) -> bytes | None:
        try:
            value: bytes | None = self._txn.get(key, None, self._tables[table])
        except lmdb.Error as error:
            raise fault(error) from error
        return value

    def items(self, table: str, first: bytes = b"", prefix: bytes = b"") -> Iterator[Pair]:
        """(key, value) in ascending order, from key `first` on. Only keys that begin with `prefix`.

        The transaction must stay open, and the table must not be changed until the iterator ends.
        """
        with _told(), self._txn.cursor(self._tables[table]) as cursor:
            start = max(first, prefix)
            found = cursor.set_range(start) if start else cursor.first()
            if not found:
                return
            for key, value in cursor.iternext():
                if not key.startswith(prefix):
                    return
                yield key, value

    def last(self, table: str) -> Pair | None:
        """The pair with the highest key."""
        with _told(), self._txn.cursor(self._tables[table]) as cursor:
            return cursor.item() if cursor.last() else None

    def count(self, table: str) -> int:
        return int(self._stat(table)["entries"])

    def page_bytes(self, table: str) -> int:
        """Total size of the pages of a table."""
        stat = self._stat(table)
        pages = stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]
        return int(pages * stat["psize"])

    def _stat(self, table: str) -> dict[str, int]:
        with _told():
            stat: dict[str, int] = self._txn.stat(self._tables[table])
        return stat

    def close(self) -> None:
        """End the transaction. You may call this twice."""
        if self._txn is not None:
            self._txn.abort()
            self._txn = None
            self._done()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Writer(Reader):
    """A write transaction, which exists during a call of `LmdbEnvironment.write`."""

    __slots__ = ()

    def put(self, table: str, key: bytes, value: bytes) -> None:
        invariant(0 < len(key) <= KEY_BYTES_MAX, f"a key has 1 to {KEY_BYTES_MAX} bytes")
        self._txn.put(key, value, db=self._tables[table])

    def append(self, table: str, key: bytes, value: bytes) -> None:
        """Put a pair whose key is higher than all others in the table.

        This fills each page. `put` would leave pages half empty if only two pairs fit into a page.
        """
        is_last = self._txn.put(key, value, append=True, db=self._tables[table])
        invariant(is_last, "an appended key is higher than all others")

    def delete(self, table: str, key: bytes) -> bool:
        """Delete a key. Returns whether it existed."""
        return bool(self._txn.delete(key, db=self._tables[table]))

    def delete_each(self, table: str, keys: Iterable[bytes]) -> int:
        """Delete several keys. Returns how many of them existed."""
        handle, delete = self._tables[table], self._txn.delete
        return sum([delete(key, b"", handle) for key in keys])

    def clear(self, table: str) -> None:
        """Delete all keys of a table."""
        self._txn.drop(self._tables[table], delete=False)

    def drop(self, table: str) -> None:
        """Delete a table that the next format does not have. Only for the steps of an upgrade."""
        self._txn.drop(self._tables.pop(table), delete=True)

    def put_ascending(self, table: str, pairs: Iterable[Pair]) -> None:
        """Put pairs with ascending keys. Pages are filled if these are higher than all others."""
        pairs = list(pairs)
        if not pairs:
            return
        last = self.last(table)
        appends = last is None or last[0] < pairs[0][0]
        with self._txn.cursor(self._tables[table]) as cursor:
            consumed, _ = cursor.putmulti(pairs, append=appends)
        invariant(consumed == len(pairs), "every pair is put")


@contextmanager
def _told() -> Iterator[None]:
    try:
        yield
    except lmdb.Error as error:
        raise fault(error) from error


_DAMAGE: Final = (
    lmdb.BadChecksumError,
    # `mdb_stat` does not report a damaged page: it marks the transaction, and the next call fails.
    lmdb.BadTxnError,
    lmdb.CorruptedError,
    lmdb.InvalidError,
    lmdb.PageNotFoundError,
    lmdb.PanicError,
    lmdb.VersionMismatchError,
)


def fault(error: Exception, folder: Path | None = None) -> Corrupt | Unavailable:
    """Convert an error of LMDB. `folder` is used to check whether the disk is full."""
    if isinstance(error, _DAMAGE):
        return Corrupt("store_damaged", f"the database is damaged: {error}")
    number = getattr(error, "code", 0)
    if number == errno.EIO and folder is not None and _is_full(folder):
        # LMDB reports an incomplete write, as on a full disk, as a failed one.
        number = errno.ENOSPC
    why = reason(OSError(number, os.strerror(number))) if number > 0 else str(error)
    return Unavailable("store_failed", f"the database cannot be used: {why}")


def _is_full(folder: Path) -> bool:
    disk = os.statvfs(folder)
    return disk.f_bavail * disk.f_frsize < FREE_BYTES_LEAST
