"""What a pump has done so far, so that another one can go on after any interruption.

The journal is a file with one JSON value per line. It is synced to disk after each part of a table,
when the chunks of this part are safe. A line that was cut off by a crash does not count: its part
is read again.

    {"order": …, "tables": …}    what is read
    ["state", NAME, TIME]        a run began; its lines follow
    ["bound", TABLE, KEY]        where a part ends; null: at the end of the table
    ["part", TABLE, PART, CHUNKS]
    ["again", TABLE]             the earlier parts of this table do not count

It holds keys of rows. Only its owner can read it, and it is removed when the dataset is complete.
"""

import json
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Annotated, Any, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.ranges import Bound
from p2p_aios.system.files import sync_folder
from p2p_aios.tables.dataset import DataChunk, DataTable, DataText, Omissions, damaged

JOURNAL: Final = "journal.jsonl"


@dataclass(frozen=True, slots=True)
class PumpPlan:
    """First line of a journal."""

    order: PumpOrder
    dialect: DataText
    is_protected: bool
    """Whether the source can read a fixed state of all tables."""
    tables: Annotated[tuple[DataTable, ...], Size(0, 1 << 20)]
    left_out: Annotated[Omissions, Since(2)] = ()


@dataclass(slots=True)
class TableProgress:
    """Which parts of a table are known, and which are done."""

    bounds: list[Bound | None] = field(default_factory=list)
    """Where each part ends. The last part ends with None."""
    parts: dict[int, tuple[DataChunk, ...]] = field(default_factory=dict)
    """Chunks of each part that is done."""

    @property
    def chunks(self) -> tuple[DataChunk, ...]:
        return tuple(chunk for number in sorted(self.parts) for chunk in self.parts[number])


class PumpJournal:
    """The journal of one dataset."""

    def __init__(self, path: Path, plan: PumpPlan, file: IO[bytes]) -> None:
        self.path = path
        self.plan = plan
        self.states: list[tuple[str, int]] = []
        """State and time of each run."""
        self.tables = [TableProgress() for _ in plan.tables]
        self.rows = 0
        """Rows of all parts that are done."""
        self._file = file

    def begin(self, state: str, now_ms: int) -> None:
        self.states.append((state, now_ms))
        self._write(["state", state, now_ms])

    def divide(self, table: int, bound: Bound | None) -> None:
        """Note where the next part of a table ends. It is on disk before the part is."""
        self.tables[table].bounds.append(bound)
        self._write(["bound", table, bound])

    def finish(self, table: int, part: int, chunks: tuple[DataChunk, ...]) -> None:
        """Note that a part is done. Its chunks must be on disk."""
        self._add(table, part, chunks)
        self._write(["part", table, part, [schema.to_json(chunk) for chunk in chunks]])
        os.fsync(self._file.fileno())

    def forget(self, table: int) -> None:
        """Read a table again from its beginning."""
        self._clear(table)
        self._write(["again", table])

    def close(self) -> None:
        self._file.close()

    def remove(self) -> None:
        self.close()
        self.path.unlink()

    def _write(self, line: list[Any]) -> None:
        self._file.write(json.dumps(line).encode() + b"\n")
        self._file.flush()

    def _add(self, table: int, part: int, chunks: tuple[DataChunk, ...]) -> None:
        self.tables[table].parts[part] = chunks
        self.rows += sum(chunk.rows for chunk in chunks)

    def _clear(self, table: int) -> None:
        self.rows -= sum(chunk.rows for chunk in self.tables[table].chunks)
        self.tables[table] = TableProgress()

    def _replay(self, line: Any) -> None:
        """Raises ValueError, IndexError, TypeError or Invalid for a line that makes no sense."""
        match line:
            case ["state", str(state), int(now_ms)]:
                self.states.append((state, now_ms))
            case ["bound", int(table), bound]:
                self.tables[table].bounds.append(None if bound is None else tuple(bound))
            case ["part", int(table), int(part), list(chunks)]:
                found = tuple(schema.from_json(DataChunk, chunk) for chunk in chunks)
                self._add(table, part, found)
            case ["again", int(table)]:
                self._clear(table)
            case _:
                raise ValueError("unknown entry")


def create_journal(folder: Path, plan: PumpPlan) -> PumpJournal:
    """Raises FileExistsError and other OSErrors."""
    path = folder / JOURNAL
    file = os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")
    file.write(json.dumps(schema.to_json(plan)).encode() + b"\n")
    file.flush()
    os.fsync(file.fileno())
    sync_folder(folder)
    return PumpJournal(path, plan, file)


def open_journal(folder: Path, *, is_read_only: bool = False) -> PumpJournal:
    """The journal of a dataset that is not complete, ready for more lines.

    Raises Invalid(`dataset_missing`), Corrupt(`dataset_damaged`), OSError.
    """
    path = folder / JOURNAL
    try:
        file = path.open("rb" if is_read_only else "r+b")
    except FileNotFoundError:
        raise Invalid("dataset_missing", f"{folder} holds no unfinished dataset") from None
    whole, mark, _ = file.read().rpartition(b"\n")
    try:
        first, *lines = whole.split(b"\n")
        journal = PumpJournal(path, schema.from_json(PumpPlan, json.loads(first)), file)
        for line in lines:
            journal._replay(json.loads(line))
    except ValueError, IndexError, TypeError, Invalid:
        file.close()
        raise damaged(path, "a line makes no sense; start again in another folder") from None
    if not is_read_only:
        file.seek(len(whole) + len(mark))
        file.truncate()
    return journal
