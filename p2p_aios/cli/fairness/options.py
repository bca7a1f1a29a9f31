"""Options that say what fairness is measured by."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.model.options import ModelFlags
from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.files import check_picture
from p2p_aios.ledger.fairness.report import GROUP_ROWS_MIN
from p2p_aios.scales import parse_scaled
from p2p_aios.types.learning import METRIC_ONE

if TYPE_CHECKING:
    from p2p_aios.sdk import Client

StandardOption = Annotated[
    int,
    typer.Option(min=1, max=2**64 - 1, metavar="NUMBER", help="As `aios fairness list` shows it."),
]
RecordArgument = Annotated[
    str,
    typer.Argument(metavar="MODEL", help="A name, a number, the id of a task, or a model folder."),
]


async def find_number(client: "Client", model: str) -> int:
    """Of the record that a `RecordArgument` means."""
    from compute.sdk.naming import find_model

    return (await find_model(client, model, own_keys(), on_warning=warn)).number


def parse_limit(text: str, flag: str) -> int | None:
    """Raises Invalid(`number_malformed`)."""
    return None if text.strip().lower() == "none" else parse_scaled(text, METRIC_ONE, flag)


PlotOption = Annotated[
    Path | None,
    typer.Option(metavar="FILE", callback=check_picture, help="Also draw it: .png, .svg or .pdf."),
]


@dataclass(frozen=True, slots=True)
class GroupOptions:
    """The groups, and f_ideal."""

    HEADING = "Groups and ideal decisions"
    groups: Annotated[
        list[str] | None,
        typer.Option(
            "--group",
            metavar="COLUMN",
            help="A sensitive column: sex, race=White,Black or age:30,50. Repeat it for more.",
        ),
    ] = None
    positive: Annotated[
        str | None,
        typer.Option(
            metavar="CLASS",
            help="The decision whose rates are compared. For a regression: from this number on.",
        ),
    ] = None
    ideal_table: Annotated[
        Path | None,
        typer.Option(
            metavar="TABLE",
            help="Ideal decisions in place of the label: its column, and columns to find them by.",
        ),
    ] = None
    ideal_model: Annotated[
        str | None,
        typer.Option(metavar="MODEL", help="A model whose decisions are the ideal ones."),
    ] = None
    group_rows: Annotated[
        int, typer.Option(min=1, max=1 << 20, metavar="N", help="A smaller group is not compared.")
    ] = GROUP_ROWS_MIN

    def describe_ideal(self, label: str) -> str:
        if self.ideal_model is not None:
            return f"the model {self.ideal_model}"
        return f"the column {label}" + (f" of {self.ideal_table}" if self.ideal_table else "")

    def ideal(self, modules: list[str] | None = None) -> Any:
        """As the SDK takes it. modules: those that a reference model may run."""
        if self.ideal_model is None:
            return self.ideal_table
        if self.ideal_table is not None:
            raise typer.BadParameter("give either --ideal-table or --ideal-model")
        return ModelFlags(modules=modules).load(self.ideal_model)
