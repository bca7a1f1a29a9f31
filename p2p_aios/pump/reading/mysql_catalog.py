"""What MySQL and MariaDB say about tables, their columns and their keys.

Names are compared here and not in SQL: `information_schema` takes `a` and `A` for the same table.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from pymysql.constants import FIELD_TYPE, FLAG

from p2p_aios.pump.ranges import TableKey
from p2p_aios.pump.reading.sql import BY_QUERY, AskSql, Relation, SqlTable
from p2p_aios.pump.sql_quoting import quote_mysql_name
from p2p_aios.tables.dataset import DataColumn, DataTable, Omission

SHAPES: Final = (
    *("geometry", "point", "linestring", "polygon", "multipoint", "multilinestring"),
    *("multipolygon", "geometrycollection", "geomcollection"),
)
KINDS: Final = {
    **dict.fromkeys(("tinyint", "smallint", "mediumint", "int", "bigint", "year"), "int64"),
    "float": "double",
    "double": "double",
    "date": "date32",
    "datetime": "timestamp[us]",
    "timestamp": "timestamp[us, tz=UTC]",
    **dict.fromkeys(("bit", "binary", "varbinary", "vector", *SHAPES), "large_binary"),
    **dict.fromkeys(("tinyblob", "blob", "mediumblob", "longblob"), "large_binary"),
}
"""Types by the first word of their name. All others are read as text."""
VERSIONED: Final = "versioned table"
RELATIONS: Final = {"BASE TABLE": ("table", ""), "SYSTEM VERSIONED": (VERSIONED, "")}
"""The kinds of relation that are read."""
RESULTS: Final = {
    **dict.fromkeys((FIELD_TYPE.TINY, FIELD_TYPE.SHORT, FIELD_TYPE.INT24), "int"),
    FIELD_TYPE.LONG: "int",
    FIELD_TYPE.LONGLONG: "bigint",
    FIELD_TYPE.YEAR: "year",
    FIELD_TYPE.FLOAT: "float",
    FIELD_TYPE.DOUBLE: "double",
    FIELD_TYPE.DATE: "date",
    FIELD_TYPE.TIME: "time(6)",
    FIELD_TYPE.DATETIME: "datetime(6)",
    FIELD_TYPE.TIMESTAMP: "timestamp(6)",
    FIELD_TYPE.GEOMETRY: "geometry",
    FIELD_TYPE.JSON: "json",
}
"""Types for the columns of a result."""
_BINARY: Final = 63
"""The number of the character set of bytes."""
_DECIMAL: Final = re.compile(r"decimal\((\d+),(\d+)\)")
_DIGITS_MAX: Final = 38
_TABLES: Final = """
SELECT table_name, table_type, table_comment, engine = 'InnoDB', coalesce(table_rows, 0)
FROM information_schema.tables WHERE table_schema = database() ORDER BY table_name"""
_COLUMNS: Final = """
SELECT table_name, column_name, concat(column_type,
    if(collation_name REGEXP '_(bin|cs)$', ' COLLATE utf8mb4_bin', '')),
  is_nullable = 'YES', column_comment
FROM information_schema.columns WHERE table_schema = database() ORDER BY ordinal_position"""
_KEYS: Final = """
SELECT table_name, index_name, column_name, nullable <> 'YES' AND sub_part IS NULL
FROM information_schema.statistics WHERE table_schema = database() AND non_unique = 0
ORDER BY index_name <> 'PRIMARY', index_name, seq_in_index"""


def list_relations(ask: AskSql) -> list[Relation]:
    return [
        Relation("", name, *RELATIONS.get(kind, (kind.lower(), BY_QUERY)))
        for name, kind, *_ in ask(_TABLES)
    ]


def describe_tables(
    ask: AskSql, left_out: Mapping[str, tuple[Omission, ...]]
) -> tuple[list[SqlTable], dict[str, int]]:
    """The tables that `left_out` names, and about how many rows each has."""
    facts = {name: rest for name, _, *rest in ask(_TABLES)}
    columns: dict[str, list[DataColumn]] = {}
    for name, column, origin, is_nullable, comment in ask(_COLUMNS):
        columns.setdefault(name, []).append(
            make_column(column, origin, is_nullable == "1", comment)
        )
    indexes: dict[str, dict[str, list[str | None]]] = {}
    for name, index, column, is_whole in ask(_KEYS):
        members = indexes.setdefault(name, {}).setdefault(index, [])
        members.append(column if is_whole == "1" else None)
    tables = []
    for name, omissions in left_out.items():
        comment, is_protected, _ = facts[name]
        keys = _usable(indexes.get(name, {}), columns[name])
        table = DataTable("", name, comment, tuple(columns[name]), keys.get("PRIMARY", ()), (), ())
        unique = tuple(map(quote_mysql_name, next(iter(keys.values()), ())))
        key = TableKey(unique, has_tuples=False) if unique else None
        origin = quote_mysql_name(name)
        tables.append(
            SqlTable(table, origin, key, bool(unique), is_protected == "1", left_out=omissions)
        )
    return tables, {name: int(facts[name][-1]) for name in left_out}


def _usable(
    indexes: Mapping[str, list[str | None]], columns: list[DataColumn]
) -> dict[str, tuple[str, ...]]:
    """The unique indexes whose columns can all be read, are whole, and are never NULL."""
    names = {column.name for column in columns}
    return {
        index: tuple(map(str, members))
        for index, members in indexes.items()
        if names.issuperset(members)
    }


def type_of(field: Any) -> str:
    """A type that holds all values of a column of a result, from what PyMySQL knows of it."""
    is_unsigned = bool(field.flags & FLAG.UNSIGNED)
    if field.type_code in (FIELD_TYPE.DECIMAL, FIELD_TYPE.NEWDECIMAL):
        # The length counts the sign and the point.
        digits = field.length - (not is_unsigned) - bool(field.scale)
        return f"decimal({max(digits, field.scale, 1)},{field.scale})"
    if field.type_code == FIELD_TYPE.BIT:
        return f"bit({field.length})"
    if field.type_code not in RESULTS:
        return "longblob" if field.charsetnr == _BINARY else "longtext"
    origin = RESULTS[field.type_code]
    return f"{origin} unsigned" if is_unsigned and origin.endswith("int") else origin


def type_word(origin: str) -> str:
    return re.split(r"[ (]", origin, maxsplit=1)[0]


def is_binary(origin: str) -> bool:
    return KINDS.get(type_word(origin)) == "large_binary"


def make_column(name: str, origin: str, is_nullable: bool, comment: str) -> DataColumn:
    kind = KINDS.get(type_word(origin), "string")
    if kind == "int64" and "unsigned" in origin:
        kind = "uint64"
    if (decimal := _DECIMAL.match(origin)) and int(decimal[1]) <= _DIGITS_MAX:
        kind = f"decimal128({decimal[1]}, {decimal[2]})"
    return DataColumn(name, kind, origin, is_nullable, comment)
