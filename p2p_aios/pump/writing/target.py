"""What databases need to do so that a dataset can be written into them."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, Final, Protocol

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.reading.sql import naming
from p2p_aios.tables.dataset import DataColumn, DataTable, Omission
from p2p_aios.tables.names import SHOWN_NAMES_MAX

if TYPE_CHECKING:
    import pyarrow as pa

LOCK_S_MAX: Final = 30
"""The pump waits so long for a table that others use. Meanwhile, still others may wait for it."""
BASIC: Final = (
    *("int8", "int16", "int32", "int64", "uint64", "float", "double", "bool", "string"),
    *("date32", "time64[us]", "large_binary"),
)
SIMILAR: Final = {
    "uint8": "int16",
    "uint16": "int32",
    "uint32": "int64",
    "halffloat": "float",
    "date": "date32",
    "time": "time64[us]",
    "binary": "large_binary",
    "fixed_size_binary": "large_binary",
}
"""Other types by how their names begin."""
_DECIMAL: Final = re.compile(r"decimal(?:32|64|128|256)(\(\d{1,2}, ?\d{1,2}\))")
_DICTIONARY: Final = re.compile(r"dictionary<values=(.*), indices=\w+, ordered=\d>")


class TableStep(Enum):
    """What happens to a table of the target."""

    CREATE = auto()
    REPLACE = auto()
    APPEND = auto()
    SKIP = auto()


@dataclass(frozen=True, slots=True)
class TableJob:
    """A table of a dataset on its way into the target."""

    source: DataTable
    """As the dataset describes it."""
    table: DataTable
    """With the names that the target gets."""
    name: str
    """As it stands in SQL."""
    step: TableStep = TableStep.CREATE
    written: frozenset[int] = frozenset()
    """Chunks that the target has already (`marks`)."""

    @property
    def is_new(self) -> bool:
        return self.step in (TableStep.CREATE, TableStep.REPLACE)


@dataclass(frozen=True, slots=True)
class TargetColumn:
    """A column as the target has it."""

    name: str
    declared: str
    """Its type. For a domain, the type that it stands for."""
    is_computed: bool
    """Whether the database computes its values, and takes them from nobody."""


class DataTarget(Protocol):
    """A connection that writes to a database. Its methods raise as `outlet.open_target`."""

    dialect: str
    left_out: list[Omission]
    """What it could not take."""

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        """Run one statement, and return its rows if it has any."""

    def name_of(self, table: DataTable) -> str:
        """Name of a table as it stands in SQL."""

    def table_key(self, name: str) -> str:
        """Equal for results of `name_of` that mean the same table."""

    def column_key(self, name: str) -> str:
        """Equal for names that mean the same column."""

    def columns_of(self, table: DataTable) -> Sequence[TargetColumn] | None:
        """None if there is no such table."""

    def count_rows(self, name: str) -> int | None:
        """None if the user may not read the table."""

    def foreign_keys(self) -> Sequence[tuple[str, str]]:
        """Each table that refers to one, and that one, as `name_of` writes them."""

    def atomic(self) -> AbstractContextManager[None]:
        """All that is done inside counts, or, after an error or a kill, nothing of it."""

    def create(self, jobs: Sequence[TableJob], dialect: str) -> Sequence[TableJob]:
        """Make the new tables. Returns the jobs, with the tables that their rows go into.

        dialect: of the source. Raises also Invalid(`table_in_use`).
        """

    def load(self, name: str, parts: Iterable["pa.Table"]) -> None:
        """Append rows of `values.plain_values`, with the names of the table's columns."""

    def encode(self, values: "pa.ChunkedArray") -> "pa.ChunkedArray":
        """Plain values as `load` needs them. Raises ValueUnfit."""

    def finish(self, jobs: Sequence[TableJob]) -> Mapping[str, tuple[str, ...]]:
        """The last step inside `atomic`. Returns the constraints of new tables, by their `name`."""

    def close(self) -> None: ...


def basic_kind(kind: str) -> str:
    """The closest of the types that every database has, in Arrow's notation, or `decimal(P, S)`.

    Lists and other nested values become text (`values.plain_values`).
    """
    if dictionary := _DICTIONARY.fullmatch(kind):
        kind = dictionary[1]
    if kind in BASIC:
        return kind
    if decimal := _DECIMAL.fullmatch(kind):
        return f"decimal{decimal[1]}"
    if kind.startswith("timestamp"):
        return "timestamp[us, tz=UTC]" if "tz=" in kind else "timestamp[us]"
    for beginning, basic in SIMILAR.items():
        if kind.startswith(beginning):
            return basic
    return "string"


def define_table(
    quote: Callable[[str], str],
    name: str,
    table: DataTable,
    types: Sequence[str],
    *,
    is_key_lax: bool = False,
) -> str:
    """`CREATE TABLE` for a table of a dataset. types: of its columns.

    is_key_lax: whether the primary key may hold NULL, as only SQLite allows.
    """
    lines = [
        f"{quote(column.name)} {declared}"
        f"{'' if column.is_nullable or (is_key_lax and column.name in table.key) else ' NOT NULL'}"
        for column, declared in zip(table.columns, types, strict=True)
    ]
    if table.key:
        lines.append(f"PRIMARY KEY ({', '.join(map(quote, table.key))})")
    return f"CREATE TABLE {name} ({', '.join(lines)})"


def other_type(table: DataTable, column: DataColumn, declared: str) -> Omission:
    """For a column that does not get the type that it had in a database of the same kind."""
    return Omission("type", f"{table.title}.{column.name}", f"the column is {declared} here")


def dropped_along(kind: str, name: str) -> Omission:
    """For a trigger or the like that the target had."""
    return Omission(kind, name, "it went with the table that was replaced")


def refuse_dependents(target: DataTarget, jobs: Sequence[TableJob]) -> None:
    """Raises Invalid(`table_in_use`) if a table that stays refers to one that is replaced."""
    replaced = {target.table_key(job.name): job for job in jobs if job.step is TableStep.REPLACE}
    dependents = {
        f"a foreign key of {child} refers to {parent}"
        for child, parent in (target.foreign_keys() if replaced else ())
        if target.table_key(parent) in replaced and target.table_key(child) not in replaced
    }
    if dependents:
        raise in_use(sorted(dependents))


def in_use(dependents: Sequence[str]) -> Invalid:
    """The error for tables that cannot be replaced. dependents: a clause for each."""
    more = "; …" if len(dependents) > SHOWN_NAMES_MAX else ""
    return Invalid(
        "table_in_use",
        f"others depend on what would be replaced: {'; '.join(dependents[:SHOWN_NAMES_MAX])}"
        f"{more}. Remove these from the target first, or write new tables with --rename-table",
    )


def while_writing(table: DataTable) -> AbstractContextManager[None]:
    """An error that is raised inside says which table it is about."""
    return naming(table.title, "writing")


def table_busy() -> Unavailable:
    return Unavailable("database_busy", "others use the table: run the command again later")


@contextmanager
def between(target: DataTarget, begin: str) -> Iterator[None]:
    """A transaction as two statements."""
    target.ask(begin)
    try:
        yield
    except BaseException:
        with suppress(AiosError):  # The first error says more. A lost connection rolls back, too.
            target.ask("ROLLBACK")
        raise
    target.ask("COMMIT")
