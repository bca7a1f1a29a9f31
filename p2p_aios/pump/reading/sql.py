"""Reads tables from a database with SQL, in ranges of their keys.

What differs between databases is behind `SqlLink`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final, Protocol

from p2p_aios.errors import AiosError
from p2p_aios.pump.order import HiddenColumns
from p2p_aios.pump.ranges import Bound, TableKey, condition
from p2p_aios.pump.sql_quoting import quote_query
from p2p_aios.tables.dataset import DataColumn, DataTable, Definition, Omission
from p2p_aios.tables.names import quoted

if TYPE_CHECKING:
    import pyarrow as pa

AskSql = Callable[[str], list[tuple[Any, ...]]]
"""Runs SQL, and returns its rows."""
SAMPLE_ROWS: Final = 1000
BOUND_SAMPLES: Final = 2000
"""Rows of a sample for each part. So the parts differ by a few percent."""
PIECE_BYTES: Final = 64 << 20
"""A part that is larger in memory, as of a table without a key, comes in pieces of this size."""
LITERAL: Final = "aios_literal"
"""The column that `SqlSource.read_earlier` adds."""
BY_QUERY: Final = "read it with --query"


@dataclass(frozen=True, slots=True)
class Relation:
    """Something in a database that has rows."""

    schema: str
    name: str
    kind: str = "table"
    reason: str = ""
    """Why it is not read; empty if it is."""

    @property
    def title(self) -> str:
        return f"{self.schema}.{self.name}" if self.schema else self.name


@dataclass(frozen=True, slots=True)
class SqlTable:
    """A table or a query, and how it can be read in parts."""

    table: DataTable
    origin: str
    """What stands after FROM."""
    key: TableKey | None
    """None: the table can only be read as a whole."""
    is_key_lasting: bool = True
    """Whether a row keeps its key when the table changes. A place on disk does not last."""
    is_protected: bool = True
    """Whether the database can read a fixed state of this table."""
    pages: int = 0
    """Size on disk, if the key is the place of a row in PostgreSQL (`ctid`)."""
    rows_per_page: int = 1
    where: str = ""
    """Condition for the rows that are read at all."""
    left_out: tuple[Omission, ...] = ()
    """What of this table is not read."""
    since: str = ""
    """The column by which a dataset grows."""

    def conditions(self, low: Bound | None = None, high: Bound | None = None) -> list[str]:
        """Conditions for the rows of a range."""
        found = [self.where] if self.where else []
        return found if self.key is None else [*found, condition(self.key, low, high)]


def query_table(query: str, columns: Iterable[DataColumn]) -> SqlTable:
    """The result of a query as a table."""
    table = DataTable("", "query", "", tuple(columns), (), (), ())
    return SqlTable(table, quote_query(query), None, False)


@contextmanager
def naming(title: str, doing: str = "reading") -> Iterator[None]:
    """An error that is raised inside says which table it is about."""
    try:
        yield
    except AiosError as fault:
        message = f"while {doing} {quoted(title)}: {fault.message}"
        raise type(fault)(fault.code, message, *fault.traits, **fault.details) from None


class SqlLink(Protocol):
    """A connection to a database that reads one state of it."""

    dialect: str
    readers: int
    """Threads that may call `fetch` at the same time."""
    state: str
    """Names the state that is read. Equal states have the same rows."""
    sampling: str
    """What stands after a table's name to read only `{}` percent of it; empty if impossible."""

    chance: str
    """Expression for a random number from 0 to 1."""

    def list_relations(self) -> Sequence[Relation]:
        """All that users have, also what cannot be read."""

    def open_tables(self, relations: Sequence[Relation]) -> Sequence[SqlTable]:
        """Describe tables, and see to it that their state can be read until the link is closed.

        Raises Invalid(`database_refused`), Unavailable(`database_busy`).
        """

    def describe(self, query: str) -> SqlTable:
        """The result of a query as a table. Raises Invalid(`database_refused`)."""

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        """A small answer."""

    def fetch(self, sql: str, columns: Sequence[DataColumn]) -> Iterator["pa.Table"]:
        """The rows of a query that selects these columns, in their declared types.

        They come in one piece or more. Nothing else may be asked before the last one.
        """

    def quote(self, name: str) -> str:
        """A name as it stands in SQL."""

    def literal(self, column: str, origin: str) -> str:
        """Expression for a value of a column as an SQL literal, as text. origin: its type."""

    def expression(self, column: DataColumn) -> str:
        """What is selected for a column, so that `fetch` gets all of its value."""

    def guess_rows(self, table: SqlTable) -> int:
        """About how many rows there are."""

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class SqlSource:
    """A database as a `DataSource`."""

    link: SqlLink
    found: tuple[SqlTable, ...]
    sample_ppm: int = 1_000_000
    """Share of the rows that is read, in millionths."""
    left_out: tuple[Omission, ...] = ()
    definitions: tuple[Definition, ...] = ()
    hidden: HiddenColumns = field(default_factory=dict)
    """The columns that a `RedactedSource` must hide."""
    bounds: dict[int, dict[Bound | None, Bound | None]] = field(default_factory=dict)
    """For each table: the bound that follows another one."""

    @property
    def tables(self) -> tuple[DataTable, ...]:
        return tuple(each.table for each in self.found)

    @property
    def dialect(self) -> str:
        return self.link.dialect

    @property
    def state(self) -> str:
        return self.link.state

    @property
    def readers(self) -> int:
        return self.link.readers

    @property
    def is_protected(self) -> bool:
        return all(each.is_protected for each in self.found)

    def keeps_keys(self, number: int) -> bool:
        return self.found[number].is_key_lasting

    def guess_rows(self, number: int) -> int:
        with naming(self.found[number].table.title):
            return self.link.guess_rows(self.found[number])

    def count_rows(self, number: int) -> int | None:
        table = self.found[number]
        is_one_query = table.key is None and table.origin.startswith("(")
        if is_one_query or self.sample_ppm < 1_000_000 or not table.is_protected:
            return None
        counting = f"SELECT count(*) FROM {table.origin} WHERE {table.where or '1 = 1'}"
        with naming(table.table.title):
            return int(self.link.ask(counting)[0][0])

    def close(self) -> None:
        self.link.close()

    def next_bound(self, number: int, after: Bound | None, rows: int) -> Bound | None:
        """Key of the row about `rows` rows after a bound; None near the end of the table."""
        table = self.found[number]
        if table.key is None:
            return None
        if table.pages:
            return _next_page(table, after, rows)
        known = self.bounds.setdefault(number, {})
        if after not in known:
            with naming(table.table.title):
                bounds = self._divide(table, table.key, after, rows)
            # A bound that came before would lead in a circle.
            bounds = [bound for bound in bounds if bound != after and bound not in known]
            if not bounds or self._can_sample(table):
                bounds.append(None)
            known.update(pairwise([after, *dict.fromkeys(bounds)]))
        return known[after]

    def _can_sample(self, table: SqlTable) -> bool:
        return bool(self.link.sampling) and not table.origin.startswith("(")

    def _divide(
        self, table: SqlTable, key: TableKey, after: Bound | None, rows: int
    ) -> list[Bound | None]:
        """The next bound; or about all others, if the database can give a sample of a table."""
        origins = {self.link.quote(each.name): each.origin for each in table.table.columns}
        values = ", ".join(
            self.link.literal(column, origins.get(column, "")) for column in key.columns
        )
        rest = f"WHERE {' AND '.join(table.conditions(after))}"
        if not self._can_sample(table):
            order = f"ORDER BY {key.order} LIMIT 1 OFFSET {rows - 1}"
            found = self.link.ask(f"SELECT {values} FROM {table.origin} {rest} {order}")
        else:
            step = min(rows, BOUND_SAMPLES)
            sample = self.link.sampling.format(100 * step / rows)
            place = f"row_number() OVER (ORDER BY {key.order}) AS aios_place"
            found = self.link.ask(
                f"SELECT {values} FROM (SELECT {key.order}, {place} FROM {table.origin} {sample} "
                f"{rest}) AS q WHERE aios_place % {step} = 0 ORDER BY aios_place"
            )
        return [tuple(map(str, each)) for each in found]

    def read(self, number: int, low: Bound | None, high: Bound | None) -> Iterator["pa.Table"]:
        """The rows of one range."""
        table = self.found[number]
        conditions = table.conditions(low, high)
        if self.sample_ppm < 1_000_000:
            conditions.append(f"{self.link.chance} < {self.sample_ppm / 1_000_000}")
        return self._select(table, " AND ".join(conditions))

    def sample(self, number: int) -> "pa.Table":
        """Some rows, whichever the database gives first."""
        table = self.found[number]
        return next(self._select(table, table.where, f" LIMIT {SAMPLE_ROWS}"))

    def read_earlier(
        self, number: int, names: Sequence[str], literals: Sequence[str] | None
    ) -> Iterator["pa.Table"]:
        """As `GrowingSource.read_earlier`."""
        table = self.found[number]
        columns = {column.name: column for column in table.table.columns}
        since, wanted = self.link.quote(table.since), [columns[name] for name in names]
        literal = self.link.literal(since, columns[table.since].origin)
        selected = ", ".join([*map(self.link.expression, wanted), f"{literal} AS {LITERAL}"])
        earlier = f"{since} <= {table.table.grown_from}"
        if literals is not None:
            earlier += f" AND {since} IN ({', '.join(literals)})"
        sql = f"SELECT {selected} FROM {table.origin} WHERE ({earlier}) OR {since} IS NULL"
        with naming(table.table.title):
            yield from self.link.fetch(sql, [*wanted, DataColumn(LITERAL, "string", "", True, "")])

    def _select(self, table: SqlTable, where: str, end: str = "") -> Iterator["pa.Table"]:
        columns = table.table.columns
        selected = ", ".join(map(self.link.expression, columns))
        sql = f"SELECT {selected} FROM {table.origin} WHERE {where or '1 = 1'}{end}"
        with naming(table.table.title):
            yield from self.link.fetch(sql, columns)


def _next_page(table: SqlTable, after: Bound | None, rows: int) -> Bound | None:
    """As `next_bound`, for places on disk: '(page, 0)' comes before all rows of the page."""
    page = int(after[0].strip("'()").partition(",")[0]) if after else 0
    page += max(1, rows // table.rows_per_page)
    return (f"'({page},0)'",) if page < table.pages else None
