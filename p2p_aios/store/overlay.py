"""Changes of tables that LMDB does not have yet, and reads that see them."""

import heapq
from collections.abc import Iterable, Iterator, Mapping
from operator import itemgetter

from p2p_aios.store.transaction import Pair, Reader, Writer

TableChanges = Mapping[str, Mapping[bytes, bytes | None]]
"""By table and key: the new value, or None if the key is deleted."""


class OverlaidReader(Reader):
    """Reads a transaction as if it had the changes. It takes the transaction over."""

    __slots__ = ("_changes",)

    def __init__(self, below: Reader, changes: TableChanges) -> None:
        super().__init__(below._tables, below._txn, below._done)
        self._changes = changes

    def get(self, table: str, key: bytes) -> bytes | None:
        changed = self._changes.get(table, ())
        return self._changes[table][key] if key in changed else super().get(table, key)

    def items(self, table: str, first: bytes = b"", prefix: bytes = b"") -> Iterator[Pair]:
        changed = self._changes.get(table, {})
        new = sorted(
            (key, value)
            for key, value in changed.items()
            if key >= first and value is not None and key.startswith(prefix)
        )
        old = (pair for pair in super().items(table, first, prefix) if pair[0] not in changed)
        return heapq.merge(old, new, key=itemgetter(0))

    def count(self, table: str) -> int:
        below = super().get
        return super().count(table) + sum(
            (value is not None) - (below(table, key) is not None)
            for key, value in self._changes.get(table, {}).items()
        )


class ChangeRecorder:
    """Notes what would be written above a reader."""

    def __init__(self, below: Reader) -> None:
        self._below = below
        self.changes: dict[str, dict[bytes, bytes | None]] = {}

    def get(self, table: str, key: bytes) -> bytes | None:
        changed = self.changes.get(table, {})
        return changed[key] if key in changed else self._below.get(table, key)

    def put(self, table: str, key: bytes, value: bytes | None) -> None:
        self.changes.setdefault(table, {})[key] = value

    append = put

    def put_ascending(self, table: str, pairs: Iterable[Pair]) -> None:
        self.changes.setdefault(table, {}).update(pairs)

    def delete(self, table: str, key: bytes) -> None:
        self.put(table, key, None)


def merge_changes(older: TableChanges, newer: TableChanges) -> TableChanges:
    """Both together. Neither is changed, because readers may hold them."""
    return {**older, **{table: {**older.get(table, {}), **newer[table]} for table in newer}}


def apply_changes(writer: Writer, changes: TableChanges) -> None:
    for table, changed in changes.items():
        writer.delete_each(table, sorted(key for key, value in changed.items() if value is None))
        kept = ((key, value) for key, value in changed.items() if value is not None)
        writer.put_ascending(table, sorted(kept))
