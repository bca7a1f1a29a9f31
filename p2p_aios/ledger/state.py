"""Typed records of the state during a block, with savepoints for undoing changes."""

from typing import Any, Final, Protocol, TypeVar

from p2p_aios.errors import Corrupt
from p2p_aios.ledger.table import Table

Record = TypeVar("Record")


class StateReader(Protocol):
    """Reads the encoded state before a block: from LMDB, a parent block in memory, or a dict."""

    def get(self, key: bytes, /) -> bytes | None: ...


class _Absent:
    """Marks a key whose record has not been read yet. None means that there is no record."""


_ABSENT: Final = _Absent()


class State:
    """Reads records from `reader`, and keeps writes in memory.

    Each record is decoded and encoded only once. A rule that changes thousands of records can also
    read and write them in encoded form (`peek`).
    """

    __slots__ = ("_before", "_first", "_reader", "_records", "_undo", "_written")

    def __init__(self, reader: StateReader) -> None:
        self._reader = reader
        self._before: dict[bytes, Any] = {}
        self._first: dict[bytes, Any] = {}
        self._records: dict[bytes, Any] = {}
        self._written: dict[bytes, Table[Any]] = {}
        self._undo: list[tuple[bytes, Any]] = []

    def get(self, table: Table[Record], key: bytes = b"") -> Record | None:
        """The record at `key`, or None. Raises Corrupt(`state_corrupt`)."""
        full = table.prefix + key
        record = self._records.get(full, _ABSENT)
        if record is _ABSENT:
            data = self._before[full] = self._reader.get(full)
            record = None if data is None else table.decode(data)
            self._records[full] = self._first[full] = record
        elif type(record) is bytes:
            record = self._records[full] = table.decode(record)
        return record  # type: ignore[no-any-return]

    def peek(self, table: Table[Record], key: bytes) -> Record | bytes | None:
        """The record at `key`, in encoded form if nobody has decoded it in this block."""
        full = table.prefix + key
        record = self._records.get(full, _ABSENT)
        if record is _ABSENT:
            record = self._reader.get(full)
            self._before[full] = self._records[full] = self._first[full] = record
        return record  # type: ignore[no-any-return]

    def before(self, table: Table[Any], key: bytes) -> bytes | None:
        """The encoded record at `key`, as it was before this block."""
        full = table.prefix + key
        if full not in self._before:
            self._before[full] = self._reader.get(full)
        data: bytes | None = self._before[full]
        return data

    def written(self, table: Table[Any]) -> list[bytes]:
        """The keys of a table that this block has written, also if that was undone."""
        skipped = len(table.prefix)
        return [full[skipped:] for full, owner in self._written.items() if owner is table]

    def require(self, table: Table[Record], key: bytes = b"") -> Record:
        """The record at `key`. Raises Corrupt(`state_missing`) if there is none."""
        record = self.get(table, key)
        if record is None:
            raise Corrupt("state_missing", f"no record at {(table.prefix + key).hex()}")
        return record

    def put(self, table: Table[Record], key: bytes, record: Record | bytes | None) -> None:
        """Write `record` at `key`, encoded or not. None deletes it."""
        full = table.prefix + key
        self._undo.append((full, self._records.get(full, _ABSENT)))
        self._records[full] = record
        self._written[full] = table

    def savepoint(self) -> int:
        """A mark for `rollback`. There can be several marks at the same time."""
        return len(self._undo)

    def rollback(self, mark: int) -> None:
        """Undo all writes since `mark`."""
        while len(self._undo) > mark:
            full, record = self._undo.pop()
            self._records[full] = record

    def held_changes(self) -> dict[bytes, int]:
        """By table prefix: by how many units the total of its records has changed."""
        changes: dict[bytes, int] = {}
        for full, table in self._written.items():
            record = self._records[full]
            if table.holds is None or record is _ABSENT:
                continue
            first = self._first.get(full, _ABSENT)
            if first is _ABSENT:
                first = self._reader.get(full)
            change = _units_in(table, record) - _units_in(table, first)
            changes[table.prefix] = changes.get(table.prefix, 0) + change
        return changes

    def writes(self) -> dict[bytes, bytes | None]:
        """New values by full key. None deletes. Keys with an unchanged value are left out."""
        changed: dict[bytes, bytes | None] = {}
        for full, table in self._written.items():
            record = self._records[full]
            if record is _ABSENT:
                continue
            is_ready = record is None or type(record) is bytes
            value = record if is_ready else table.encode(record)
            before = self._before.get(full, _ABSENT)
            if value != (self._reader.get(full) if before is _ABSENT else before):
                changed[full] = value
        return changed


def _units_in(table: Table[Any], record: Any) -> int:
    if record is None:
        return 0
    holds = table.holds_encoded if type(record) is bytes else table.holds
    assert holds is not None
    return holds(record)
