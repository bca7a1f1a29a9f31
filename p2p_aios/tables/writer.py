"""The one writer of CSV, TSV and JSON Lines. What it writes, the reader reads back."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from json.encoder import encode_basestring
from typing import IO, Final

import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.tables.names import listed
from p2p_aios.tables.notations import matches
from p2p_aios.tables.texts import cell_texts, is_text, json_texts

BATCH_ROWS: Final = 1 << 15
_FORMULA: Final = r"^([\t\r]|[\s\pZ]*[-=+@＝＋－＠])"
"""How a cell begins that a spreadsheet may run, whether it is in quotes or not."""
_HARMLESS: Final = r"^ *[-+]((\d+\.?\d*|\.\d+)([eE][-+]?\d+)?)? *$"
_LIKE_ROWS: Final = r"\t[^\r\n]*[\r\n]|[\r\n][^\r\n]*\t"


class CsvWriter:
    """Writes the header at once, and then rows. NULL is nothing, and an empty text is `""`."""

    def __init__(
        self,
        file: IO[bytes],
        names: Sequence[str],
        *,
        separator: str = ",",
        quotes_all: bool = False,
        escapes_formulas: bool = False,
    ) -> None:
        """quotes_all: each text gets quotes, also if it needs none. escapes_formulas: a text that
        a spreadsheet would run gets an apostrophe in front."""
        self._file, self._names, self._separator = file, names, separator
        self._quotes_all, self._escapes_formulas = quotes_all, escapes_formulas
        self._has_inner_rows = False
        header = pa.chunked_array([names], pa.large_string())
        self._formulas = dict.fromkeys(header.filter(_is_formula(header)).to_pylist(), 1)
        """How many each column has, its name included."""
        # The header tells the reader the separator, so no other one may stand bare in it.
        cells = self._quoted(_escaped(header) if escapes_formulas else header, ",;|")
        file.write(separator.join(cells.to_pylist()).encode() + b"\n")

    def write(self, rows: pa.Table) -> None:
        """rows: with the columns in the order of the names."""
        for batch in _batches(rows):
            cells = map(self._cells, self._names, batch.columns)
            lines = pc.binary_join_element_wise(
                *cells, _text(self._separator), null_handling="replace"
            )
            self._file.write("\n".join(lines.to_pylist()).encode() + b"\n")

    @property
    def notes(self) -> list[str]:
        """What the user must know of the rows so far."""
        notes = []
        if self._formulas:
            cells = f"cells in {listed(list(self._formulas))} ({sum(self._formulas.values()):,})"
            notes.append(
                f"{cells} begin like formulas, and got an apostrophe in front; see --keep-formulas"
                if self._escapes_formulas
                else f"{cells} begin like formulas, which a spreadsheet would run; for a file that "
                "is safe to open there, say --escape-formulas"
            )
        if self._has_inner_rows:
            notes.append("cells with tabs and line breaks look like rows: read it with --quotes")
        return notes

    def _cells(self, name: str, column: pa.ChunkedArray) -> pa.ChunkedArray:
        texts = cell_texts(column)
        if not is_text(column.type) or column.null_count == len(column):
            return texts
        if formulas := pc.sum(_is_formula(texts)).as_py():
            self._formulas[name] = self._formulas.get(name, 0) + formulas
            texts = _escaped(texts) if self._escapes_formulas else texts
        if self._separator == "\t" and pc.any(matches(texts, _LIKE_ROWS)).as_py():
            self._has_inner_rows = True
        return self._quoted(texts, "" if self._separator == "\t" else ",;")

    def _quoted(self, texts: pa.ChunkedArray, marks: str) -> pa.ChunkedArray:
        """marks: further characters that need quotes."""
        quote = _text('"')
        doubled = pc.replace_substring(texts, '"', '""')
        enclosed = pc.binary_join_element_wise(quote, doubled, quote, _text(""))
        if self._quotes_all:
            return enclosed
        return pc.if_else(matches(texts, rf'["\t\r\n{marks}]|^ *$'), enclosed, texts)


def write_json_lines(
    file: IO[bytes], parts: Iterable[pa.Table], numbers: Collection[str] = ()
) -> None:
    """One object for each row. numbers: columns whose decimals are numbers instead of texts."""
    for rows in parts:
        keys = [encode_basestring(name) + ": " for name in rows.column_names]
        for batch in _batches(rows):
            columns = [
                json_texts(cells, is_decimal_bare=name in numbers)
                for name, cells in zip(batch.column_names, batch.columns, strict=True)
            ]
            for values in zip(*columns, strict=True):
                file.write(f"{{{', '.join(map(str.__add__, keys, values))}}}\n".encode())


def _batches(rows: pa.Table) -> Iterator[pa.Table]:
    return (rows.slice(start, BATCH_ROWS) for start in range(0, rows.num_rows, BATCH_ROWS))


def _is_formula(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    begins = matches(texts, _FORMULA)
    return pc.and_not(begins, matches(texts, _HARMLESS)) if pc.any(begins).as_py() else begins


def _escaped(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    return pc.if_else(_is_formula(texts), pc.utf8_replace_slice(texts, 0, 0, "'"), texts)


def _text(text: str) -> pa.Scalar:
    return pa.scalar(text, pa.large_string())
