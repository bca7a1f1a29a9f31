"""Writes a dataset into a database: `aios pump out`.

It either completes, or leaves the target as it was: also if it is killed. So after an interruption
the same command writes all rows, once.

1. Names are checked, and it is decided for each table whether it is made, replaced or appended to.
2. The new tables are made.
3. The rows are loaded, parents before the tables that refer to them, and counted in the target.
4. Constraints, indexes and the rest of the schema are added. What the target cannot take is listed.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.chunk_reader import ChunkReader, damaged_chunk, open_chunk_reader
from p2p_aios.pump.chunk_store import ChunkStore, FolderStore
from p2p_aios.pump.source import FILES, choose_tables, require_libraries
from p2p_aios.pump.writing.constraints import kind_of, list_constraints, title_of
from p2p_aios.pump.writing.marks import ChunkMarks
from p2p_aios.pump.writing.renaming import NewNames, name_jobs
from p2p_aios.pump.writing.target import DataTarget, TableJob, TableStep
from p2p_aios.tables import s3
from p2p_aios.tables.dataset import CHUNKS, DataChunk, Dataset, DataTable, Omission, read_manifest
from p2p_aios.tables.formats import FILE_NUMBER
from p2p_aios.tables.names import listed

if TYPE_CHECKING:
    import pyarrow as pa

log = logging.getLogger(__name__)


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
    """Without constraints and indexes."""
    is_trusted: bool = False
    """Whether the schema may call any function of the target (`expressions`)."""
    text: Sequence[str] = ()
    """Columns that are written as text."""
    is_nan_null: bool = False
    """Whether NaN is written as NULL."""


STEPS: Final = {
    IfExists.APPEND: TableStep.APPEND,
    IfExists.REPLACE: TableStep.REPLACE,
    IfExists.SKIP: TableStep.SKIP,
}


def write_out(
    folder: Path,
    place: DataAddress,
    order: OutletOrder,
    report: Callable[[int, int], None],
    chunk_store: ChunkStore | None = None,
    *,
    is_own: bool = False,
) -> Dataset:
    """Write tables of a dataset into a database. Returns what is there now, and what is not.

    report: gets the rows that are written, and how many there are. chunk_store: where the chunks
    are, if not in the folder. is_own: whether the caller has made them, so they need no sandbox.

    Raises Invalid: `pump_not_installed`, `dataset_missing`, `chunk_missing`, `unknown_table`,
    `unknown_column`, `name_unfit`, `table_exists`, `table_in_use`, `value_unfit`,
    `rows_miscounted`, `database_refused`; Unavailable: `database_silent`, `database_busy`,
    `sandbox_ended`; Corrupt: `dataset_damaged`, `chunk_damaged`.
    """
    require_libraries()
    dataset = read_manifest(folder)
    with open_chunk_reader(chunk_store or FolderStore(folder / CHUNKS), is_own=is_own) as reader:
        return _write(dataset, reader, place, order, report)


def _write(
    dataset: Dataset,
    reader: ChunkReader,
    place: DataAddress,
    order: OutletOrder,
    report: Callable[[int, int], None],
) -> Dataset:
    chosen = choose_tables(dataset.tables, order.include, order.exclude)
    order.names.check(chosen)
    tables = tuple(map(order.names.apply, chosen))
    if place.dialect != "postgresql" and (bare := [t.title for t in tables if not t.columns]):
        raise Invalid(
            "database_refused",
            f"the table {bare[0]} has no columns, which only PostgreSQL allows: use --exclude",
        )
    if place.dialect in FILES:
        if order.text or order.is_nan_null:
            raise Invalid("pump_option_unfit", "--as-text and --nan-as-null are for databases")
        table, outdated = _write_file(reader, tables, place, order, report)
        return replace(dataset, tables=(table,), left_out=(*dataset.left_out, *outdated))
    if dataset.dialect == "parquet":
        chosen = tuple(_declare_times(reader, table) for table in chosen)
    with closing(open_target(place, dataset, order)) as target:
        with _unchanged(), target.atomic():
            marks = ChunkMarks(target, dataset)
            jobs = _plan(target, marks, name_jobs(target, chosen, order.names, order.text), order)
            tables = _fill(target, jobs, dataset.dialect, order, reader, report)
            marks.remove()
            constraints = target.finish(jobs)
        marks.drop_table()
    replaced = [job.table.title for job in jobs if job.step is TableStep.REPLACE]
    if replaced and order.if_exists is IfExists.REPLACE:
        log.warning(
            "replaced %s: the keys, defaults, checks and indexes that the target had went with the "
            "old tables, and the new ones have only what the dataset brings",
            listed(replaced),
        )
    tables = tuple(
        replace(table, constraints=constraints.get(job.name, ()))
        for job, table in zip(jobs, tables, strict=True)
    )
    if place.dialect != "postgresql":
        target.left_out += _only_for_postgres(dataset, jobs, order)
    return replace(dataset, tables=tables, left_out=(*dataset.left_out, *target.left_out))


def _declare_times(reader: ChunkReader, table: DataTable) -> DataTable:
    """Declare periods and categorical durations as text. Only a chunk tells them from integers."""
    from p2p_aios.tables.times import is_counted, with_periods

    if not table.chunks or all(column.kind != "int64" for column in table.columns):
        return table
    kinds = with_periods(read_chunk(reader, table, table.chunks[0])).schema.types
    columns = (
        replace(column, kind="string") if is_counted(kind) else column
        for column, kind in zip(table.columns, kinds, strict=True)
    )
    return replace(table, columns=tuple(columns))


@contextmanager
def _unchanged() -> Iterator[None]:
    """Refusals say that no harm is done. After a lost connection, nobody knows yet."""
    try:
        yield
    except Invalid as refusal:
        refusal.message += ". The target is as it was"
        raise


def _plan(
    target: DataTarget, marks: ChunkMarks, jobs: Sequence[TableJob], order: OutletOrder
) -> list[TableJob]:
    """The jobs with their steps. Raises Invalid(`table_exists`)."""
    planned, existing = [], []
    for job in jobs:
        if target.columns_of(job.table) is None:
            planned.append(job)
        elif begun := marks.go_on(job):
            planned.append(begun)
        elif order.if_exists is IfExists.REFUSE:
            existing.append(job.table.title)
        else:
            planned.append(replace(job, step=STEPS[order.if_exists]))
    if existing:
        raise Invalid(
            "table_exists", f"the target has {listed(existing)}: say with --if-exists what to do"
        )
    for job in planned:
        if job.step is TableStep.SKIP:
            target.left_out.append(Omission("table", job.table.title, "the target has it already"))
    return planned


def _fill(
    target: DataTarget,
    jobs: Sequence[TableJob],
    dialect: str,
    order: OutletOrder,
    reader: ChunkReader,
    report: Callable[[int, int], None],
) -> tuple[DataTable, ...]:
    """Make the tables and load their rows. Returns them, without rows that newer ones outdate."""
    from p2p_aios.pump.writing.loading import TableLoader

    expected, done = sum(job.table.rows for job in jobs), 0

    def advance(rows: int) -> None:
        nonlocal done
        done += rows
        report(done, expected)

    loader = TableLoader(
        target,
        dialect,
        lambda table, chunk: read_chunk(reader, table, chunk),
        order.is_nan_null,
    )
    places = target.create(jobs, dialect)
    tables = [job.table for job in jobs]
    for number in _parents_first(target, jobs):
        job = jobs[number]
        if job.step is TableStep.SKIP or order.is_empty:
            advance(job.table.rows)
        else:
            tables[number] = loader.load(job, places[number], advance)
    return tuple(tables)


def _parents_first(target: DataTarget, jobs: Sequence[TableJob]) -> list[int]:
    """Places of the jobs, each after those that its table refers to, as far as that is possible."""
    numbers = {target.table_key(job.name): n for n, job in enumerate(jobs) if not job.is_new}
    parents: dict[int, set[int]] = {number: set() for number in range(len(jobs))}
    for names in target.foreign_keys() if numbers else ():
        child, parent = (numbers.get(target.table_key(name)) for name in names)
        if child is not None and parent is not None:
            parents[child].add(parent)
    while True:
        try:
            return list(TopologicalSorter(parents).static_order())
        except CycleError as error:
            parent, child, *_ = error.args[1]
            parents[child].remove(parent)


def _only_for_postgres(
    dataset: Dataset, jobs: Sequence[TableJob], order: OutletOrder
) -> Iterator[Omission]:
    """All of the schema of new tables but columns, NOT NULL and the primary key."""
    reason = "only PostgreSQL gets it"
    tables = {(job.source.schema, job.source.name): job.source for job in jobs if job.is_new}
    for table in tables.values():
        if table.comment or any(column.comment for column in table.columns):
            yield Omission("comments", table.title, "only PostgreSQL gets them")
        for constraint in () if order.is_plain else list_constraints(dataset.definitions, table):
            yield Omission(kind_of(constraint), title_of(constraint), reason)
    for part in dataset.definitions if tables else ():
        is_wanted = not part.table or (part.schema, part.table) in tables
        if is_wanted and part.kind not in ("primary key", "constraint", "exclusion"):
            yield Omission(part.kind, part.title, reason)


def _write_file(
    reader: ChunkReader,
    tables: Sequence[DataTable],
    place: DataAddress,
    order: OutletOrder,
    report: Callable[[int, int], None],
) -> tuple[DataTable, tuple[Omission, ...]]:
    """Returns the table without the rows that newer ones outdate, and a note on those."""
    from p2p_aios.pump.reading.casting import arrow_schema
    from p2p_aios.pump.writing.files import write_table_file
    from p2p_aios.pump.writing.loading import NewestRows

    name, may_replace = place.path or place.text, order.if_exists is IfExists.REPLACE
    if len(tables) != 1:
        names = ", ".join(table.title for table in tables)
        raise Invalid(
            "unknown_table", f"a file holds one table: choose one with --include: {names}"
        )
    if s3.exists(name) and not may_replace:
        raise Invalid("table_exists", f"{name} exists already: use --if-exists replace")
    table = tables[0]
    newest = NewestRows(table, partial(read_chunk, reader))

    def parts() -> "Iterator[pa.Table]":
        done = 0
        for number, chunk in enumerate(() if order.is_empty else table.chunks):
            yield newest.read(number)
            done += chunk.rows
            report(done, table.rows)

    first = read_chunk(reader, table, table.chunks[0]).schema if table.chunks else None
    with s3.uploading(name, overwrite=may_replace) as path:
        write_table_file(
            path,
            place.dialect,
            first or arrow_schema(table.columns),
            parts(),
            escapes_formulas=order.escapes_formulas,
            numbers={column.name for column in table.columns if column.origin == FILE_NUMBER},
        )
    return newest.table, newest.left_out


def read_chunk(reader: ChunkReader, table: DataTable, chunk: DataChunk) -> "pa.Table":
    """The rows of a chunk, with the names that the table has now."""
    rows = reader.read(chunk.cid)
    if rows.num_columns != len(table.columns):
        raise damaged_chunk(chunk.cid)
    return rows.rename_columns([column.name for column in table.columns])


def open_target(
    place: DataAddress, dataset: Dataset | None = None, order: OutletOrder | None = None
) -> DataTarget:
    """Connect to a database that is written to. dataset, order: for the schema of new tables.

    Raises Invalid(`database_refused`), Unavailable(`database_silent`).
    """
    order = order or OutletOrder()
    # Imported here: each needs its own library.
    if place.dialect == "postgresql":
        from p2p_aios.pump.writing.postgres import PostgresTarget
        from p2p_aios.pump.writing.postgres_schema import SchemaOrder

        definitions = dataset.definitions if dataset else ()
        wishes = SchemaOrder(definitions, order.names.schemas, order.is_plain, order.is_trusted)
        return PostgresTarget(place, wishes)
    if place.dialect == "mysql":
        from p2p_aios.pump.writing.mysql import MysqlTarget

        return MysqlTarget(place)
    from p2p_aios.pump.writing.sqlite import SqliteTarget

    return SqliteTarget(place)
