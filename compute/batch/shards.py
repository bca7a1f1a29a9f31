"""Reads shards as one table, whose types all its rows decide, however they are divided.

One shard is open at a time. Its cells go to a temporary file, where small shards are joined, so
later passes cost the same for thousands of shards as for one.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import repeat
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import IO, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.batch.kept import KeptCells
from compute.batch.progress import named_pass, share_between, tell_share
from compute.batch.shard_files import (
    ARROW_ENDINGS,
    JSON_ENDINGS,
    ShardFile,
    ShardList,
    has_shards,
    list_shards,
)
from compute.batch.shard_habits import ShardHabits, ShardNumbers
from compute.batch.table_parts import BROKEN, MARKS, mark_typed, open_marked
from p2p_aios.errors import Invalid
from p2p_aios.system.refusal import attempting
from p2p_aios.system.steady import watch_file
from p2p_aios.tables import faults
from p2p_aios.tables.columns import clean_texts
from p2p_aios.tables.formats import unpacked_name
from p2p_aios.tables.layout import UNITS_NOTE
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import PANDAS_INDEX, TablePurpose, plain_column
from p2p_aios.tables.s3 import is_s3
from p2p_aios.tables.scanning import UntypedTable
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import with_periods

JOINED_BYTES: Final = 4 << 20
JOINED_PARTS_MAX: Final = 256
_UNNAMED: Final = re.compile(r"column_\d+")


@dataclass(frozen=True, slots=True)
class ShardedTable(UntypedTable):
    """Its messages name the shard of a cell."""

    title: str = ""
    shards: Sequence[tuple[ShardFile, int]] = ()
    """Each with the number of its rows."""
    unreadable: Mapping[str, Invalid] = field(default_factory=dict)
    """The columns that a shard lacks or leaves ambiguous, each with its error."""

    def locate(self, _row: int, column: str) -> str:
        return f"{self.title}, column {quoted(column)}"

    def find(self, column: str, text: str) -> str:
        row = 0
        for part in self.read():
            cells = clean_texts(cell_texts(part[column]).cast(pa.string()), self.options)
            place = pc.index(cells, text).as_py()
            row += len(part) if place < 0 else place
            if place >= 0:
                break
        for shard, rows in self.shards:
            if row < rows:
                return f"{shard.name}, row {row + 1}, column {quoted(column)}"
            row -= rows
        return self.locate(0, column)


@contextmanager
def open_cells(
    path: Path,
    options: TableOptions,
    notes: list[str],
    purpose: TablePurpose,
    kept: KeptCells | None = None,
) -> Iterator[UntypedTable]:
    """Open a table or shards. kept: gets the rows, if they have types. Raises as `open_marked`."""
    if not has_shards(path):
        with open_marked(path, options, notes, purpose) as table:
            if kept and not table.is_written:
                with named_pass("copying the kept columns"):
                    for part in table.read():
                        kept.add(part, is_written=False)
            yield table
        return
    with TemporaryFile(prefix="aios-shards-", buffering=0) as file:
        with named_pass("checking the shards"):
            table = _JoinedShards(list_shards(path), options, purpose, file, kept).join(notes)
        yield table


def require_columns(cells: UntypedTable, names: Collection[str]) -> None:
    """Check the columns that a job reads or keeps. The others may differ between shards.

    Raises Invalid: `shards_differ`, `data_file_ambiguous`, `value_unfit`.
    """
    if isinstance(cells, ShardedTable):
        for name in names:
            if name in cells.unreadable:
                raise cells.unreadable[name]


def list_row_folders(cells: UntypedTable) -> Iterator[Path]:
    """Say for each row where its relative paths begin. Raises Invalid(`image_folder_unfit`)."""
    if not isinstance(cells, ShardedTable):
        yield from repeat(cells.path.parent)
        return
    for shard, rows in cells.shards:
        if is_s3(shard.name):
            why = "images are not read from S3; copy them and their tables to this machine"
            raise Invalid("image_folder_unfit", f"{shard.name}: {why}")
        yield from repeat(Path(shard.place).parent, rows)


@dataclass(slots=True)
class _ShardColumns:
    """Matches the columns of shards by their names."""

    owners: dict[str, str] = field(default_factory=dict)
    """Each column, with the first shard that has it."""
    spellings: dict[str, str] = field(default_factory=dict)
    with_gaps: set[str] = field(default_factory=set)
    layouts: dict[tuple[frozenset[str], bool], str] = field(default_factory=dict)
    """The first shard with each set of columns, among JSON files and among others."""

    def match(self, names: Sequence[str], shard: ShardFile) -> list[str]:
        """Spell names as the first shard does."""
        matched, taken = [], set(names)
        for name in names:
            usual = self.spellings.setdefault(column_key(name), name)
            matched.append(name if name in self.owners or usual in taken else usual)
            taken.add(matched[-1])
            self.owners.setdefault(matched[-1], shard.name)
        return matched

    def find_lacking(self) -> dict[str, Invalid]:
        """Find the columns that a shard lacks, each with its error `shards_differ`.

        Spark leaves nulls out of JSON, so there a key may be absent if it has gaps elsewhere.
        """
        errors: dict[str, Invalid] = {}
        for (names, is_json), shard in self.layouts.items():
            lacking = [
                name
                for name in self.owners
                if name not in names
                and name not in errors
                and not PANDAS_INDEX.fullmatch(name)
                and not (name in self.with_gaps and (is_json or _UNNAMED.fullmatch(name)))
            ]
            present = listed([name for name in self.owners if name in names]) if lacking else ""
            for name in lacking:
                errors[name] = Invalid(
                    "shards_differ",
                    f"{self.owners[name]} has {quoted(name)}, but {shard} has only {present}: all "
                    "shards need the columns that the job reads or keeps, and each a header "
                    "unless you say --no-header",
                )
        return errors


class _JoinedShards:
    def __init__(
        self,
        shards: ShardList,
        options: TableOptions,
        purpose: TablePurpose,
        file: IO[bytes],
        kept: KeptCells | None,
    ) -> None:
        self._kept = kept
        self._shards, self._options, self._purpose, self._file = shards, options, purpose, file
        texts = {*map(column_key, options.text), *purpose.texts, *purpose.codes}
        names = [shard.name for shard in shards.files]
        self._habits = ShardHabits(names, options, texts, reads_types=purpose.reads_types)
        self._columns = _ShardColumns()
        self._separators: dict[int, str] = {}
        self._rows = [0] * len(shards.files)
        self._waiting: list[tuple[int, pa.Table]] = []
        self._waiting_bytes = 0
        self._has_units = False
        """Whether the first shard with rows has a row of units. Only then others may."""
        self._stored: list[tuple[int, int, list[tuple[int, int]]]] = []
        """Of each joined part: its start and size in the file, and its shards with their rows."""

    def join(self, notes: list[str]) -> ShardedTable:
        files, title, remarks = self._shards.files, self._shards.title, list[str]()
        for number, shard in enumerate(files):
            share = share_between(number / len(files), (number + 1) / len(files))
            with share, shard.reading(remarks) as path:
                tell_share(0)
                try:
                    self._add_shard(number, path, remarks)
                except Invalid as fault:
                    if fault.message != faults.malformed(path, "it is empty").message:
                        raise
        self._store()
        if not self._columns.owners:
            raise faults.malformed(title, "all shards are empty")
        options = self._habits.settle(self._separators)
        self._habits.faults |= self._columns.find_lacking()
        counted = list(zip(files, self._rows, strict=True))
        notes += self._shards.summarize(remarks, [file.name for file, rows in counted if not rows])
        return ShardedTable(
            Path(title),
            self._read,
            options,
            keeps_apart=self._purpose.keeps_apart,
            names=tuple(self._columns.owners),
            title=title,
            shards=counted,
            unreadable=self._habits.faults,
        )

    def _add_shard(self, number: int, path: Path, notes: list[str]) -> None:
        shard, filled, sound = self._shards.files[number], dict[str, int](), 0
        if path.is_file() and not path.stat().st_size:  # In any format, as Hadoop leaves them.
            return
        is_json = unpacked_name(path.name).suffix.lower() in JSON_ENDINGS
        with self._open_shard(number, path, notes) as cells:
            for part in cells.read():
                if self._kept:
                    self._kept.add(part, is_written=cells.is_written, is_json=is_json)
                columns = self._name_cells(part, shard)
                for name, column in columns.items():
                    filled[name] = filled.get(name, 0) + len(column) - column.null_count
                sound += len(part) - (pc.sum(part[BROKEN]).as_py() or 0)
                if len(part):
                    self._separators[number] = cells.options.separator
                    marks = {name: part[name] for name in MARKS if name in part.column_names}
                    self._add_part(number, pa.table(marks | columns))
        if self._rows[number] and not sound:
            raise faults.malformed(path, "none of its lines is a row of a table")
        self._columns.with_gaps |= {name for name, count in filled.items() if count < sound}
        # Without rows, only CSV counts: its one row may have been taken for the header.
        if sound or (filled and cells.is_written):
            self._columns.layouts.setdefault((frozenset(filled), is_json), shard.name)

    @contextmanager
    def _open_shard(self, number: int, path: Path, notes: list[str]) -> Iterator[UntypedTable]:
        options, is_first = self._options, not self._separators
        if path.suffix.lower() in ARROW_ENDINGS:
            with watch_file(path):
                read = partial(_read_arrow, path, options, self._purpose)
                yield UntypedTable(path, read, TableOptions())
            return
        with open_marked(
            path,
            options,
            notes,
            self._purpose,
            keeps_first=not (is_first or self._has_units),
            keeps_last=number < len(self._rows) - 1,
        ) as cells:
            self._has_units |= is_first and any(note.endswith(UNITS_NOTE) for note in notes)
            yield cells

    def _name_cells(self, part: pa.Table, shard: ShardFile) -> dict[str, pa.ChunkedArray]:
        names = [name for name in part.column_names if name not in MARKS]
        columns = {name: plain_column(part[name], False, self._options) for name in names}
        for key, value in shard.partition.items() if names or len(part) else ():
            if column_key(key) not in map(column_key, names):
                columns[key] = pc.if_else(part[BROKEN], None, pa.scalar(value, pa.string()))
        matched = self._columns.match(list(columns), shard)
        return dict(sorted(zip(matched, columns.values(), strict=True)))

    def _add_part(self, number: int, part: pa.Table) -> None:
        if self._waiting and self._waiting[0][1].schema != part.schema:
            self._store()
        self._rows[number] += len(part)
        self._waiting.append((number, part))
        self._waiting_bytes += part.nbytes
        if self._waiting_bytes >= JOINED_BYTES or len(self._waiting) >= JOINED_PARTS_MAX:
            self._store()

    def _store(self) -> None:
        if not self._waiting:
            return
        joined = pa.concat_tables(part for _, part in self._waiting).combine_chunks()
        runs = [(number, len(part)) for number, part in self._waiting]
        self._waiting, self._waiting_bytes = [], 0
        self._habits.look(joined, _number_rows(runs))
        sink = pa.BufferOutputStream()
        packing = pa.ipc.IpcWriteOptions(compression="lz4", use_threads=False)
        with pa.ipc.new_stream(sink, joined.schema, options=packing) as stream:
            stream.write_table(joined)
        left = memoryview(sink.getvalue())
        self._stored.append((self._file.tell(), len(left), runs))
        with attempting("file_unwritable", f"join the shards in {gettempdir()} (see TMPDIR)"):
            while left:
                left = left[self._file.write(left) :]

    def _read(self) -> Iterator[pa.Table]:
        names = [*self._columns.owners, BROKEN]
        if not self._stored:
            yield pa.table(dict.fromkeys(names, pa.nulls(0)))
        for done, (start, size, runs) in enumerate(self._stored):
            tell_share(done / len(self._stored))
            self._file.seek(start)
            part = pa.ipc.open_stream(self._file.read(size)).read_all()
            part = with_periods(part)
            part, own = self._habits.rewrite(part, _number_rows(runs)), set(part.column_names)
            gaps = pa.nulls(len(part))
            columns = {name: part[name] if name in own else gaps for name in names}
            yield pa.table(columns | {name: part[name] for name in MARKS if name in own})


def _number_rows(runs: Sequence[tuple[int, int]]) -> ShardNumbers:
    return np.repeat([number for number, _ in runs], [rows for _, rows in runs])


def _read_arrow(path: Path, options: TableOptions, purpose: TablePurpose) -> Iterator[pa.Table]:
    """Read Arrow's stream, as Hugging Face's `save_to_disk` writes it, or its file (Feather)."""
    with path.open("rb") as file:
        try:
            if file.peek(6).startswith(b"ARROW1"):
                reader = pa.ipc.open_file(file)
                batches = map(reader.get_batch, range(reader.num_record_batches))
            else:
                batches = pa.ipc.open_stream(file)
            for batch in batches:
                yield mark_typed(path, options, purpose, pa.Table.from_batches([batch]))
        except pa.ArrowNotImplementedError:
            why = "it has a type that Arrow lacks, such as Int128 of Polars: save it as Parquet"
            raise faults.malformed(path, why) from None
        except pa.ArrowException, OSError, UnicodeError:
            raise faults.malformed(path, "it is no Arrow file, or it is damaged") from None
