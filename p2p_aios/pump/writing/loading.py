"""Loads the rows of a table into the target, and counts them there."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate

import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.errors import Invalid
from p2p_aios.pump.writing.capacity import fit_values
from p2p_aios.pump.writing.target import (
    DataTarget,
    TableJob,
    TargetColumn,
    basic_kind,
    while_writing,
)
from p2p_aios.pump.writing.values import ValueUnfit, as_text, plain_values, spell_times, without_nan
from p2p_aios.tables.dataset import DataChunk, DataColumn, DataTable, Omission
from p2p_aios.tables.names import listed, quoted


@dataclass(frozen=True, slots=True)
class TableLoader:
    """Loads tables of one dataset."""

    target: DataTarget
    dialect: str
    """Of the source."""
    read: Callable[[DataTable, DataChunk], pa.Table]
    is_nan_null: bool

    def load(self, job: TableJob, place: TableJob, advance: Callable[[int], None]) -> DataTable:
        """Returns the table without the rows that newer ones outdate.

        place: the table that the rows go into. advance: gets the rows of each chunk that is done.

        Raises Invalid: `unknown_column`, `value_unfit`, `rows_miscounted`; and as `open_target`.
        """
        table = job.table
        with while_writing(table):
            columns = self._match_columns(table, self.target.columns_of(place.table) or ())
            newest = NewestRows(table, self.read)
            table = newest.table

            def parts() -> Iterator[pa.Table]:
                for number, chunk in enumerate(job.table.chunks):
                    if number not in job.written:
                        yield self._encode(table, spell_times(newest.read(number)), columns)
                    advance(chunk.rows)

            before = 0 if job.is_new else self.target.count_rows(place.name)
            self.target.load(place.name, parts())
            self._compare(replace(job, table=table), before, self.target.count_rows(place.name))
        self.target.left_out += newest.left_out
        return table

    def _match_columns(self, table: DataTable, there: Sequence[TargetColumn]) -> list[TargetColumn]:
        """For each column of the table, that of the target."""
        known = {self.target.column_key(column.name): column for column in there}
        keys = {column.name: self.target.column_key(column.name) for column in table.columns}
        if missing := [name for name, key in keys.items() if key not in known]:
            raise Invalid(
                "unknown_column",
                f"the table of the target has no column {listed(missing)}: "
                "add it there, or use --rename-column OLD=NEW",
            )
        return [known[key] for key in keys.values()]

    def _encode(self, table: DataTable, rows: pa.Table, there: Sequence[TargetColumn]) -> pa.Table:
        for column, values, goal in zip(table.columns, rows.columns, there, strict=True):
            place = rows.schema.get_field_index(column.name)
            if goal.is_computed:
                rows = rows.remove_column(place)
                continue
            try:
                rows = rows.set_column(place, column.name, self._fit(column, values, goal))
            except (ValueUnfit, pa.ArrowInvalid, pa.ArrowNotImplementedError) as error:
                # Arrow's own words may repeat the value.
                what = (
                    error if isinstance(error, ValueUnfit) else "a value that SQL has no form for"
                )
                raise Invalid("value_unfit", f"column {quoted(column.name)} has {what}") from None
        return rows

    def _fit(
        self, column: DataColumn, values: pa.ChunkedArray, goal: TargetColumn
    ) -> pa.ChunkedArray:
        values = plain_values(values)
        if self.is_nan_null:
            values = without_nan(values)
        if basic_kind(column.kind) == "string":
            values = as_text(values)
        # Values fit the type that they come from.
        is_same = self.dialect == self.target.dialect and column.origin == goal.declared
        if not (is_same and column.origin):
            values = fit_values(values, goal.declared, self.target.dialect)
        return self.target.encode(values)

    def _compare(self, job: TableJob, before: int | None, after: int | None) -> None:
        """Triggers and rules of a table can swallow rows. before, after: its rows in the target."""
        table = job.table
        if before is None or after is None:
            reason = "the user may not read the table"
            self.target.left_out.append(Omission("count of rows", table.title, reason))
            return
        sent = sum(chunk.rows for n, chunk in enumerate(table.chunks) if n not in job.written)
        if after - before != sent:
            raise Invalid(
                "rows_miscounted",
                f"the table would have got {after - before} rows "
                f"instead of {sent}. Look for triggers and rules of this table in the target, and "
                "check the dataset with `aios pump verify`",
            )


class NewestRows:
    """The rows of a table that no newer ones outdate.

    A row that changed between two runs is in the dataset twice, and later chunks are newer. All
    keys of the table are held in memory, but no other columns.
    """

    def __init__(self, table: DataTable, read: Callable[[DataTable, DataChunk], pa.Table]) -> None:
        self._whole, self._read = table, read
        self._masks: Sequence[pa.ChunkedArray] = ()
        self.table = table
        """Its chunks count only these rows."""
        if table.grown_to and table.key and len(table.chunks) > 1:
            self._masks = find_newest(read(table, c).select(table.key) for c in table.chunks)
            counts = (pc.sum(mask, min_count=0).as_py() for mask in self._masks)
            pairs = zip(table.chunks, counts, strict=True)
            self.table = replace(table, chunks=tuple(replace(c, rows=rows) for c, rows in pairs))

    def read(self, number: int) -> pa.Table:
        """Those of a chunk."""
        rows = self._read(self._whole, self._whole.chunks[number])
        return rows.filter(self._masks[number]) if self._masks else rows

    @property
    def left_out(self) -> tuple[Omission, ...]:
        outdated = self._whole.rows - self.table.rows
        reason = f"{outdated} have a newer row with the same key"
        return (Omission("rows", self.table.title, reason),) if outdated else ()


def find_newest(keys: Iterable[pa.Table]) -> Sequence[pa.ChunkedArray]:
    """For each chunk, whether each of its rows is the newest. keys: the key columns of the chunks.

    Rows of one chunk never outdate each other. If they have the same key, the database says so.
    """
    numbered, sizes = [], []
    for number, chunk in enumerate(keys):
        names = [f"key{place}" for place in range(chunk.num_columns)]
        places = pa.arange(0, chunk.num_rows)
        chunks = pa.repeat(pa.scalar(number, pa.int32()), chunk.num_rows)
        numbered.append(pa.table([*chunk.columns, chunks, places], [*names, "chunk", "place"]))
        sizes.append(chunk.num_rows)
    rows = pa.concat_tables(numbered)
    latest = rows.group_by(names).aggregate([("chunk", "max")])
    ordered = rows.join(latest, names).sort_by([("chunk", "ascending"), ("place", "ascending")])
    # A key with NULL, which SQLite allows, equals no other.
    is_newest = pc.equal(ordered["chunk"], ordered["chunk_max"]).fill_null(True)
    starts = accumulate(sizes, initial=0)
    return [is_newest.slice(start, size) for start, size in zip(starts, sizes, strict=False)]
