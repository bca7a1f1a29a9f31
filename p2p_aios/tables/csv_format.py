"""CSV as programs and spreadsheets write it: its separator, its quotes, and where records end."""

import io
import re
from array import array
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.csv
from numpy.typing import NDArray

from p2p_aios.tables.faults import COLUMNS_MAX, TableFault
from p2p_aios.tables.layout import HEAD_ROWS, HeadRow, usual_width
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.unpacking import count_lines

SEPARATORS: Final = ",;\t|"
HEAD_BYTES: Final = 1 << 18
"""The first rows end after so many bytes, unless they are fewer than `HEAD_ROWS_MIN`."""
HEAD_ROWS_MIN: Final = 5
_QUOTE_ADVICE: Final = "if quotes are ordinary characters in this file, say --no-quotes"
Positions = NDArray[np.intp]


@dataclass(frozen=True, slots=True)
class CsvFormat:
    """Nothing between two separators is NULL, and `""` is an empty text."""

    separator: str = ","
    quotes: bool | None = None
    """As `TableOptions.quotes`. None: they enclose cells, but not whole rows of TSV."""
    is_padded: bool = False
    """Whether blanks may stand around the quotes of a cell."""
    names: tuple[str, ...] = ()
    keeps_rows: bool = False
    """Whether a line of nothing but too few or too many separators is a row of empty cells."""

    @property
    def empty_row(self) -> bytes:
        """A record whose cells are all empty."""
        return f"{self.separator * (len(self.names) - 1)}\r\n".encode()

    def end_of(self, block: bytes) -> int:
        """Where the last whole record ends; 0 if there is none."""
        if self.quotes is False or b'"' not in block:
            # A CR at the very end may still get its LF.
            last = block.rfind(b"\n")
            return max(last, block.rfind(b"\r", last + 1, -1)) + 1
        ends = line_ends(block)
        ends = _outside(ends, self._quotes_of(block)) if len(ends) else ends
        return int(ends[-1]) + 1 if len(ends) else 0

    def width_of(self, begun: bytes) -> int:
        """The cells of a record of which this is only the beginning."""
        return int(self.survey(begun)[1][0])

    def parse(self, data: bytes) -> pa.Table:
        """Records as columns of text. Raises TableFault."""
        schema = pa.schema([(name, pa.string()) for name in self.names])
        if not data:
            return schema.empty_table()
        data = self.checked(data)
        try:
            return pa.csv.read_csv(
                io.BytesIO(data),
                pa.csv.ReadOptions(
                    column_names=self.names, use_threads=False, block_size=len(data) + 1
                ),
                pa.csv.ParseOptions(
                    delimiter=self.separator,
                    quote_char=self.quotes is not False and '"',
                    newlines_in_values=True,
                    # In a file with one column, an empty line is a NULL.
                    ignore_empty_lines=len(self.names) != 1,
                ),
                pa.csv.ConvertOptions(
                    check_utf8=False,
                    column_types=schema,
                    null_values=[""],
                    strings_can_be_null=True,
                    quoted_strings_can_be_null=False,
                ),
            )
        except pa.ArrowInvalid:
            even = self._without_blank_lines(data)
        if even == data:
            raise TableFault("the records from here on cannot be read")
        return self.parse(even)

    def lines_of(self, data: bytes) -> Positions:
        """For each row that `parse` gives, the lines before it."""
        starts, widths = self.survey(data)
        is_row = (widths == len(self.names)) | (self.keeps_rows & (widths > 1))
        rows: Positions = starts[:-1][is_row]
        return np.searchsorted(line_ends(data), rows)

    def survey(self, data: bytes) -> tuple[Positions, Positions]:
        """Where the records begin, with the end of the last one; and the cells that each has."""
        quotes = self._quotes_of(data)
        starts = _starts(data, _outside(line_ends(data), quotes))
        return starts, np.diff(np.searchsorted(self._separators(data, quotes), starts)) + 1

    def head(self, data: bytes, first_line: int) -> tuple[list[HeadRow], list[int]]:
        """The first records, and where they begin and end. Raises TableFault."""
        starts = _starts(data, _outside(line_ends(data), self._quotes_of(data)))[: HEAD_ROWS + 1]
        starts = starts[: max(HEAD_ROWS_MIN, int(np.searchsorted(starts, HEAD_BYTES))) + 1]
        rows, line = [], first_line
        for start, end in zip(starts[:-1].tolist(), starts[1:].tolist(), strict=True):
            rows.append(HeadRow(line, self._cells(data[start:end], line - first_line)))
            line += count_lines(data[start:end])
        return rows, starts.tolist()

    def checked(self, data: bytes) -> bytes:
        """The records without blanks around quotes. Raises TableFault for a stray quote."""
        quotes = self._quotes_of(data)
        if not len(quotes):
            return data
        if self.is_padded and (b' "' in data or b'" ' in data):
            data = _unpadded(data, quotes)
            quotes = self._quotes_of(data)
        following = np.frombuffer(data + b"\n", np.uint8)[quotes[1::2] + 1]
        stray = np.flatnonzero(~np.isin(following, [*f'{self.separator}\r\n"'.encode()]))
        if len(stray) or len(quotes) % 2:
            opening = quotes[2 * stray[0]] if len(stray) else quotes[-1]
            why = f"a quote is not closed at the end of its cell; {_QUOTE_ADVICE}"
            raise TableFault(why, count_lines(data[:opening]))
        if self.separator == "\t" and self.quotes is None:
            self._check_swallowed(data, quotes)
        return data

    def _check_swallowed(self, data: bytes, quotes: Positions) -> None:
        """TSV is often written without any quoting. Two stray quotes then enclose whole rows."""
        ends = line_ends(data)
        is_inside = np.searchsorted(quotes, ends) % 2 == 1
        if not is_inside.any():
            return
        starts, widths = replace(self, quotes=False).survey(data)
        for start in _starts(data, ends[~is_inside])[
            np.unique(np.cumsum(~is_inside)[is_inside])
        ].tolist():
            first = last = int(np.searchsorted(starts, start))
            while last < len(is_inside) and is_inside[last]:
                last += 1
            if len(self.names) > 1 and widths[first] == widths[last] == len(self.names):
                why = f"quotes enclose whole rows; if that is meant, say --quotes; {_QUOTE_ADVICE}"
                raise TableFault(why, first, "data_file_ambiguous")

    def _without_blank_lines(self, data: bytes) -> bytes:
        """Raises TableFault for other records with too many or too few cells."""
        starts, widths = self.survey(data)
        kept, done = [], 0
        for number in np.flatnonzero(widths != len(self.names)).tolist():
            start, end = starts[number : number + 2].tolist()
            if data[start:end].strip(f" \t\r\n\x1a{self.separator}".encode()):
                raise TableFault(
                    f"it has {widths[number]} values instead of {len(self.names)}: each row needs "
                    "all columns; see also --separator, --skip-rows and --skip-footer",
                    count_lines(data[:start]),
                )
            kept.append(data[done:start])
            if self.keeps_rows and widths[number] > 1:
                kept.append(self.empty_row)
            done = end
        return b"".join((*kept, data[done:]))

    def _cells(self, record: bytes, line: int) -> list[str]:
        cuts = self._separators(record, self._quotes_of(record))
        if len(cuts) >= COLUMNS_MAX:
            why = f"it has {len(cuts) + 1} columns, and the limit is {COLUMNS_MAX}"
            raise TableFault(why, line, "data_file_too_large")
        bounds = zip([-1, *cuts.tolist()], [*cuts.tolist(), len(record)], strict=True)
        cells = (record[start + 1 : end].decode().strip() for start, end in bounds)
        return [
            cell[1:-1].replace('""', '"').strip()
            if self.quotes is not False and len(cell) > 1 and cell[0] == cell[-1] == '"'
            else cell
            for cell in cells
        ]

    def _separators(self, data: bytes, quotes: Positions) -> Positions:
        marks = np.flatnonzero(np.frombuffer(data, np.uint8) == ord(self.separator))
        return _outside(marks, quotes)

    def _quotes_of(self, block: bytes) -> Positions:
        """Positions of the quotes that open or close a text. That of `5" disk` does not."""
        if self.quotes is False or b'"' not in block:
            return np.zeros(0, np.intp)
        octets = np.frombuffer(block, np.uint8)
        quotes = np.flatnonzero(octets == ord('"'))
        borders = f"{self.separator}\r\n".encode()
        opening = quotes[::2]
        if not octets[opening[opening > 0] - 1].tobytes().translate(None, borders + b'"'):
            return quotes
        enclosing, last = array("q"), -2
        for at in quotes.data:
            start = at
            while self.is_padded and start and block[start - 1] == ord(" "):
                start -= 1
            is_first = start == 0 or block[start - 1] in borders
            if len(enclosing) % 2 or is_first or last == at - 1:
                enclosing.append(last := at)
        return np.array(enclosing, np.intp)


def line_ends(block: bytes) -> Positions:
    """Positions of LF, and of CR without LF. A CR at the very end may still get its LF."""
    octets = np.frombuffer(block, np.uint8)
    is_end = octets == ord("\n")
    if b"\r" in block:
        is_end[:-1] |= (octets[:-1] == ord("\r")) & ~is_end[1:]
    return np.flatnonzero(is_end)


def _outside(positions: Positions, quotes: Positions) -> Positions:
    return positions[np.searchsorted(quotes, positions) % 2 == 0] if len(quotes) else positions


def _starts(data: bytes, ends: Positions) -> Positions:
    starts = np.concatenate(([0], ends + 1))
    return starts if starts[-1] == len(data) else np.append(starts, len(data))


def _unpadded(data: bytes, quotes: Positions) -> bytes:
    cuts = [0, *(at + number % 2 for number, at in enumerate(quotes.tolist())), len(data)]
    pieces = (data[start:end] for start, end in pairwise(cuts))
    return b"".join(piece if n % 2 else piece.strip(b" ") for n, piece in enumerate(pieces))


def csv_format(separator: str, options: TableOptions) -> CsvFormat:
    return CsvFormat(separator, options.quotes, not options.exact and separator != " ")


def find_separator(data: bytes, options: TableOptions, *, is_tsv: bool) -> str:
    """The separator that divides the first records evenly, from the earliest one on.

    If none does, the likeliest one: the parser then names the uneven row. Raises TableFault if two
    fit equally well.
    """
    head = data[: max(HEAD_BYTES, data.find(b"\n", 0, 16 * HEAD_BYTES) + 1)]
    if is_tsv and b"\t" in head:
        return "\t"
    tops: dict[str, int] = {}
    weights: dict[str, tuple[bool, int]] = {}
    for separator in filter(lambda mark: mark.encode() in head, SEPARATORS):
        form = csv_format(separator, options)
        widths = _widths(form, head, is_cut=len(head) < len(data))
        if separator == "\t" and len(set(widths)) > 1 and 1 not in widths:
            # Stray quotes must not hide tabs.
            widths = _widths(replace(form, quotes=False), head, is_cut=len(head) < len(data))
        width = usual_width(widths or [1])
        top, count = widths.index(width) if widths else 0, widths.count(width)
        # A few marks in a file with one column do not make a table below a title.
        is_table = width > 2 or (count > max(top, 1) and separator != "|")
        if width > 1 and top + count == len(widths) and (not top or (is_table and not is_tsv)):
            tops[separator] = top if count > 1 or not top else len(widths)
        is_usual = width > 1 and 2 * count > len(widths) > 2
        if widths and (widths[0] > 1 or is_usual) and separator != "|" and not is_tsv:
            weights[separator] = (widths[0] > 1, count * (width - 1))
    best = [mark for mark, top in tops.items() if top == min(tops.values())]
    unquoted = re.sub(rb'"[^"]*"', b"", head)
    best = [mark for mark in best if mark.encode() in unquoted] or best
    if len(set(best) - {"|"}) > 1:
        raise TableFault(
            f"it can be divided at {best[0]!r} and at {best[1]!r}: name the separator with "
            "--separator"
        )
    if best:
        return best[0]
    return max(weights, key=weights.__getitem__, default="\t" if is_tsv else ",")


def _widths(form: CsvFormat, head: bytes, *, is_cut: bool) -> Sequence[int]:
    """Cells of the first records that are not blank."""
    starts, widths = form.survey(head)
    count = min(HEAD_ROWS, max(1, len(widths) - is_cut))
    return [int(widths[n]) for n in range(count) if head[starts[n] : starts[n + 1]].strip()]
