"""The data card of a dataset: how complete it is, and how its classes and groups are balanced.

The card is public. So it contains no values, except those of the columns that the owner names as
labels or groups. A group of fewer than `GROUP_MIN` rows is not shown, because its people could be
recognized.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, BinaryIO, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.dataset import DataTable, DataText
from p2p_aios.units import Cid

if TYPE_CHECKING:
    import pyarrow as pa

GROUP_MIN: Final = 10
VALUES_MAX: Final = 256
"""Largest number of different values of a column that a card can show."""
FetchFile = Callable[[Cid], Path | BinaryIO]
RowCount = Annotated[int, Range(0, 2**63)]


@dataclass(frozen=True, slots=True)
class ColumnCard:
    name: DataText
    present: RowCount
    """Rows in which it has a value."""


@dataclass(frozen=True, slots=True)
class ValueCount:
    value: DataText
    rows: RowCount


@dataclass(frozen=True, slots=True)
class BalanceCard:
    """How often each value of a column occurs."""

    column: DataText
    counts: Annotated[tuple[ValueCount, ...], Size(0, VALUES_MAX)]
    """The most frequent first."""
    hidden: RowCount
    """Rows with values that are too rare to be shown, or without a value."""


@dataclass(frozen=True, slots=True)
class DataCard:
    """The card of one table."""

    table: DataText
    rows: RowCount
    columns: Annotated[tuple[ColumnCard, ...], Size(0, 1 << 16)]
    balances: Annotated[tuple[BalanceCard, ...], Size(0, 16)]


def make_card(table: DataTable, fetch: FetchFile, labels: Sequence[str] = ()) -> DataCard:
    """Read all chunks of a table, and count.

    fetch: gives the file with a chunk.

    labels: columns whose values the card shows.
    Raises Invalid: `unknown_column`, `too_many_values`, `chunk_missing`.
    """
    import pyarrow.parquet as pq

    return count_card(table, lambda chunk: pq.ParquetFile(fetch(chunk)).iter_batches(), labels)


def count_card(
    table: DataTable, read: Callable[[Cid], Iterable["pa.RecordBatch"]], labels: Sequence[str]
) -> DataCard:
    """As `make_card`, for a caller that parses the chunks elsewhere. read: gives their rows."""
    names = [column.name for column in table.columns]
    for label in labels:
        if label not in names:
            raise Invalid("unknown_column", f"{table.title} has no column {label!r}")
    rows, present = 0, Counter[str]()
    counts: dict[str, Counter[str]] = {label: Counter() for label in sorted(set(labels))}
    for chunk in table.chunks:
        for batch in read(chunk.cid):
            rows += len(batch)  # The manifest may say something else.
            _count(batch, present, counts)
    return DataCard(
        table.title,
        rows,
        tuple(ColumnCard(name, present[name]) for name in names),
        tuple(_balance(label, found, rows) for label, found in counts.items()),
    )


def _count(
    batch: "pa.RecordBatch", present: Counter[str], counts: Mapping[str, Counter[str]]
) -> None:
    for name in batch.schema.names:
        column = batch.column(name)
        present[name] += len(column) - column.null_count
        if name not in counts:
            continue
        for entry in _plain(column).value_counts().to_pylist():
            if entry["values"] is not None:
                counts[name][str(entry["values"])] += entry["counts"]
        if len(counts[name]) > VALUES_MAX:
            raise Invalid(
                "too_many_values",
                f"the column {name!r} has more than {VALUES_MAX} different values: it is no class "
                "or group",
            )


def _plain(column: "pa.Array") -> "pa.Array":
    """Times as text, in UTC. In Python, they depend on the time zones and packages of a machine."""
    import pyarrow as pa

    kind = column.type
    if pa.types.is_timestamp(kind):
        column = column.cast(pa.int64()).cast(pa.timestamp(kind.unit))
    elif not pa.types.is_duration(kind):
        return column
    return column.cast(pa.string())


def _balance(column: str, counts: Counter[str], rows: int) -> BalanceCard:
    shown = sorted(
        (ValueCount(value, count) for value, count in counts.items() if count >= GROUP_MIN),
        key=lambda each: (-each.rows, each.value),
    )
    return BalanceCard(column, tuple(shown), rows - sum(each.rows for each in shown))
