"""The options that name a contributor's tables, and map their columns and codes."""

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from typer import Option

from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.worker.options import parse_data
from p2p_aios.types.sites import DEFAULT_TABLE

if TYPE_CHECKING:
    from compute.contributor.api import SiteData


@dataclass(frozen=True, slots=True)
class SiteTableOptions:
    HEADING = "Your data, with its own columns and codes"

    data: Annotated[
        list[str] | None,
        Option(
            metavar="[NAME=]FILE|DATASET|CID",
            help="Your data: a table such as CSV, Excel or Parquet, an .npz file with x (rows × "
            "columns) and y (class numbers), the folder of a dataset, or a dataset on the storage "
            "network. Repeat it with names for more tables; that publishes their columns' names. "
            "Only --allow-batch and --app work without it.",
        ),
    ] = None
    mapping: Annotated[
        list[str] | None,
        Option(metavar="[NAME=]FILE", help="A TOML file for the first table, or the named one."),
    ] = None
    rename: Annotated[
        list[str] | None,
        Option(metavar="OWN=COMMON", help="A column of the first table. Repeat it for more."),
    ] = None
    recode: Annotated[
        list[str] | None,
        Option(metavar="COLUMN:OWN=COMMON", help="A code in the first table. Repeat it for more."),
    ] = None

    def add_to(self, data: "SiteData") -> "SiteData":
        """Raises typer.BadParameter."""
        from compute.contributor.api import parse_recode, parse_rename

        if not self.data:
            return data
        named = [_split_name(text, DEFAULT_TABLE) for text in self.data]
        places, first = {name: checked(parse_data)(text) for name, text in named}, named[0][0]
        if len(places) < len(named):
            raise typer.BadParameter("each table needs a name of its own: --data labs=lab.csv")
        files = (_split_name(text, first) for text in self.mapping or ())
        return replace(
            data,
            tables=places,
            mappings=tuple((name, Path(file)) for name, file in files),
            renamed=tuple(map(checked(parse_rename), self.rename or ())),
            recoded=tuple(map(checked(parse_recode), self.recode or ())),
        )


def _split_name(text: str, default: str) -> tuple[str, str]:
    """A path that exists stays one, such as `year=2024/rows.parquet`."""
    name, _, rest = text.partition("=")
    is_path = not rest or "/" in name or os.path.exists(text)
    return (default, text) if is_path else (name, os.path.expanduser(rest))
