"""Options that say how a table becomes the rows of a contributor or examiner."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec.cid import parse_cid
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from compute.contributor.data.origin import DataOrigin

_PANEL = "If your data is a table or a dataset"
DataOption = Annotated[
    str,
    typer.Option(
        metavar="FILE|DATASET|CID",
        help="Your data: a table such as CSV, Excel or Parquet, an .npz file with x (rows × "
        "columns) and y (class numbers), the folder of a dataset, or a dataset on the storage "
        "network.",
    ),
]


def parse_data(text: str) -> Path | Cid:
    """A path, or the CID of an object. Raises Invalid(`cid_malformed`)."""
    is_path = "/" in text or "." in text or Path(text).exists()
    return Path(text) if is_path else parse_cid(text)


@dataclass(frozen=True, slots=True)
class DataOptions:
    """The values of these options."""

    label: Annotated[
        str,
        typer.Option(
            metavar="COLUMN",
            help="The only column that tasks may predict. Tasks without features need it.",
            rich_help_panel=_PANEL,
        ),
    ] = ""
    table: Annotated[
        str,
        typer.Option(help="Table to train with, if there are several.", rich_help_panel=_PANEL),
    ] = ""
    left_out: Annotated[
        list[str] | None,
        typer.Option(
            "--leave-out",
            metavar="COLUMN",
            help="No task may read this column. Repeat it for more.",
            rich_help_panel=_PANEL,
        ),
    ] = None
    classes: Annotated[
        list[str] | None,
        typer.Option(
            "--class",
            metavar="VALUE",
            help="For tasks without features: a value of the label. Name all of them, in the "
            "order of the task's classes. Default: numbers stay as they are, and words are sorted.",
            rich_help_panel=_PANEL,
        ),
    ] = None

    memory: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=1 << 20,
            metavar="GIB",
            help="GiB that its rows may need. Default: half of this machine's memory.",
            rich_help_panel=_PANEL,
        ),
    ] = None

    def origin(self, place: Path | Cid, reading: TableReading) -> "DataOrigin":
        """Raises Invalid(`table_option_wrong`)."""
        from compute.contributor.data.origin import DataOrigin
        from compute.contributor.data.row_memory import default_limit
        from compute.contributor.data.tables import TableUse

        use = TableUse(
            self.table or reading.sheet,
            self.label,
            tuple(self.left_out or ()),
            tuple(self.classes or ()),
        )
        bytes_max = default_limit()
        if self.memory is not None:
            bytes_max = self.memory << 30
        return DataOrigin(place, use, current().rpc, current().token, bytes_max, reading.options())
