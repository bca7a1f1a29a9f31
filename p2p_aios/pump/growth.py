"""Datasets that grow: each run adds the rows whose value in one column is higher than before.

The column should only ever grow, such as a number or the time of a change. A dataset remembers the
highest value that it has. Rows with NULL in this column are not read. A transaction that ends later
than others with higher values is missed, so choose a time when few are open.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from p2p_aios.errors import Invalid
from p2p_aios.pump.dataset import Consistency, Dataset, DataTable
from p2p_aios.pump.ranges import NULL

if TYPE_CHECKING:
    from p2p_aios.pump.reading.sql import SqlLink, SqlTable


def limit_growth(
    link: "SqlLink", found: "SqlTable", column: str, known: Sequence[DataTable]
) -> "SqlTable":
    """The table with only the rows that are new in `column`. Raises Invalid(`unknown_column`).

    known: tables of `next_window`, or of an interrupted run, which says how far to read.
    """
    table = found.table
    origins = {each.name: each.origin for each in table.columns}
    if column not in origins:
        raise Invalid("unknown_column", f"{table.title} has no column {column!r}")
    name = link.quote(column)
    before = next((each for each in known if each.title == table.title), table)
    low, high = before.grown_from, before.grown_to
    if not high:
        rows = link.ask(
            f"SELECT {link.literal(name, origins[column])} FROM {found.origin} "
            f"WHERE {name} IS NOT NULL ORDER BY {name} DESC LIMIT 1"
        )
        high = str(rows[0][0]) if rows else low
    where = " AND ".join([*([f"{name} > {low}"] if low else []), f"{name} <= {high or 'NULL'}"])
    return replace(found, table=replace(table, grown_from=low, grown_to=high), where=where)


def next_window(dataset: Dataset) -> tuple[DataTable, ...]:
    """The tables of a dataset, ready to grow from where they end."""
    return tuple(replace(each, grown_from=each.grown_to, grown_to="") for each in dataset.tables)


def same_window(tables: Sequence[DataTable]) -> tuple[DataTable, ...]:
    """The tables of an interrupted run. One that had no rows then gets none in this run."""
    return tuple(replace(table, grown_to=table.grown_to or NULL) for table in tables)


def join_datasets(first: Dataset, second: Dataset) -> Dataset:
    """A dataset with the rows that a later run has added. Both have the same tables.

    If the first one has them already, because that run was killed at its very end, it stays.
    """
    pairs = list(zip(first.tables, second.tables, strict=True))
    if any(old.grown_to != new.grown_from for old, new in pairs):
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
