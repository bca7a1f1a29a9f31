"""Reads Parquet files in parts: ranges of their row groups."""

from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from p2p_aios.errors import Invalid
from p2p_aios.pump.ranges import Bound
from p2p_aios.pump.reading.fitting import file_table, fingerprint

SAMPLE_ROWS = 1000


class ParquetSource:
    """A Parquet file as a `DataSource` with one table."""

    dialect = "parquet"

    def __init__(self, path: Path, readers: int) -> None:
        """Raises Invalid(`data_file_malformed`), OSError."""
        self.state = fingerprint(path)
        self.readers = readers
        # Other processes may have another working folder.
        self._path = path.absolute()
        try:
            self._metadata = pq.read_metadata(path)
        except pa.ArrowInvalid:
            raise Invalid("data_file_malformed", f"{path} is no Parquet file") from None
        self.tables = (file_table(path, self._metadata.schema.to_arrow_schema()),)

    @property
    def is_protected(self) -> bool:
        return fingerprint(self._path) == self.state

    def keeps_keys(self, _number: int) -> bool:
        return False

    def guess_rows(self, _number: int) -> int:
        return int(self._metadata.num_rows)

    def next_bound(self, _number: int, after: Bound | None, rows: int) -> Bound | None:
        group, found = int(after[0]) if after else 0, 0
        while group < self._metadata.num_row_groups and (
            not found or found + self._rows_of(group) <= rows
        ):
            found += self._rows_of(group)
            group += 1
        return (str(group),) if group < self._metadata.num_row_groups else None

    def _rows_of(self, group: int) -> int:
        return int(self._metadata.row_group(group).num_rows)

    def read(self, _number: int, low: Bound | None, high: Bound | None) -> Iterator[pa.Table]:
        first = int(low[0]) if low else 0
        last = int(high[0]) if high else self._metadata.num_row_groups
        # Several threads cannot share an open file.
        with pq.ParquetFile(self._path) as file:
            yield file.read_row_groups(range(first, last)).replace_schema_metadata()

    def sample(self, _number: int) -> pa.Table:
        with pq.ParquetFile(self._path) as file:
            batches = file.iter_batches(SAMPLE_ROWS)
            return pa.Table.from_batches(
                [b for b, _ in zip(batches, [0], strict=False)], file.schema_arrow
            )

    def close(self) -> None:
        """Nothing is open."""
