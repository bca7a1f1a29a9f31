"""SQL conditions that divide a table into ranges of its key.

A bound is the key of a row, with each column as an SQL literal. A range holds the rows above one
bound, up to and including the next. So each row is in exactly one range, whatever the key is: it
may have several columns, equal rows, and NULLs. PostgreSQL sorts NULLs last, the others first.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

Bound = tuple[str, ...]
NULL: Final = "NULL"


@dataclass(frozen=True, slots=True)
class TableKey:
    """Columns that order the rows of a table."""

    columns: tuple[str, ...]
    """As SQL expressions."""
    nullable: frozenset[str] = frozenset()
    """The columns that can be NULL."""
    is_null_last: bool = False
    has_tuples: bool = True
    """Whether `(a, b) > (1, 2)` uses an index. In MySQL it does not."""

    @property
    def order(self) -> str:
        return ", ".join(self.columns)


def condition(key: TableKey, low: Bound | None, high: Bound | None) -> str:
    """Condition for the rows above `low`, up to `high`. None: no limit on this side."""
    parts = []
    if low is not None:
        parts.append(_above(key, low))
    if high is not None:
        parts.append(_up_to(key, high))
    return " AND ".join(parts) or "1 = 1"


def _above(key: TableKey, bound: Bound) -> str:
    if not key.nullable and (key.has_tuples or len(bound) == 1):
        return _compare(key, ">", bound)
    return _any(_steps(key, bound, is_above=True))


def _up_to(key: TableKey, bound: Bound) -> str:
    if not key.nullable and (key.has_tuples or len(bound) == 1):
        return _compare(key, "<=", bound)
    equal = _equal(key, bound, len(bound))
    return _any([*_steps(key, bound, is_above=False), equal])


def _compare(key: TableKey, sign: str, bound: Bound) -> str:
    if len(bound) == 1:
        return f"{key.columns[0]} {sign} {bound[0]}"
    return f"({', '.join(key.columns)}) {sign} ({', '.join(bound)})"


def _any(steps: Iterable[str]) -> str:
    return f"({' OR '.join(steps) or '1 = 0'})"


def _steps(key: TableKey, bound: Bound, *, is_above: bool) -> Iterator[str]:
    """For each column: the columns before it are equal, and this one is above or below."""
    for place, column in enumerate(key.columns):
        step = _beyond(key, column, bound[place], is_above=is_above)
        if step:
            yield " AND ".join([*([_equal(key, bound, place)] if place else []), step])


def _beyond(key: TableKey, column: str, value: str, *, is_above: bool) -> str:
    """Condition for the values of one column above or below `value`; empty if there are none."""
    are_nulls_there = key.is_null_last == is_above
    if value == NULL:
        return "" if are_nulls_there else f"{column} IS NOT NULL"
    plain = f"{column} {'>' if is_above else '<'} {value}"
    if are_nulls_there and column in key.nullable:
        return f"({plain} OR {column} IS NULL)"
    return plain


def _equal(key: TableKey, bound: Bound, count: int) -> str:
    pairs = zip(key.columns[:count], bound[:count], strict=True)
    return " AND ".join(
        f"{column} IS NULL" if value == NULL else f"{column} = {value}" for column, value in pairs
    )
