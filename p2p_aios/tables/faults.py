"""The limits of the reader, and its errors. A message names a place, and never repeats a value."""

import shlex
from pathlib import Path
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

COLUMNS_MAX: Final = 1 << 16
RECORD_BYTES_MAX: Final = 64 << 20
"""Of a line, or of the lines that quotes hold together."""
UNPACKED_BYTES_MAX: Final = 256 << 30
LOADED_BYTES_MAX: Final = 4 << 30
"""Of a table that is read into memory as a whole, unpacked."""
LOADED_ROWS_MAX: Final = 100_000_000
LOADED_CELLS_MAX: Final = 1_000_000_000
NOT_UTF8: Final = (
    "it is not UTF-8 text: save it as UTF-8, or name its encoding with --encoding, such as cp1252, "
    "cp1250 or utf-16"
)


class TableFault(Exception):
    """Something is wrong in a piece of a file. Whoever cut the piece adds file and line."""

    def __init__(self, why: str, line: int = 0, code: str = "data_file_malformed") -> None:
        super().__init__(why)
        self.why, self.code = why, code
        self.line = line
        """Lines of the piece before the fault."""

    def at(self, path: Path, first_line: int) -> Invalid:
        return Invalid(self.code, f"{place(path, first_line + self.line)}: {self.why}")


def place(path: Path, line: int, column: str | None = None, unit: str = "line") -> str:
    """Such as `sales.csv, line 7, column 'amount'`."""
    return f"{path}, {unit} {line}" + ("" if column is None else f", column {quoted(column)}")


def as_argument(name: str) -> str:
    """A name as one would type it after an option."""
    return shlex.quote(name) if name.isprintable() and quoted(name) == repr(name) else "COLUMN"


def malformed(where: object, why: str) -> Invalid:
    return Invalid("data_file_malformed", f"{where}: {why}")


def ambiguous(where: object, why: str) -> Invalid:
    return Invalid("data_file_ambiguous", f"{where}: {why}")


def too_large(where: object, why: str) -> Invalid:
    return Invalid("data_file_too_large", f"{where}: {why}")


def unfit_value(where: str, column: str, other_way: str = "") -> Invalid:
    return Invalid(
        "value_unfit",
        f"{where}: this value does not fit to the type of those above it: correct it, or read the "
        f"column as text, with --text {as_argument(column)}{other_way}",
    )


def check_columns(where: object, columns: int) -> None:
    """Raises Invalid(`data_file_too_large`)."""
    if columns > COLUMNS_MAX:
        raise too_large(where, f"it has {columns} columns, and the limit is {COLUMNS_MAX}")


def check_loaded(path: Path, rows: int, columns: int, size: int = 0) -> None:
    """Raises Invalid(`data_file_too_large`) for a table that is too large for memory."""
    check_columns(path, columns)
    if rows > LOADED_ROWS_MAX or rows * columns > LOADED_CELLS_MAX or size > LOADED_BYTES_MAX:
        raise too_large(
            path,
            f"a table in memory can have {LOADED_ROWS_MAX:,} rows, {LOADED_CELLS_MAX:,} cells and "
            f"{LOADED_BYTES_MAX >> 30} GiB: divide it",
        )
