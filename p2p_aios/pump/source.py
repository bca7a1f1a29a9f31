"""What the pump reads: the tables of a database, or a file."""

import importlib.util
from collections.abc import Iterator, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final, Protocol

from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.growth import limit_growth
from p2p_aios.pump.hiding import follow_links
from p2p_aios.pump.order import HiddenColumns, PumpOrder
from p2p_aios.pump.ranges import Bound, TableKey
from p2p_aios.pump.reading.column_links import ColumnLinks, read_links
from p2p_aios.tables.dataset import DataTable, Definition, Omission
from p2p_aios.tables.formats import READSTAT_FORMATS
from p2p_aios.tables.names import quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS

if TYPE_CHECKING:
    import pyarrow as pa

    from p2p_aios.pump.reading.sql import Relation, SqlLink, SqlTable

LIBRARIES: Final = ("psycopg", "pymysql", "adbc_driver_postgresql", "adbc_driver_sqlite")
"""What the extra `pump` installs."""
FILES: Final = ("csv", "jsonl", "parquet", "excel", "npz", *READSTAT_FORMATS)
"""Dialects of files with one table."""


class DataSource(Protocol):
    """Tables that can be read in ranges. Each is known by its place in `tables`."""

    @property
    def tables(self) -> Sequence[DataTable]: ...

    @property
    def left_out(self) -> tuple[Omission, ...]:
        """What the source has beside these tables, and cannot give."""

    @property
    def definitions(self) -> tuple[Definition, ...]:
        """Of its schema, as it is now."""

    @property
    def dialect(self) -> str: ...

    @property
    def state(self) -> str:
        """Names the state that is read. Equal states have the same rows."""

    @property
    def readers(self) -> int:
        """Threads that are worth having."""

    @property
    def is_protected(self) -> bool:
        """Whether all that was read so far is from one fixed state. A file can change meanwhile."""

    def keeps_keys(self, number: int) -> bool:
        """Whether the ranges of a table stay right when its rows change."""

    def next_bound(self, number: int, after: Bound | None, rows: int) -> Bound | None:
        """End of the range that begins after `after` and has about `rows` rows; None: the rest."""

    def read(self, number: int, low: Bound | None, high: Bound | None) -> Iterator["pa.Table"]:
        """The rows of one range."""

    def sample(self, number: int) -> "pa.Table":
        """Some rows."""

    def guess_rows(self, number: int) -> int:
        """About how many rows there are."""

    def count_rows(self, number: int) -> int | None:
        """How many rows all ranges together must give; None if that cannot be known."""

    def close(self) -> None: ...


def require_libraries() -> None:
    """Raises Invalid(`pump_not_installed`)."""
    if missing := [name for name in LIBRARIES if importlib.util.find_spec(name) is None]:
        raise Invalid(
            "pump_not_installed",
            f'the data pump needs {missing[0]}: install AIOS with the extra `pump`, as ".[pump]"',
        )


def open_source(
    place: DataAddress, order: PumpOrder, readers: int, known: Sequence[DataTable] = ()
) -> DataSource:
    """Connect to a database, or open a file.

    known: for a dataset that grows, its tables (`growth.limit_growth`).

    Raises Invalid: `pump_not_installed`, `database_refused`, `unknown_table`, `unknown_column`,
    `hidden_value_shown`; Unavailable: `database_silent`, `database_busy`; and as `open_parts`.
    """
    if place.dialect in FILES:
        return _open_file(place, order, readers, known)
    if order.reading != DEFAULT_OPTIONS:
        raise Invalid("pump_option_unfit", "options such as --separator are not for a database")
    require_libraries()
    from p2p_aios.pump.reading.schema import read_schema
    from p2p_aios.pump.reading.sql import SqlSource, naming

    link = _open_link(place, readers)
    try:
        tables, skipped = _open_tables(link, order, known)
        check_columns([table.table for table in tables], order.text)
        adapted = [_adapt(link, table, order) for table in tables]
        if order.since:
            for number, table in enumerate(adapted):
                with naming(table.table.title):
                    adapted[number] = limit_growth(link, table, order, known)
        left_out = (*skipped, *(gap for table in adapted for gap in table.left_out))
        described = [table.table for table in tables]
        hidden = _find_hidden(link, described, order) if order.hidden else {}
        definitions, left_out = read_schema(link, described, order, left_out, hidden)
        return SqlSource(link, tuple(adapted), order.sample_ppm, left_out, definitions, hidden)
    except BaseException:
        link.close()
        raise


def _find_hidden(link: "SqlLink", tables: Sequence[DataTable], order: PumpOrder) -> HiddenColumns:
    """The result of a query has no schema, so only its named columns are hidden."""
    titles = {name for table in tables for name in (table.name, table.title)}
    check_columns(tables, [*order.hidden, *(name for name in order.kept if name not in titles)])
    links = ColumnLinks() if order.query else read_links(link)
    return follow_links(tables, order, links, link.dialect)


def _open_tables(
    link: "SqlLink", order: PumpOrder, known: Sequence[DataTable]
) -> tuple[Sequence["SqlTable"], list[Omission]]:
    """The tables that the order asks for, and what it asks for that is not read."""
    if order.query:
        result = link.describe(order.query)
        return [result] if choose_tables([result.table], order.include, order.exclude) else [], []
    chosen = choose_tables(link.list_relations(), order.include, order.exclude)
    if known:
        # An earlier release did not see all kinds of tables. What it has begun must go on.
        titles, reason = {table.title for table in known}, "the dataset began without it"
        chosen = tuple(
            relation
            if relation.reason or relation.kind == "table" or relation.title in titles
            else replace(relation, reason=reason)
            for relation in chosen
        )
    skipped = [Omission(gap.kind, gap.title, gap.reason) for gap in chosen if gap.reason]
    if order.include and skipped and len(skipped) == len(chosen):
        first = skipped[0]
        raise Invalid(
            "unknown_table", f"the {first.kind} {quoted(first.name)} is not read: {first.reason}"
        )
    return link.open_tables([relation for relation in chosen if not relation.reason]), skipped


def _open_file(
    place: DataAddress, order: PumpOrder, readers: int, known: Sequence[DataTable]
) -> DataSource:
    path = place.path
    if path is not None and not path.is_file():
        raise Invalid("data_file_missing", f"there is no file {path}")
    is_sampled = order.sample_ppm < 1_000_000
    if order.query or order.key or order.since or is_sampled:
        raise Invalid(
            "pump_option_unfit", "--query, --split-by, --since and --sample need a database"
        )
    from p2p_aios.pump.reading.files import FileSource, S3Source

    options = replace(order.reading, text=order.text)
    if path is None:
        return S3Source(place.text, options, readers, known)
    return FileSource(path, options, readers, known)


def _open_link(place: DataAddress, readers: int) -> "SqlLink":
    # Imported here: each needs its own library.
    if place.dialect == "postgresql":
        from p2p_aios.pump.reading.postgres import PostgresLink

        return PostgresLink(place, readers)
    if place.dialect == "mysql":
        from p2p_aios.pump.reading.mysql import MysqlLink

        return MysqlLink(place, readers)
    from p2p_aios.pump.reading.sqlite import SqliteLink

    return SqliteLink(place, readers)


def choose_tables[Named: (DataTable, "Relation")](
    found: Sequence[Named], include: Sequence[str], exclude: Sequence[str]
) -> tuple[Named, ...]:
    """The tables whose names fit. Raises Invalid(`unknown_table`) for a pattern that fits none."""

    def fits(table: Named, patterns: Sequence[str]) -> bool:
        return any(
            name == pattern or fnmatchcase(name, pattern)
            for name in (table.name, table.title)
            for pattern in patterns
        )

    for pattern in (*include, *exclude):
        if not any(fits(table, [pattern]) for table in found):
            known = ", ".join(table.title for table in found[:10]) or "none"
            raise Invalid("unknown_table", f"no table is called {pattern!r}; tables: {known}")
    return tuple(
        table
        for table in found
        if (not include or fits(table, include)) and not fits(table, exclude)
    )


def check_columns(tables: Sequence[DataTable], names: Sequence[str]) -> None:
    """Raises Invalid(`unknown_column`) for a name that fits no column of any table."""
    known = {
        name
        for table in tables
        for column in table.columns
        for name in table.spellings(column.name)
    }
    if unknown := [name for name in names if name not in known]:
        raise Invalid("unknown_column", f"no table has a column {unknown[0]!r}")


def _adapt(link: "SqlLink", found: "SqlTable", order: PumpOrder) -> "SqlTable":
    """The table with the key and the types that the order names."""
    names = {column.name: column for column in found.table.columns}
    if order.key:
        if unknown := [name for name in order.key if name not in names]:
            raise _unknown_column(found.table, unknown[0])
        quoted = tuple(map(link.quote, order.key))
        nullable = frozenset(link.quote(name) for name in order.key if names[name].is_nullable)
        is_null_last = link.dialect == "postgresql"
        key = TableKey(quoted, nullable, is_null_last, link.dialect != "mysql")
        found = replace(found, key=key, is_key_lasting=True, pages=0)
    columns = tuple(
        column
        if set(order.text).isdisjoint(found.table.spellings(column.name))
        else replace(column, kind="string")
        for column in found.table.columns
    )
    return replace(found, table=replace(found.table, columns=columns))


def _unknown_column(table: DataTable, name: str) -> Invalid:
    known = ", ".join(column.name for column in table.columns[:20])
    return Invalid("unknown_column", f"{table.title} has no column {name!r}; columns: {known}")
