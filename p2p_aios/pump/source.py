"""What the pump reads: the tables of a database, or a file."""

import importlib.util
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Annotated, Final, Protocol

from p2p_aios.codec.limits import Range
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.pump.dataset import DataTable, DataText, DataTexts, Omission
from p2p_aios.pump.growth import limit_growth
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.ranges import Bound, TableKey
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions

if TYPE_CHECKING:
    import pyarrow as pa

    from p2p_aios.pump.reading.sql import SqlLink, SqlTable

LIBRARIES: Final = ("psycopg", "pymysql", "adbc_driver_postgresql", "adbc_driver_sqlite")
"""What the extra `pump` installs."""
FILES: Final = ("csv", "jsonl", "parquet", "excel", "npz")
"""Dialects of files with one table."""


@dataclass(frozen=True, slots=True)
class PumpOrder:
    """What to read. It is kept for `aios pump resume`."""

    source: DataText
    """Address without a password."""
    query: DataText = ""
    """Read the result of this query instead of tables."""
    include: DataTexts = ()
    """Patterns of table names, such as `public.*`. Empty: all tables."""
    exclude: DataTexts = ()
    key: DataTexts = ()
    """Columns that divide the table into parts, instead of its own key."""
    text: DataTexts = ()
    """Columns that are read as text."""
    part_rows: Annotated[int, Range(0, 1 << 30)] = 0
    """Rows of a part. 0: as many as fit well into memory."""
    drop: DataTexts = ()
    """Columns that are left out."""
    hashed: DataTexts = ()
    """Columns of which only hashes are kept."""
    masked: DataTexts = ()
    """Columns whose letters and digits are hidden."""
    hash_mark: DataText = ""
    """Tells whether a later run has the same key for hashes."""
    sample_ppm: Annotated[int, Range(1, 1_000_000)] = 1_000_000
    """Share of the rows that is read, drawn at random, in millionths."""
    since: DataText = ""
    """Column that tells which rows are new. The dataset can then grow."""
    is_remote: bool = False
    """Whether the chunks are on the storage network."""
    kept_minutes: Annotated[int, Range(0, 1 << 32)] = 0
    """For how long storage providers are paid to keep the chunks. 0: only one node has them."""
    content: DataText = "all"
    """`all`, `data` without comments and constraints, or `metadata` without rows."""
    reading: Annotated[TableOptions, Since(2)] = DEFAULT_OPTIONS
    """How a file is read."""


class DataSource(Protocol):
    """Tables that can be read in ranges. Each is known by its place in `tables`."""

    @property
    def tables(self) -> Sequence[DataTable]: ...

    @property
    def left_out(self) -> tuple[Omission, ...]:
        """What the source has beside these tables, and cannot give."""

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

    def close(self) -> None: ...


def require_libraries() -> None:
    """Raises Invalid(`pump_not_installed`)."""
    if missing := [name for name in LIBRARIES if importlib.util.find_spec(name) is None]:
        raise Invalid(
            "pump_not_installed",
            f"the data pump needs {missing[0]}: install AIOS with the extra `pump`",
        )


def open_source(
    place: DataPlace, order: PumpOrder, readers: int, known: Sequence[DataTable] = ()
) -> DataSource:
    """Connect to a database, or open a file.

    known: for a dataset that grows, its tables (`growth.limit_growth`).

    Raises Invalid: `pump_not_installed`, `database_refused`, `unknown_table`, `unknown_column`;
    Unavailable(`database_silent`); and as `tables.parts.open_parts`.
    """
    if place.dialect in FILES:
        return _open_file(place, order, readers)
    if order.reading != DEFAULT_OPTIONS:
        raise Invalid("pump_option_unfit", "options such as --separator are not for a database")
    require_libraries()
    from p2p_aios.pump.reading.sql import SqlSource

    link = _open_link(place, readers)
    try:
        found = [link.describe(order.query)] if order.query else link.list_tables()
        chosen = choose_tables([each.table for each in found], order.include, order.exclude)
        adapted = [_adapt(link, each, order) for each in found if each.table in chosen]
        if order.since:
            adapted = [limit_growth(link, each, order.since, known) for each in adapted]
        return SqlSource(link, tuple(adapted), order.sample_ppm)
    except BaseException:
        link.close()
        raise


def _open_file(place: DataPlace, order: PumpOrder, readers: int) -> DataSource:
    path = place.path
    if path is None or not path.is_file():
        raise Invalid("data_file_missing", f"there is no file {path}")
    is_sampled = order.sample_ppm < 1_000_000
    if order.query or order.key or order.since or is_sampled:
        raise Invalid(
            "pump_option_unfit", "--query, --split-by, --since and --sample need a database"
        )
    from p2p_aios.pump.reading.files import FileSource

    return FileSource(path, replace(order.reading, text=order.text), readers)


def _open_link(place: DataPlace, readers: int) -> "SqlLink":
    # Imported here: each needs its own library.
    if place.dialect == "postgresql":
        from p2p_aios.pump.reading.postgres import PostgresLink

        return PostgresLink(place, readers)
    if place.dialect == "mysql":
        from p2p_aios.pump.reading.mysql import MysqlLink

        return MysqlLink(place, readers)
    from p2p_aios.pump.reading.sqlite import SqliteLink

    return SqliteLink(place, readers)


def choose_tables(
    found: Sequence[DataTable], include: Sequence[str], exclude: Sequence[str]
) -> tuple[DataTable, ...]:
    """The tables whose names fit. Raises Invalid(`unknown_table`) for a pattern that fits none."""

    def fits(table: DataTable, patterns: Sequence[str]) -> bool:
        return any(
            fnmatchcase(name, pattern) for name in (table.name, table.title) for pattern in patterns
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
        replace(column, kind="string") if column.name in order.text else column
        for column in found.table.columns
    )
    return replace(found, table=replace(found.table, columns=columns))


def _unknown_column(table: DataTable, name: str) -> Invalid:
    known = ", ".join(column.name for column in table.columns[:20])
    return Invalid("unknown_column", f"{table.title} has no column {name!r}; columns: {known}")
