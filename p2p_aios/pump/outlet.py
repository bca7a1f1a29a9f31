"""Writes a dataset into a database: `aios pump out`.

Each chunk is written in one transaction, together with a mark that it is there. So after any
interruption, the same command goes on with the chunks that are missing. The marks are in the table
`aios_pump` of the target. They are removed when all rows are there.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2p_aios.codec import schema
from p2p_aios.codec.cbor import encode
from p2p_aios.errors import Invalid
from p2p_aios.pump.dataset import DataChunk, Dataset, DataTable, read_manifest
from p2p_aios.pump.intake import CHUNKS
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.shelf import Shelf, ShelfFolder
from p2p_aios.pump.source import FILES, choose_tables, require_libraries
from p2p_aios.pump.writing.renaming import NewNames
from p2p_aios.pump.writing.target import DataTarget, define_table, write_nested_as_text
from p2p_aios.tables.formats import FILE_NUMBER

if TYPE_CHECKING:
    import pyarrow as pa

MARKS: Final = "aios_pump"


class IfExists(StrEnum):
    """What to do with a table that the target already has."""

    REFUSE = "refuse"
    APPEND = "append"
    REPLACE = "replace"
    SKIP = "skip"


@dataclass(frozen=True, slots=True)
class OutletOrder:
    """What to write, and how."""

    include: Sequence[str] = ()
    exclude: Sequence[str] = ()
    if_exists: IfExists = IfExists.REFUSE
    escapes_formulas: bool = field(default=False, kw_only=True)
    """For CSV: whether a text that a spreadsheet would run gets an apostrophe in front."""
    is_empty: bool = False
    """Only create the tables."""
    names: NewNames = field(default_factory=NewNames)
    is_plain: bool = False
    """Without constraints and indexes. Those of others can call functions of the database."""


def write_out(
    folder: Path,
    place: DataPlace,
    order: OutletOrder,
    report: Callable[[int, int], None],
    shelf: Shelf | None = None,
) -> Dataset:
    """Write tables of a dataset into a database. Returns what is there now.

    report: gets the rows that are written, and how many there are. shelf: where the chunks are, if
    not in the folder.

    Raises Invalid: `pump_not_installed`, `dataset_missing`, `chunk_missing`, `unknown_table`,
    `table_exists`, `database_refused`; Unavailable(`database_silent`); Corrupt(`dataset_damaged`).
    """
    require_libraries()
    dataset, shelf = read_manifest(folder), shelf or ShelfFolder(folder / CHUNKS)
    chosen = choose_tables(dataset.tables, order.include, order.exclude)
    order.names.check(chosen)
    tables = tuple(map(order.names.apply, chosen))
    if place.dialect != "postgresql" and (bare := [t.title for t in tables if not t.columns]):
        raise Invalid(
            "database_refused",
            f"the table {bare[0]} has no columns, which only PostgreSQL allows: use --exclude",
        )
    if place.dialect in FILES:
        _write_file(shelf, tables, place, order, report)
        return replace(dataset, tables=tables)
    target = open_target(place)
    try:
        marks = ChunkMarks(target, _name(dataset))
        marks.open()
        begun = {
            table.title: _begin(target, marks, table, dataset.dialect, order) for table in tables
        }
        expected = sum(table.rows for table in tables)
        done = 0
        for table in tables:
            for number, chunk in enumerate(table.chunks):
                if begun[table.title] and not order.is_empty:
                    _write_chunk(target, marks, table, number, shelf)
                done += chunk.rows
                report(done, expected)
        if order.is_plain:
            tables = tuple(replace(table, constraints=()) for table in tables)
        tables = _constrain(target, marks, tables, order)
        marks.close()
    finally:
        target.close()
    return replace(dataset, tables=tables)


def _write_file(
    shelf: Shelf,
    tables: Sequence[DataTable],
    place: DataPlace,
    order: OutletOrder,
    report: Callable[[int, int], None],
) -> None:
    from p2p_aios.pump.reading.fitting import arrow_schema
    from p2p_aios.pump.writing.files import write_table_file

    path = place.path or Path()
    if len(tables) != 1:
        names = ", ".join(table.title for table in tables)
        raise Invalid(
            "unknown_table", f"a file holds one table: choose one with --include: {names}"
        )
    if path.exists() and order.if_exists is not IfExists.REPLACE:
        raise Invalid("table_exists", f"{path} exists already: use --if-exists replace")
    table = tables[0]

    def parts() -> "Iterator[pa.Table]":
        done = 0
        for chunk in () if order.is_empty else table.chunks:
            yield read_chunk(shelf, table, chunk)
            done += chunk.rows
            report(done, table.rows)

    first = read_chunk(shelf, table, table.chunks[0]).schema if table.chunks else None
    write_table_file(
        path,
        place.dialect,
        first or arrow_schema(table.columns),
        parts(),
        escapes_formulas=order.escapes_formulas,
        numbers={column.name for column in table.columns if column.origin == FILE_NUMBER},
    )


def read_chunk(shelf: Shelf, table: DataTable, chunk: DataChunk) -> "pa.Table":
    """The rows of a chunk, with the names that the table has now."""
    import pyarrow.parquet as pq

    # `pq.read_table` adds columns such as `__filename`, and fails if the table has them.
    with pq.ParquetFile(shelf.fetch(chunk.cid)) as file:
        rows = file.read()
    return rows.rename_columns([column.name for column in table.columns])


def open_target(place: DataPlace) -> DataTarget:
    """Connect to a database that is written to.

    Raises Invalid(`database_refused`), Unavailable(`database_silent`).
    """
    # Imported here: each needs its own library.
    if place.dialect == "postgresql":
        from p2p_aios.pump.writing.postgres import PostgresTarget

        return PostgresTarget(place)
    if place.dialect == "mysql":
        from p2p_aios.pump.writing.mysql import MysqlTarget

        return MysqlTarget(place)
    from p2p_aios.pump.writing.sqlite import SqliteTarget

    return SqliteTarget(place)


@dataclass(frozen=True, slots=True)
class ChunkMarks:
    """Which chunks of a dataset the target has. A mark is written together with its chunk."""

    target: DataTarget
    dataset: str

    def open(self) -> None:
        self.target.ask(
            f"CREATE TABLE IF NOT EXISTS {MARKS} "
            "(dataset varchar(64), place varchar(64), PRIMARY KEY (dataset, place))"
        )

    def has(self, table: DataTable, number: int | str = "begun") -> bool:
        """Whether a chunk is there, or something else was done."""
        where = f"dataset = '{self.dataset}' AND place = '{_place(table, number)}'"
        return bool(self.target.ask(f"SELECT 1 FROM {MARKS} WHERE {where}"))

    def add(self, table: DataTable, number: int | str = "begun") -> None:
        place = _place(table, number)
        self.target.ask(f"INSERT INTO {MARKS} VALUES ('{self.dataset}', '{place}')")

    def close(self) -> None:
        """All is there. Other datasets may still need the table."""
        self.target.ask(f"DELETE FROM {MARKS} WHERE dataset = '{self.dataset}'")
        if not self.target.ask(f"SELECT 1 FROM {MARKS} LIMIT 1"):
            self.target.ask(f"DROP TABLE {MARKS}")


def _place(table: DataTable, number: int | str) -> str:
    return f"{hashlib.sha256(table.title.encode()).hexdigest()[:32]}-{number}"


def _name(dataset: Dataset) -> str:
    return hashlib.sha256(encode(schema.converter(Dataset).to_plain(dataset))).hexdigest()


def _begin(
    target: DataTarget, marks: ChunkMarks, table: DataTable, dialect: str, order: OutletOrder
) -> bool:
    """Create a table, unless an earlier attempt has. Returns whether to write its rows."""
    is_marked, has_table = marks.has(table), target.has_table(table.schema, table.name)
    if is_marked and has_table:
        return True
    if has_table and order.if_exists is IfExists.SKIP:
        return False
    if has_table and order.if_exists is IfExists.REFUSE:
        raise Invalid(
            "table_exists",
            f"the table {table.title} exists already: say with --if-exists what to do",
        )
    name = target.name_of(table.schema, table.name)
    with target.transaction():
        if has_table and order.if_exists is IfExists.REPLACE:
            target.ask(f"DROP TABLE {name}")
            has_table = False
        # In this order, because MySQL ends the transaction when it creates a table.
        if not is_marked:
            marks.add(table)
        if not has_table:
            target.ask(define_table(target, name, table.columns, table.key, dialect))
            target.comment(name, table)
            marks.add(table, "made")
    return True


def _constrain(
    target: DataTarget, marks: ChunkMarks, tables: Sequence[DataTable], order: OutletOrder
) -> tuple[DataTable, ...]:
    """Add constraints and indexes to new tables. Returns the tables with those that they have now.

    The database refuses some, for example if they name a column that has another name now. Foreign
    keys come last, because they need the other constraints. They are left out if names have
    changed, because they could mean the old tables.
    """
    kept: dict[str, list[str]] = {table.title: [] for table in tables}
    found = [
        (constraint.startswith("FOREIGN KEY"), table, constraint)
        for table in tables
        if marks.has(table, "made")
        for constraint in table.constraints
    ]
    for is_foreign, table, constraint in sorted(found, key=lambda each: each[0]):
        if is_foreign and order.names != NewNames():
            continue
        mark = hashlib.sha256(constraint.encode()).hexdigest()[:16]
        try:
            if not marks.has(table, mark):
                with target.transaction():
                    target.constrain(target.name_of(table.schema, table.name), constraint)
                    marks.add(table, mark)
        except Invalid:
            continue
        kept[table.title].append(constraint)
    return tuple(replace(table, constraints=tuple(kept[table.title])) for table in tables)


def _write_chunk(
    target: DataTarget, marks: ChunkMarks, table: DataTable, number: int, shelf: Shelf
) -> None:
    if marks.has(table, number):
        return
    rows = write_nested_as_text(read_chunk(shelf, table, table.chunks[number]))
    computed = set(target.computed(table.schema, table.name)).intersection(rows.column_names)
    with target.transaction():
        target.load(target.name_of(table.schema, table.name), rows.drop_columns(sorted(computed)))
        marks.add(table, number)
