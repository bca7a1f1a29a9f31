"""What a user can say about a file. Whatever is left open, the reader finds out or refuses."""

import codecs
import re
from dataclasses import dataclass, replace
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid

SKIPPED_MAX: Final = 10_000
OptionText = Annotated[str, Size(0, 1 << 20)]
OptionTexts = Annotated[tuple[OptionText, ...], Size(0, 1 << 16)]
SkippedRows = Annotated[int, Range(0, SKIPPED_MAX)]


@dataclass(frozen=True, slots=True)
class TableOptions:
    """How to read a table. Raises Invalid(`table_option_wrong`)."""

    separator: OptionText = ""
    """The character between the cells of CSV."""
    decimal: OptionText = ""
    """`.` or `,`. The other one may then stand between thousands."""
    encoding: OptionText = ""
    """A name that Python knows, such as `cp1250`. Empty: UTF-8."""
    header: bool | None = None
    """Whether the first row of the table names the columns."""
    names: OptionTexts = ()
    """Names of all columns. They replace those of a header."""
    skip_rows: SkippedRows | None = None
    """Lines above the table."""
    skip_footer: SkippedRows | None = None
    """Lines below the table, without the empty ones at the end."""
    sheet: OptionText = ""
    """The sheet of a workbook, the file in a zip archive, or the table of a dataset."""
    day_first: bool | None = None
    """Whether 01/02/2024 is in February."""
    quotes: bool | None = None
    """Whether `"` encloses a cell of CSV. False: it is a character like others."""
    text: OptionTexts = ()
    """Columns that are read as text."""
    missing: OptionTexts = ()
    """Words that stand for a missing value, in all columns."""
    exact: bool = False
    """Change no value, as the pump needs it. Blanks around text, `NA`, `1,5` and rows of empty
    cells then stay as they are, and an ambiguous column is text instead of an error."""

    def __post_init__(self) -> None:
        separator = self.separator
        if len(separator) > 1 or not separator.isascii() or separator in ('"', "\r", "\n", "\0"):
            raise _wrong("--separator must be one ASCII character such as `;`, or `tab`")
        if self.decimal not in ("", ".", ","):
            raise _wrong("--decimal must be `.` or `,`")
        if not all(0 <= (rows or 0) <= SKIPPED_MAX for rows in (self.skip_rows, self.skip_footer)):
            raise _wrong(f"--skip-rows and --skip-footer must be from 0 to {SKIPPED_MAX}")
        try:
            codecs.getincrementaldecoder(self.encoding or "utf-8")
            "".encode(self.encoding or "utf-8")  # Refuses codecs such as `hex`.
        except LookupError, ValueError:
            raise _wrong("--encoding must be a name such as utf-8, cp1252 or shift_jis") from None

    def with_encoding(self, encoding: str) -> "TableOptions":
        """The options of stored work, for a file that may have another encoding than they name."""
        return replace(self, encoding=encoding or self.encoding)


def _wrong(why: str) -> Invalid:
    return Invalid("table_option_wrong", why)


DEFAULT_OPTIONS: Final = TableOptions()
AS_TEXT_ADVICE: Final = re.compile(
    r"\b(?P<lead>say|(?:apart|as text,|keep the column|name it|name the column) with) --text"
    r"(?: (?P<column>(?:'[^']*'|\"'\"|[\w@%+=:./-])+(?<![:.])))?"
)
"""Finds the advice to give `TableOptions.text`, for callers who have no flags. Elsewhere, `--text`
names the column that a model reads."""
