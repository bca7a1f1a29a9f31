"""Datasets that grow: each run adds the rows whose value in one column is higher than before.

The column should only ever grow, such as a number or the time of a change. A dataset remembers the
highest value that it has, and NULL counts as the lowest. Rows that come with an equal or a lower
value are found by `late_rows`. Of the rows with one key, the last in the chunks is the newest.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Protocol

from p2p_aios.errors import Invalid
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.ranges import NULL
from p2p_aios.tables.dataset import Consistency, Dataset, DataTable

if TYPE_CHECKING:
    import pyarrow as pa

    from p2p_aios.pump.reading.sql import SqlLink, SqlTable


class GrowingSource(Protocol):
    """What a database offers beyond a `DataSource`."""

    @property
    def tables(self) -> Sequence[DataTable]: ...

    def read_earlier(
        self, number: int, names: Sequence[str], literals: Sequence[str] | None
    ) -> Iterator["pa.Table"]:
        """Some columns of the rows up to `grown_from`, in one piece or more.

        literals: only the rows with these values or NULL in the growing column. One more column,
        `LITERAL`, tells this value of each row.
        """


def limit_growth(
    link: "SqlLink", found: "SqlTable", order: PumpOrder, known: Sequence[DataTable]
) -> "SqlTable":
    """The table with only the rows that are new in `order.since`.

    known: tables of `next_window`, or of an interrupted run, which says how far to read.
    Raises Invalid: `unknown_column`, `pump_option_unfit`.
    """
    table, column = found.table, order.since
    origins = {each.name: each.origin for each in table.columns}
    if column not in origins:
        raise Invalid(
            "unknown_column",
            f"it has no column {column!r} for --since: name another one, or leave the table out "
            "with --exclude",
        )
    name = link.quote(column)
    before = next((each for each in known if each.title == table.title), table)
    low, high = before.grown_from, before.grown_to
    above = f"{name} IS NOT NULL" if low in ("", NULL) else f"{name} > {low}"
    if not high:
        rows = link.ask(
            f"SELECT {link.literal(name, origins[column])} FROM {found.origin} "
            f"WHERE {above} ORDER BY {name} DESC LIMIT 1"
        )
        high = str(rows[0][0]) if rows else low
    up_to = f"{name} <= {high or NULL}"
    where = f"{above} AND {up_to}" if low else f"({up_to} OR {name} IS NULL)"
    is_later_sample = low and order.sample_ppm < 1_000_000
    if is_later_sample and link.ask(f"SELECT 1 FROM {found.origin} WHERE {name} IS NULL LIMIT 1"):
        raise Invalid(
            "pump_option_unfit",
            f"a sample cannot tell which rows without a value in {column!r} are new: name another "
            "column for --since, or draw a new sample into another folder",
        )
    table = replace(table, grown_from=low, grown_to=high)
    return replace(found, table=table, where=where, since=column)


def next_window(dataset: Dataset) -> tuple[DataTable, ...]:
    """The tables of a dataset, ready to grow from where they end."""
    return tuple(replace(each, grown_from=each.grown_to, grown_to="") for each in dataset.tables)


def same_window(tables: Sequence[DataTable]) -> tuple[DataTable, ...]:
    """The tables of a run that has begun. One that had no values then ends at NULL."""
    return tuple(replace(table, grown_to=table.grown_to or NULL) for table in tables)


def join_datasets(first: Dataset, second: Dataset) -> Dataset:
    """A dataset with the rows that a later run has added. Both have the same tables.

    If the first one has them already, because that run was killed at its very end, it stays.
    """
    pairs = list(zip(first.tables, second.tables, strict=True))
    if second.read_at[0] in first.read_at:
        return first
    tables = (
        replace(old, chunks=(*old.chunks, *new.chunks), grown_to=new.grown_to) for old, new in pairs
    )
    is_protected = Consistency.UNPROTECTED not in (first.consistency, second.consistency)
    return replace(
        first,
        consistency=Consistency.GROWN if is_protected else Consistency.UNPROTECTED,
        read_at=(*first.read_at, *second.read_at),
        tables=tuple(tables),
        left_out=second.left_out,
    )
