"""What databases need to do so that a dataset can be written into them."""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, Protocol

from p2p_aios.pump.dataset import DataColumn, DataTable

if TYPE_CHECKING:
    import pyarrow as pa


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
_DECIMAL: Final = re.compile(r"decimal128\(\d+, ?-?\d+\)")
_ORIGIN: Final = re.compile(
    r"""(?:[\w .]|"[^"]*"|\[\]|\((?:[\w ,.]|-(?=\d)|'[^'\\]*')*\))+""", re.ASCII
)
"""A type as databases write it. A dataset may come from somebody who would like to run SQL here."""


class DataTarget(Protocol):
    """A connection that writes to a database."""

    table_options: str
    """What stands after `CREATE TABLE (…)`."""

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        """Run SQL, and return its rows if it has any. Raises as `open_target`."""

    def transaction(self) -> AbstractContextManager[None]:
        """All that is done inside counts, or, after an error or a crash, nothing of it."""

    def load(self, table: str, rows: "pa.Table") -> None:
        """Append rows. The columns of the table have the same names."""

    def quote(self, name: str) -> str:
        """A name as it stands in SQL."""

    def name_of(self, schema: str, table: str) -> str:
        """Name of a table as it stands in SQL. Creates the schema if the database has any."""

    def has_table(self, schema: str, name: str) -> bool: ...

    def computed(self, schema: str, name: str) -> Sequence[str]:
        """Columns of a table whose values the database computes itself, and takes from nobody."""

    def comment(self, name: str, table: DataTable) -> None:
        """Give a new table and its columns their comments, if the database has any."""

    def constrain(self, name: str, constraint: str) -> None:
        """Add a constraint or index of `DataTable`. Raises Invalid(`database_refused`)."""

    def type_of(self, column: DataColumn, dialect: str, is_key: bool) -> str:
        """Type for a column of a dataset that comes from `dialect`."""

    def close(self) -> None: ...


def basic_kind(kind: str) -> str:
    """The closest of the types that every database has, in Arrow's notation.

    Lists and other nested values become text (`write_nested_as_text`).
    """
    if kind in BASIC or _DECIMAL.fullmatch(kind):
        return kind
    if kind.startswith("timestamp"):
        return "timestamp[us, tz=UTC]" if "tz=" in kind else "timestamp[us]"
    for beginning, basic in SIMILAR.items():
        if kind.startswith(beginning):
            return basic
    return "string"


def write_nested_as_text(rows: "pa.Table") -> "pa.Table":
    """Lists, maps and structures as JSON."""
    import pyarrow as pa

    for place, field in enumerate(rows.schema):
        if pa.types.is_nested(field.type):
            values = rows.column(place).to_pylist()
            texts = [None if value is None else json.dumps(value, default=str) for value in values]
            rows = rows.set_column(place, field.name, pa.array(texts, pa.string()))
    return rows


def define_table(
    target: DataTarget, table: str, columns: Sequence[DataColumn], key: Sequence[str], dialect: str
) -> str:
    """`CREATE TABLE` for a table of a dataset."""
    lines = [
        f"{target.quote(column.name)} "
        f"{target.type_of(_checked(column), dialect, column.name in key)}"
        f"{'' if column.is_nullable or column.name in key else ' NOT NULL'}"
        for column in columns
    ]
    if key:
        lines.append(f"PRIMARY KEY ({', '.join(map(target.quote, key))})")
    body = ",\n  ".join(lines)
    return f"CREATE TABLE {table} (\n  {body}\n){target.table_options}"


def _checked(column: DataColumn) -> DataColumn:
    """Without its original type if this is no type."""
    return column if _ORIGIN.fullmatch(column.origin) else replace(column, origin="")


@contextmanager
def between(target: DataTarget, begin: str) -> Iterator[None]:
    """A transaction as two statements."""
    target.ask(begin)
    try:
        yield
    except BaseException:
        target.ask("ROLLBACK")
        raise
    target.ask("COMMIT")
