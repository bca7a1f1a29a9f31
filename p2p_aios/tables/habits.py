"""How a file has written the numbers or dates of a column, which their type no longer shows.

The reader puts this into the metadata of the column, so it stays when rows or columns are selected.
A column of text gets the decimal mark of its file.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Final

import pyarrow as pa

from p2p_aios.tables.names import column_key

_KEY: Final = b"aios.habit"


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


def with_habits(table: pa.Table, habits: Mapping[str, Habit]) -> pa.Table:
    """habits: by the name of the column."""
    if not any(habits.values()):
        return table
    fields = [
        field.with_metadata({_KEY: habit.encode()}) if (habit := habits.get(field.name)) else field
        for field in table.schema
    ]
    return pa.table(table.columns, schema=pa.schema(fields))


def inherit_habits(joined: pa.Table, parts: Sequence[pa.Table]) -> pa.Table:
    """The table with the habits of its parts, where these do not contradict each other."""
    seen: dict[str, set[Habit]] = {column_key(name): set() for name in joined.column_names}
    for field in (field for part in parts for field in part.schema if habit_of(field)):
        seen.setdefault(column_key(field.name), set()).add(habit_of(field))
    habits = {name: seen[column_key(name)] for name in joined.column_names}
    return with_habits(joined, {name: min(own) for name, own in habits.items() if len(own) == 1})
