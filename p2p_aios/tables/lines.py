"""Cuts CSV and JSON Lines into parts. A part is a range of bytes that holds whole records."""

import codecs
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import starmap
from typing import Final

from p2p_aios.tables.csv_format import (
    HEAD_BYTES,
    HEAD_ROWS_MIN,
    SEPARATORS,
    CsvFormat,
    csv_format,
    find_separator,
    line_ends,
)
from p2p_aios.tables.faults import (
    COLUMNS_MAX,
    NOT_UTF8,
    RECORD_BYTES_MAX,
    TableFault,
    malformed,
    place,
    too_large,
)
from p2p_aios.tables.json_format import JsonLines, find_twin_fractions, has_idle_digits
from p2p_aios.tables.layout import find_layout
from p2p_aios.tables.names import listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.unpacking import PlainFile, count_lines

FIRST_BYTES: Final = 4 << 20
"""Part of the file that decides the types for the pump. Later parts have this size, too."""
TAIL_BYTES: Final = 4 << 20
WIDE_BYTES: Final = 2 << 20
_PREFACE: Final = re.compile(rb'(?:"?sep=([,;\t|])"?(?:\r\n|\r|\n))?[\r\n]*')
"""What may stand before the header: the line `sep=;` of Excel, and empty lines."""
_LINES: Final = CsvFormat("\n", quotes=False)
"""For a file whose separator is not known yet: each line is one cell."""


@dataclass(frozen=True, slots=True)
class LineFile[Form: (CsvFormat, JsonLines)]:
    """The records of a file."""

    file: PlainFile
    form: Form
    start: int
    """Of the first row."""
    end: int

    def next_end(self, start: int, length: int) -> int:
        """End of the last record within about `length` bytes.

        Raises Invalid(`data_file_too_large`).
        """
        while start + length < self.end:
            block = self.file.read(start, start + length)
            if end := self.form.end_of(block):
                return start + end
            self.check_width(start, self.form.width_of(block))
            if length >= RECORD_BYTES_MAX:
                raise too_large(
                    place(self.file.path, self.file.line_at(start)),
                    f"this record is longer than {RECORD_BYTES_MAX >> 20} MiB, or a quote in it is "
                    "not closed",
                )
            length = min(2 * length, RECORD_BYTES_MAX)
        return self.end

    def check_width(self, start: int, cells: int) -> None:
        """Refuse a record by its beginning: each of its cells would cost time and memory."""
        if cells > COLUMNS_MAX:
            where = place(self.file.path, self.file.line_at(start))
            raise too_large(where, f"it has more than the limit of {COLUMNS_MAX} columns")

    def ranges(self) -> Iterator[tuple[int, int]]:
        """Start and end of all parts; of one at least."""
        start = self.start
        while (end := self.next_end(start, FIRST_BYTES)) < self.end:
            yield start, end
            start = end
        yield start, end

    def first_part(self, length: int = 0) -> bytes:
        return self.read(self.start, self.next_end(self.start, length or FIRST_BYTES))

    def read(self, start: int, end: int) -> bytes:
        """Raises Invalid(`data_file_malformed`) for what is not UTF-8."""
        data = self.file.read(start, end)
        try:
            if not data.isascii():
                data.decode()
        except UnicodeDecodeError as error:
            line = self.file.line_at(start + error.start)
            raise malformed(place(self.file.path, line), NOT_UTF8) from None
        return data

    @contextmanager
    def placing(self, start: int) -> Iterator[None]:
        """Gives file and line to the faults of the part that begins here."""
        try:
            yield
        except TableFault as fault:
            raise fault.at(self.file.path, self.file.line_at(start)) from None

    def locate(self, start: int, data: bytes, row: int, column: str) -> str:
        """Names the place of a row of a part."""
        lines = self.form.lines_of(data)
        line = self.file.line_at(start) + int(lines[min(row, len(lines) - 1)])
        return place(self.file.path, line, column)


def open_json(
    file: PlainFile, options: TableOptions, notes: list[str] | None = None
) -> LineFile[JsonLines]:
    """Find the records. With `notes`, also tell which of their numbers become one float."""
    records = LineFile(file, JsonLines(), *_bounds(file, options))
    if notes is None or not any(map(has_idle_digits, starmap(file.read, records.ranges()))):
        return records
    if names := find_twin_fractions(starmap(records.read, records.ranges())):
        notes.append(
            f"{file.path}: in {listed(names)}, different numbers are read as one value, as 1.10 "
            "and 1.1 are; if they are codes, put them in quotes, and name the column with --text"
        )
    return records


def open_csv(
    file: PlainFile,
    options: TableOptions,
    notes: list[str],
    *,
    is_strict: bool = False,
    keeps_apart: bool = True,
    keeps_rows: bool = False,
) -> LineFile[CsvFormat]:
    """Finds separator, quoting and header. Raises as `find_layout`."""
    start, end = _bounds(file, options)
    preface = _PREFACE.match(file.read(start, min(end, start + HEAD_BYTES)))
    assert preface is not None, "an empty preface always matches"
    lines = LineFile(file, _LINES, start + preface.end(), end)
    _check_long_header(lines, options)
    data = lines.first_part(2 * HEAD_BYTES)
    # Long rows need more bytes, until there are some of them.
    length = 2 * HEAD_BYTES if count_lines(data) > HEAD_ROWS_MIN else FIRST_BYTES
    with lines.placing(lines.start):
        separator = options.separator or (preface[1] or b"").decode()
        is_tsv = file.name.suffix.lower() in (".tsv", ".tab")
        form = csv_format(separator or find_separator(data, options, is_tsv=is_tsv), options)
        if form.separator == "\t" and form.quotes is None and _has_bare_quotes(lines, form):
            notes.append(f"{file.path}: quotes are read as characters; if not, say --quotes")
            form = replace(form, quotes=False)
        data = replace(lines, form=form).first_part(length)
        head, starts = form.head(data, file.line_at(lines.start))
        form.checked(data[: starts[-1]])
    layout = find_layout(
        file.path, head, options, notes, is_strict=is_strict, keeps_apart=keeps_apart
    )
    is_guess = form.separator == "\t" and form.quotes is None and len(layout.names) == 1
    if is_guess and len(form.survey(data)[1]) < len(_LINES.survey(data)[1]):
        notes.append(f"{file.path}: quotes join several lines; if not, say --no-quotes")
    form = replace(form, names=layout.names, keeps_rows=keeps_rows)
    return LineFile(file, form, lines.start + starts[layout.first], end)


def _check_long_header(lines: LineFile[CsvFormat], options: TableOptions) -> None:
    """Raises Invalid(`data_file_too_large`) early, if the first line begins with too many cells."""
    start = lines.file.read(lines.start, lines.start + WIDE_BYTES)
    if len(start) < WIDE_BYTES or count_lines(start):
        return
    for separator in options.separator or SEPARATORS:
        lines.check_width(lines.start, csv_format(separator, options).width_of(start))


def _has_bare_quotes(lines: LineFile[CsvFormat], form: CsvFormat) -> bool:
    """Whether the first part of a TSV file is a table only if its quotes enclose nothing."""
    data = lines.first_part()
    if b'"' not in data:
        return False
    widths = replace(form, quotes=False).survey(data)[1]
    widths = widths[widths > 1]
    if len(widths) and widths.min() < widths.max():
        return False
    whole = data if lines.start + len(data) == lines.end else data[: form.end_of(data)] or data
    try:
        replace(form, names=("",) * int(widths.max(initial=1))).checked(whole)
    except TableFault:
        return True
    return False


def _bounds(file: PlainFile, options: TableOptions) -> tuple[int, int]:
    """Start and end of the file without a byte order mark, and without the lines to skip."""
    start = len(codecs.BOM_UTF8) if file.read(0, 3) == codecs.BOM_UTF8 else 0
    end = file.size
    if options.skip_rows:
        ends = line_ends(file.read(start, start + TAIL_BYTES))
        if len(ends) < options.skip_rows:
            raise malformed(file.path, "nothing is left after --skip-rows")
        start += int(ends[options.skip_rows - 1]) + 1
    if options.skip_footer:
        begin = max(start, end - TAIL_BYTES)
        tail = file.read(begin, end).rstrip()
        if count_lines(tail) < options.skip_footer:
            raise malformed(file.path, "nothing is left before --skip-footer")
        end = begin + int(line_ends(tail)[-options.skip_footer]) + 1
    return start, end
