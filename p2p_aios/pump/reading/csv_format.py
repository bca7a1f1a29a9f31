"""CSV as programs and spreadsheets write it: its separator, its header, and where records end."""

import io
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv
from numpy.typing import NDArray

from p2p_aios.errors import Invalid

SEPARATORS: Final = ",;\t"
HEAD_BYTES: Final = 1 << 16
"""Part of the file that decides the separator."""
HEAD_ROWS: Final = 20
_PREFACE: Final = re.compile(rb'(?:\xef\xbb\xbf)?(?:"?sep=([,;\t|])"?[\r\n])?[\r\n]*')
"""What may stand before the header: a byte order mark, the line `sep=;` of Excel, empty lines."""
_CODE: Final = r"^\s*(\+|-?0[\dxX])"
_TOO_EXACT: Final = r"^\s*-?(\d{16,}(\.\d*)?|[0.]*[1-9](\.?\d){16,}\.?[1-9]0*)\s*$"
_OUT_OF_RANGE: Final = r"[eE][-+]?0*(30[89]|3[1-9]\d|[4-9]\d\d|[1-9]\d{3,})\s*$"
_THOUSANDS: Final = r"^\s*-?[1-9]\d{0,2}\.\d{3}\s*$"


class QuoteOpen(ValueError):
    """A quote is not closed at the end of a value. Later lines would become part of it."""


@dataclass(frozen=True, slots=True)
class CsvFormat:
    """CSV with a header. Nothing between two separators is NULL, and `""` is an empty text."""

    separator: str = ","
    dialect: str = "csv"

    def altered(self, found: pa.Table, data: bytes) -> list[str]:
        # Semicolons are usual in countries where 1.234 means 1234.
        unclear = [_THOUSANDS] if self.separator == ";" else []
        no_float = "|".join([_CODE, _TOO_EXACT, _OUT_OF_RANGE, *unclear])
        codes = {pa.int64(): _CODE, pa.float64(): no_float}
        patterns = {field.name: codes[field.type] for field in found.schema if field.type in codes}
        if not patterns or not found.num_rows:
            return []
        names = found.column_names
        written = self.parse(data, names, pa.schema([(name, pa.string()) for name in names]))
        return [
            name
            for name, pattern in patterns.items()
            if pc.any(pc.match_substring_regex(written[name], pattern)).as_py()
        ]

    def end_of(self, block: bytes) -> int:
        ends = self._ends_of(block)
        return int(ends[-1]) + 1 if len(ends) else 0

    def header(self, block: bytes) -> tuple[int, list[str]]:
        start = _preface_of(block).end()
        ends = self._ends_of(block[start:])
        end = start + int(ends[0]) + 1 if len(ends) else len(block)
        line = block[start:end].decode() + "\n"
        return end, self.parse(line.encode(), (), None).column_names

    def parse(self, data: bytes, names: Sequence[str], schema: pa.Schema | None) -> pa.Table:
        self._check_quotes(data)
        return pa.csv.read_csv(
            io.BytesIO(data),
            pa.csv.ReadOptions(column_names=names, use_threads=False, block_size=len(data) + 1),
            pa.csv.ParseOptions(
                delimiter=self.separator,
                newlines_in_values=True,
                # In a file with one column, an empty line is a NULL.
                ignore_empty_lines=len(names) != 1,
            ),
            pa.csv.ConvertOptions(
                column_types=schema,
                null_values=[""],
                strings_can_be_null=True,
                quoted_strings_can_be_null=False,
            ),
        )

    def _check_quotes(self, data: bytes) -> None:
        """Raises QuoteOpen."""
        quotes = self._quotes_of(data)
        after = quotes[1::2] + 1
        following = np.frombuffer(data, np.uint8)[after[after < len(data)]]
        if len(quotes) % 2 or not np.isin(following, [*f'{self.separator}\r\n"'.encode()]).all():
            raise QuoteOpen

    def _ends_of(self, block: bytes) -> NDArray[np.intp]:
        """Positions of the line ends that are not between quotes: LF, or CR without LF."""
        octets = np.frombuffer(block, np.uint8)
        is_end = octets == ord("\n")
        is_end[:-1] |= (octets[:-1] == ord("\r")) & ~is_end[1:]
        ends = np.flatnonzero(is_end)
        return ends[np.flatnonzero(np.searchsorted(self._quotes_of(block), ends) % 2 == 0)]

    def _quotes_of(self, block: bytes) -> NDArray[np.intp]:
        """Positions of the quotes that open or close a text. That of `5" disk` does not."""
        octets = np.frombuffer(block, np.uint8)
        quotes = np.flatnonzero(octets == ord('"'))
        borders = [*f"{self.separator}\r\n".encode()]
        opening = quotes[::2]
        if np.isin(octets[opening[opening > 0] - 1], [*borders, ord('"')]).all():
            return quotes
        found: list[int] = []
        for at in quotes.tolist():
            if len(found) % 2 or at == 0 or block[at - 1] in borders or found[-1:] == [at - 1]:
                found.append(at)
        return np.array(found, np.intp)


def find_separator(path: Path) -> str:
    """The separator that a file names, or the one that divides its first lines evenly.

    Raises Invalid(`data_file_malformed`) if this is unclear, and OSError.
    """
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
    if b"\0" in head[:4]:
        raise Invalid("data_file_malformed", f"{path} is not UTF-8: save it as UTF-8")
    preface = _preface_of(head)
    if preface[1]:
        return preface[1].decode()
    if path.suffix.lower() == ".tsv":
        return "\t"
    unquoted = re.sub(rb'"[^"]*"', b"", head[preface.end() :])
    header, *rows = unquoted.decode("latin-1").replace("\r", "\n").split("\n")
    # The last line may be cut off.
    rows = list(filter(None, rows[:-1] if len(head) == HEAD_BYTES else rows))[:HEAD_ROWS]
    named = [each for each in SEPARATORS if each in header]
    even = [each for each in named if all(row.count(each) == header.count(each) for row in rows)]
    if len(even) > 1:
        raise Invalid(
            "data_file_malformed",
            f"{path} can be divided at {even[0]!r} and at {even[1]!r}: name the separator in a "
            "line such as `sep=;` above the header",
        )
    # If only the rows have a separator, the first line is a title. Then the parser refuses them.
    below = [each for each in SEPARATORS if all(each in row for row in rows)]
    return max(even or named or below or SEPARATORS, key=header.count)


def _preface_of(block: bytes) -> re.Match[bytes]:
    found = _PREFACE.match(block)
    assert found is not None, "an empty preface always matches"
    return found
