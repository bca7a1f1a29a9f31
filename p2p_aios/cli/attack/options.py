"""Options of `aios attack` for tasks on a chain in one process. A running testnet has its own
settings."""

from collections.abc import Sequence
from dataclasses import dataclass, fields
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final

import typer

RULES: Final = ("mean", "median", "krum", "default")


class Grid(StrEnum):
    """Sets of settings from the literature."""

    BYZFL = "byzfl"


@dataclass(frozen=True, slots=True)
class TrialOptions:
    """The values of these options. None means the default."""

    rule: Annotated[
        list[str] | None,
        typer.Option(help=f"Aggregation rule, or `all`. Repeatable. Default: {', '.join(RULES)}."),
    ] = None
    honest: Annotated[
        int | None,
        typer.Option(min=1, max=60, help="Honest contributors. Default: 8."),
    ] = None
    spread: Annotated[
        str | None,
        typer.Option(
            help="How rows are divided: dirichlet:ALPHA, or gamma:SHARE of rows at random. "
            "Default: dirichlet:0.5."
        ),
    ] = None
    seeds: Annotated[
        int | None,
        typer.Option(min=1, max=100, help="Repetitions. Default: 1; in a grid, 3."),
    ] = None
    grid: Annotated[
        Grid | None,
        typer.Option(
            help="Show the worst attack for 1 to 4 attackers beside 10 honest contributors, with "
            "even and uneven data. Takes minutes for each rule."
        ),
    ] = None
    peer: Annotated[
        bool | None,
        typer.Option(
            "--peer",
            help="In the grid, also show the rules of the library ByzFL. All rules train without a "
            "chain, so nobody is paid.",
        ),
    ] = None
    report: Annotated[
        Path | None,
        typer.Option(help="With --peer: also write the results to this file, as Markdown."),
    ] = None
    output: Annotated[
        Path | None,
        typer.Option("--output", "-o", help="Also draw the tables: .png, .svg or .pdf."),
    ] = None
    file: Annotated[
        Path | None,
        typer.Option(help="File for the results, from which an interrupted run continues."),
    ] = None

    def grid_shares(self, defaults: Sequence[float]) -> Sequence[float]:
        """γ of the rows: that of `spread`, or the defaults. Refuses what a grid ignores."""
        if self.honest is not None:
            raise typer.BadParameter("--honest does not work with --grid")
        if self.spread is None:
            return defaults
        kind, _, share = self.spread.partition(":")
        try:
            found = float(share)
        except ValueError:
            kind = ""
        if kind != "gamma":
            raise typer.BadParameter("--grid needs a --spread of the form gamma:SHARE")
        return (found,)

    def refuse_all(self) -> None:
        """Refuse these options on a testnet."""
        for field in fields(self):
            if getattr(self, field.name) is not None:
                raise typer.BadParameter(f"--{field.name} does not work with --testnet")
