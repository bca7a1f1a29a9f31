"""`aios attack`: what hostile contributors do to a model, and what they earn."""

from collections.abc import Sequence
from dataclasses import asdict, dataclass, fields
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.bases import choose_label
from p2p_aios.cli.shell.files import TablesOption
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import current
from p2p_aios.system.terminal import warn
from testnet.folder.layout import DEFAULT_ROOT

RULES: Final = ("mean", "median", "krum", "default")


class Grid(StrEnum):
    """Sets of settings from the literature."""

    BYZFL = "byzfl"


@dataclass(frozen=True, slots=True)
class TrialOptions:
    """Options for tasks on a chain in one process, not on a testnet. None means the default."""

    HEADING = "Trials without a testnet"
    rule: Annotated[
        list[str] | None,
        typer.Option(help=f"Aggregation rule, or `all`. Repeatable. Default: {', '.join(RULES)}."),
    ] = None
    honest: Annotated[
        int | None,
        typer.Option(min=1, max=60, help="Honest contributors. Default: 8; with --base, 4."),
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
    output: TablesOption = None
    file: Annotated[
        Path | None,
        typer.Option(help="File for the results, from which an interrupted run continues."),
    ] = None

    def grid_shares(self) -> Sequence[float] | None:
        """γ of the rows: that of `spread`, if any. Refuses what a grid ignores."""
        if self.honest is not None:
            raise typer.BadParameter("--honest does not work with --grid")
        if self.spread is None:
            return None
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


@dataclass(frozen=True, slots=True)
class TextOptions:
    """Options for a fine-tuning in place of the digits."""

    HEADING = "A fine-tuning in place of the digits"
    base: Annotated[
        str | None, typer.Option(metavar="MODEL", help="Fine-tune this encoder on --table.")
    ] = None
    table: Annotated[Path | None, typer.Option(help="With --base: texts and their classes.")] = None
    test: Annotated[
        Path | None, typer.Option(help="With --base: test rows. Default: some are held back.")
    ] = None
    label: Annotated[str, typer.Option(metavar="COLUMN", help="With --base: the classes.")] = ""
    text: Annotated[str, typer.Option(metavar="COLUMN", help="With --base: the texts.")] = ""

    def fields(self) -> dict[str, str]:
        """Of a `Trial`. Raises as `open_pretrained` and `load_table`."""
        if self == TextOptions():
            return {}
        if not (self.base and self.table and self.label):
            raise typer.BadParameter("a fine-tuning needs --base, --table and --label")
        from testnet.lab.attack.series import name_texts

        choose_label(self.label, self.base)
        return name_texts(**{name: str(value or "") for name, value in asdict(self).items()})


app = typer.Typer(add_completion=False)


@app.command()
@spread
def attack(
    options: TrialOptions,
    texts: TextOptions,
    attack: Annotated[
        list[str] | None, typer.Option(help="Run only this attack. Repeat it for several.")
    ] = None,
    hostile: Annotated[
        int | None,
        typer.Option(min=1, max=30, help="Attackers. Default: 2; on a testnet or with --base, 1."),
    ] = None,
    rounds: Annotated[int, typer.Option(min=1, max=1000, help="Rounds of each task.")] = 8,
    is_live: Annotated[
        bool,
        typer.Option("--testnet", help="Attack the running testnet, with real contributors."),
    ] = False,
    root: Annotated[Path, typer.Option("--dir", help="Folder of the testnet.")] = DEFAULT_ROOT,
    _json: JsonOption = False,
) -> None:
    """Attack learning tasks, and show the accuracy and the income of the attackers.

    \b
    aios attack
    aios attack --rule all --seeds 3 -o attacks.png
    aios attack --attack sign-flip --attack sybil --hostile 4
    aios attack --grid byzfl --rule default
    aios attack --grid byzfl --rule default --peer
    aios attack --testnet --attack sign-flip
    aios attack --base sentence-transformers/all-MiniLM-L6-v2 --table train.csv --label category
    """
    from p2p_aios.cli.attack.showing import show_findings
    from testnet.lab.attack.series import Series, play_attacks, play_beside, play_grid, play_live

    if texts != TextOptions() and (is_live or options.grid is not None):
        raise typer.BadParameter("a fine-tuning does not work with --testnet or --grid")
    rules = options.rule or (["default"] if texts.base else [*RULES])
    series = Series(rules, rounds, options.seeds, options.file, open_progress)
    if is_live:
        options.refuse_all()
        findings = play_live(root, attack, hostile or 1, rounds, warn)
    elif options.grid is None:
        if options.peer:
            raise typer.BadParameter("--peer works only with --grid")
        findings = play_attacks(
            series, attack, options.honest, hostile, options.spread, texts.fields()
        )
    elif attack or hostile:
        raise typer.BadParameter("--grid has its own attacks and numbers of attackers")
    elif options.peer:
        findings = play_beside(series, options.grid_shares(), current().home)
    else:
        findings = play_grid(series, options.grid_shares())
    show_findings(findings, options.report, options.output)
