"""How a file has written the numbers or dates of a column, which their type no longer shows.

The reader puts this into the metadata of the column, so it stays when rows or columns are selected.
A column of text gets the decimal mark of its file. For a training, it may also be marked as kept:
its cells are codes, of which each spelling means something else.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import StrEnum
from typing import Final

import pyarrow as pa

from p2p_aios.tables.names import column_key

_KEY: Final = b"aios.habit"
_KEPT: Final = b"aios.kept"


class Habit(StrEnum):
    PLAIN = ""
    POINT = "."
    COMMA = ","
    DAY_FIRST = "day first"
    MONTH_FIRST = "month first"
    CLEAR_DATE = "clear date"
    """Not ISO 8601, but with only one reading, as 05 Jan 2021."""


_HABITS: Final = {habit.encode(): habit for habit in Habit}


def habit_of(field: pa.Field) -> Habit:
    return _HABITS.get((field.metadata or {}).get(_KEY, b""), Habit.PLAIN)


def is_kept(field: pa.Field) -> bool:
    return _KEPT in (field.metadata or {})


def find_kept(tables: Sequence[pa.Table]) -> frozenset[str]:
    """The `column_key`s of the columns that one of these tables marks as kept."""
    return frozenset(column_key(own.name) for part in tables for own in part.schema if is_kept(own))


def with_habits(
    table: pa.Table, habits: Mapping[str, Habit], kept: Collection[str] = ()
) -> pa.Table:
    """Mark columns. habits: by their names. kept: `column_key`s."""
    if not (any(habits.values()) or kept):
        return table
    fields = []
    for field in table.schema:
        marks = {_KEY: habit.encode()} if (habit := habits.get(field.name)) else {}
        marks |= {_KEPT: b""} if column_key(field.name) in kept else {}
        fields.append(field.with_metadata(marks) if marks else field)
    return pa.table(table.columns, schema=pa.schema(fields))


def inherit_habits(joined: pa.Table, parts: Sequence[pa.Table]) -> pa.Table:
    """The table with the habits of its parts, where these do not contradict each other."""
    seen: dict[str, set[Habit]] = {column_key(name): set() for name in joined.column_names}
    for field in (field for part in parts for field in part.schema if habit_of(field)):
        seen.setdefault(column_key(field.name), set()).add(habit_of(field))
    habits = {name: seen[column_key(name)] for name in joined.column_names}
    agreed = {name: min(own) for name, own in habits.items() if len(own) == 1}
    return with_habits(joined, agreed, find_kept(parts))
