"""Options for every command that reads a table from a file, or writes one.

@app.command()
@spread
def predict(file: Path, reading: TableReading) -> None:
    loaded = load_table(file, reading.options())
"""

import csv
from dataclasses import dataclass
from typing import Annotated, Any, Final

import typer

from p2p_aios.tables.names import column_key
from p2p_aios.tables.options import SKIPPED_MAX, TableOptions

_SEPARATORS: Final = {"tab": "\t", "\\t": "\t", "space": " "}
FormulasOption = Annotated[
    bool,
    typer.Option(
        "--escape-formulas/--keep-formulas",
        help="In CSV, put an apostrophe before a text such as =1+1, which a spreadsheet would run.",
    ),
]
EncodingOption = Annotated[
    str,
    typer.Option(
        metavar="NAME",
        show_default=False,
        help="The table's encoding, such as cp1252. Default: UTF-8, unless one is recorded.",
    ),
]


def _option(*flags: str, **settings: Any) -> Any:
    return typer.Option(
        *flags, show_default=False, rich_help_panel="How to read a table", **settings
    )


@dataclass(frozen=True, slots=True)
class TableReading:
    """The values of these options. Without them, the reader finds out or refuses."""

    separator: Annotated[
        str, _option(metavar="CHARACTER", help="What stands between cells, such as ';' or tab.")
    ] = ""
    decimal: Annotated[str, _option(metavar=".|,", help="The decimal mark of numbers.")] = ""
    encoding: Annotated[
        str, _option(metavar="NAME", help="If not UTF-8. Such as cp1252, utf-16 or shift_jis.")
    ] = ""
    header: Annotated[
        bool | None, _option("--header/--no-header", help="The first row names the columns.")
    ] = None
    names: Annotated[str, _option(metavar="A,B,…", help="Names for all columns.")] = ""
    skip_rows: Annotated[
        int | None, _option(min=0, max=SKIPPED_MAX, metavar="N", help="Lines above the table.")
    ] = None
    skip_footer: Annotated[
        int | None, _option(min=0, max=SKIPPED_MAX, metavar="N", help="Lines below the table.")
    ] = None
    sheet: Annotated[
        str, _option(metavar="NAME", help="The sheet of a workbook, or the file in a zip archive.")
    ] = ""
    day_first: Annotated[
        bool | None, _option("--day-first/--month-first", help="The order in 01/02/2024.")
    ] = None
    quotes: Annotated[
        bool | None, _option("--quotes/--no-quotes", help='Whether " encloses a cell.')
    ] = None
    text: Annotated[
        list[str] | None,
        _option(
            metavar="COLUMN",
            help="Read this column as text. Repeat it for more. A --base reads it.",
        ),
    ] = None
    missing: Annotated[
        list[str] | None,
        _option(metavar="WORD", help="This stands for a missing value. Repeat it for more."),
    ] = None

    def texts_besides(self, label: str) -> list[str]:
        return [name for name in self.text or () if column_key(name) != column_key(label)]

    def options(self) -> TableOptions:
        """Raises Invalid(`table_option_wrong`)."""
        return TableOptions(
            separator=_SEPARATORS.get(self.separator, self.separator),
            decimal=self.decimal,
            encoding=self.encoding,
            header=self.header,
            names=tuple(
                name.strip() for row in csv.reader(self.names.splitlines()) for name in row
            ),
            skip_rows=self.skip_rows,
            skip_footer=self.skip_footer,
            sheet=self.sheet,
            day_first=self.day_first,
            quotes=self.quotes,
            text=tuple(self.text or ()),
            missing=tuple(self.missing or ()),
        )
