"""A target that an interrupted `pump out` of AIOS 0.1 has left half written.

That release wrote each chunk in a transaction of its own, together with a mark in the table
`aios_pump`. The same command goes on from there, and removes the marks.
"""

import hashlib
from contextlib import suppress
from dataclasses import replace
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.codec.cbor import encode
from p2p_aios.errors import AiosError
from p2p_aios.pump.writing.target import DataTarget, TableJob, TableStep
from p2p_aios.tables.dataset import Dataset, DataTable

MARKS: Final = DataTable("", "aios_pump", "", (), (), (), ())


class ChunkMarks:
    """Which chunks of a dataset the target has."""

    def __init__(self, target: DataTarget, dataset: Dataset) -> None:
        self._target, self._table = target, target.name_of(MARKS)
        self._own = ""
        self._places: set[str] = set()
        if [column.name for column in target.columns_of(MARKS) or ()] == ["dataset", "place"]:
            digest = hashlib.sha256(encode(schema.converter(Dataset).to_plain(dataset)))
            self._own = f"FROM {self._table} WHERE dataset = '{digest.hexdigest()}'"
            self._places = {place for (place,) in target.ask(f"SELECT place {self._own}")}

    def go_on(self, job: TableJob) -> TableJob | None:
        """The job for a table that exists, if it was begun."""
        prefix = hashlib.sha256(job.table.title.encode()).hexdigest()[:32]
        if f"{prefix}-begun" not in self._places:
            return None
        chunks = job.table.chunks
        written = frozenset(n for n in range(len(chunks)) if f"{prefix}-{n}" in self._places)
        rows = sum(chunks[number].rows for number in written)
        # With nothing but these rows, it is made anew: so it gets its constraints.
        if f"{prefix}-made" in self._places and self._target.count_rows(job.name) == rows:
            return replace(job, step=TableStep.REPLACE)
        return replace(job, step=TableStep.APPEND, written=written)

    def remove(self) -> None:
        """In the transaction that writes the last rows."""
        if self._places:
            self._target.ask(f"DELETE {self._own}")

    def drop_table(self) -> None:
        """After that transaction, unless other datasets need the table."""
        with suppress(AiosError):  # All rows are there: an empty table is no reason to fail.
            if self._own and not self._target.ask(f"SELECT 1 FROM {self._table} LIMIT 1"):
                self._target.ask(f"DROP TABLE {self._table}")
