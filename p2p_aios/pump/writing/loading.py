"""Loads the rows of a table into the target, and counts them there."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

import pyarrow as pa

from p2p_aios.errors import Invalid
from p2p_aios.pump.dataset import DataChunk, DataColumn, DataTable, Omission
from p2p_aios.pump.writing.capacity import fit_values
from p2p_aios.pump.writing.newest import NewestRows
from p2p_aios.pump.writing.target import (
    DataTarget,
    TableJob,
    TargetColumn,
    basic_kind,
    while_writing,
)
from p2p_aios.pump.writing.values import ValueUnfit, as_text, plain_values, without_nan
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
                        yield self._encode(table, newest.read(number), columns)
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
