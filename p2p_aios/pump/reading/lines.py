"""Reads CSV and JSON Lines in parts. A part is a range of bytes that holds whole records.

The first records decide the columns and their types. If a number would lose digits, such as the
zeros in `00123`, its column is read as text.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, Protocol, TypeVar

import pyarrow as pa

from p2p_aios.errors import Invalid
from p2p_aios.pump.ranges import Bound
from p2p_aios.pump.reading.csv_format import QuoteOpen
from p2p_aios.pump.reading.fitting import file_table, fingerprint, unfit

FIRST_BYTES: Final = 4 << 20
"""Part of the file that decides the types."""
RECORD_BYTES_MAX: Final = 1 << 30
SAMPLE_ROWS: Final = 1000
_BYTE_ORDER_MARK: Final = b"\xef\xbb\xbf"
_HEADER_FIRST: Final = "the first line must name each column, without a title above it"
T = TypeVar("T")
_MISFIT: Final = re.compile(r"column #(\d+)|Column\(/([^)/]+)\)")
_UNEVEN: Final = re.compile(r"CSV parse error: Row #(\d+): Expected (\d+) columns, got (\d+)")


class LineFormat(Protocol):
    """A format whose records end with a line."""

    @property
    def dialect(self) -> str: ...

    def end_of(self, block: bytes) -> int:
        """Where the last whole record ends; 0 if there is none."""

    def header(self, block: bytes) -> tuple[int, list[str]]:
        """Length of the header, and the names of the columns in it."""

    def parse(self, data: bytes, names: Sequence[str], schema: pa.Schema | None) -> pa.Table:
        """Records as a table; without a schema, with guessed types. Raises ValueError."""

    def altered(self, found: pa.Table, data: bytes) -> list[str]:
        """Columns that `parse` read as numbers, although they lose something, as `00123` does."""


class LineFile:
    """A file with lines as a `DataSource` with one table."""

    def __init__(self, path: Path, form: LineFormat, text: Sequence[str], readers: int) -> None:
        """text: columns that are read as text. Raises Invalid(`data_file_malformed`), OSError."""
        self.readers = readers
        # Other processes may have another working folder.
        self._path = path.absolute()
        self._form = form
        self.dialect = form.dialect
        self.state = fingerprint(path)
        self._size: int = path.stat().st_size
        with path.open("rb") as file:
            first = file.read(FIRST_BYTES)
        start = len(_BYTE_ORDER_MARK) if first.startswith(_BYTE_ORDER_MARK) else 0
        if form.dialect == "csv" and not first[start:].strip():
            raise self._malformed("is empty")
        length, self._names = self._guard(lambda: form.header(first[start:]), start)
        self._start: int = start + length
        if repeated := [name for name in self._names if self._names.count(name) > 1]:
            raise self._malformed(f"has two columns {repeated[0]!r}: {_HEADER_FIRST}")
        records = self._bytes_of(self._start, self._next_end(self._start, FIRST_BYTES))
        if records.strip():
            found = self._guard(lambda: form.parse(records, self._names, None), self._start)
        else:
            found = pa.table([pa.array([], pa.string()) for _ in self._names], self._names)
        self._names = found.column_names
        self._schema = self._decide(found, records, text)
        self._row_bytes = max(1, len(records) // max(1, int(found.num_rows)))
        self.tables = (file_table(path, self._schema),)

    def _decide(self, found: pa.Table, records: bytes, text: Sequence[str]) -> pa.Schema:
        """The types of the columns."""
        kinds = {field.name: _settled(field.type) for field in found.schema}
        as_text = {*text, *self._altered(found, records, self._start)}
        return pa.schema(
            [(name, pa.string() if name in as_text else kind) for name, kind in kinds.items()]
        )

    def _altered(self, found: pa.Table, data: bytes, start: int) -> list[str]:
        return self._guard(lambda: self._form.altered(found, data), start)

    @property
    def is_protected(self) -> bool:
        return fingerprint(self._path) == self.state

    def keeps_keys(self, _number: int) -> bool:
        return False

    def guess_rows(self, _number: int) -> int:
        return (self._size - self._start) // self._row_bytes

    def next_bound(self, _number: int, after: Bound | None, rows: int) -> Bound | None:
        end = self._next_end(int(after[0]) if after else self._start, rows * self._row_bytes)
        return (str(end),) if end < self._size else None

    def read(self, _number: int, low: Bound | None, high: Bound | None) -> Iterator[pa.Table]:
        start = int(low[0]) if low else self._start
        data = self._bytes_of(start, int(high[0]) if high else self._size)
        # In CSV with one column, an empty line is a row.
        if data.strip() or (data and self.dialect == "csv" and len(self._names) == 1):
            found = self._guard(lambda: self._form.parse(data, self._names, self._schema), start)
            if altered := self._altered(found, data, start):
                raise unfit(altered[0])
            yield found

    def sample(self, _number: int) -> pa.Table:
        end = self._next_end(self._start, SAMPLE_ROWS * self._row_bytes)
        found = list(self.read(0, None, (str(end),)))
        return found[0] if found else self._schema.empty_table()

    def close(self) -> None:
        """Nothing is open."""

    def _next_end(self, start: int, length: int) -> int:
        """End of the last record of about `length` bytes; the end of the file after the last."""
        with self._path.open("rb") as file:
            while start + length < self._size:
                file.seek(start)
                if end := self._form.end_of(file.read(length)):
                    return start + end
                if length > RECORD_BYTES_MAX:
                    raise self._misfit(start)
                length *= 2
        return self._size

    def _bytes_of(self, start: int, end: int) -> bytes:
        with self._path.open("rb") as file:
            file.seek(start)
            data = file.read(end - start)
        if not data.isascii():
            self._guard(data.decode, start)
        return data

    def _guard(self, parse: Callable[[], T], start: int) -> T:
        """Errors of the parser repeat values: say only where they are."""
        try:
            return parse()
        except UnicodeDecodeError as error:
            why = f"is not UTF-8 near byte {start + error.start}: save it as UTF-8"
            raise self._malformed(why) from None
        except QuoteOpen:
            raise self._malformed(f"has a quote after byte {start} that is not closed") from None
        except (ValueError, ArithmeticError, RecursionError) as error:
            misfit, uneven = _MISFIT.search(str(error)), _UNEVEN.match(str(error))
        if uneven is not None:
            row, expected, found = uneven.groups()
            after = "the header" if start == self._start else f"byte {start}"
            raise self._malformed(
                f"has {found} values instead of {expected} in row {row} after {after}: "
                f"{_HEADER_FIRST}, and each row needs all columns"
            )
        if misfit is not None and (misfit[2] or self._names):
            raise unfit(misfit[2] or self._names[int(misfit[1])])
        raise self._misfit(start)

    def _misfit(self, start: int) -> Invalid:
        return self._malformed(
            f"has a record after byte {start} that does not fit to the first ones"
        )

    def _malformed(self, why: str) -> Invalid:
        return Invalid("data_file_malformed", f"{self._path} {why}")


def _settled(kind: pa.DataType) -> pa.DataType:
    """A type that also holds the values of later records."""
    if pa.types.is_null(kind):
        return pa.string()
    if pa.types.is_timestamp(kind):
        return pa.timestamp("us", kind.tz)
    return pa.time64("us") if pa.types.is_time(kind) else kind
