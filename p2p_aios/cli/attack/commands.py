"""`aios attack`: what hostile contributors do to a model, and what they earn."""

import os
from collections.abc import Sequence
from dataclasses import asdict, dataclass, fields
from enum import StrEnum
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.bases import choose_label
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import current, reopen_session
from p2p_aios.system.paths import find_home
from p2p_aios.system.terminal import warn
from testnet.folder.layout import DEFAULT_ROOT, Layout, layout_at

if TYPE_CHECKING:
    from testnet.lab.attack.heat_map import HeatMap
    from testnet.lab.attack.results import Results
    from testnet.lab.attack.trial import Trial

TESTNET_ATTACKS: Final = ("sign-flip", "half-time")
"""Attacks on a testnet if the user names none. Each takes about a minute."""
TEXT_ATTACKS: Final = ("sign-flip", "label-flip", "stale-best")
"""The same for a fine-tuning. Each takes minutes."""
RULES: Final = ("mean", "median", "krum", "default")


class Grid(StrEnum):
    """Sets of settings from the literature."""

    BYZFL = "byzfl"


@dataclass(frozen=True, slots=True)
class TrialOptions:
    """Options for tasks on a chain in one process, not on a testnet. None means the default."""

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


@dataclass(frozen=True, slots=True)
class TextOptions:
    """Options for a fine-tuning in place of the digits."""

    base: Annotated[
        str | None, typer.Option(metavar="MODEL", help="Fine-tune this encoder on --table.")
    ] = None
    table: Annotated[Path | None, typer.Option(help="With --base: texts and their classes.")] = None
    test: Annotated[
        Path | None, typer.Option(help="With --base: test rows. Default: some are held back.")
    ] = None
    label: Annotated[str, typer.Option(metavar="COLUMN", help="With --base: the classes.")] = ""
    text: Annotated[str, typer.Option(metavar="COLUMN", help="With --base: the texts.")] = ""

    def fields(self) -> dict[str, Any]:
        """Of a `Trial`. Raises as `open_pretrained` and `load_table`."""
        if self == TextOptions():
            return {}
        if not (self.base and self.table and self.label):
            raise typer.BadParameter("a fine-tuning needs --base, --table and --label")
        from compute.pretrained.bases import open_base
        from p2p_aios.tables.reader import read_table

        choose_label(self.label, self.base)
        digest = sha256(open_base(self.base).base.id)
        for path in filter(None, (self.table, self.test)):
            digest.update(repr(read_table(path).to_pydict()).encode())
        named = {name: str(value or "") for name, value in asdict(self).items()}
        return named | {"content": digest.hexdigest()}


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
    as_json: JsonOption = False,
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
    reopen_session(None, as_json)
    if texts != TextOptions() and (is_live or options.grid is not None):
        raise typer.BadParameter("a fine-tuning does not work with --testnet or --grid")
    if is_live:
        options.refuse_all()
        _attack_testnet(layout_at(root), attack or [*TESTNET_ATTACKS], hostile or 1, rounds)
    elif options.grid is not None:
        if attack or hostile:
            raise typer.BadParameter("--grid has its own attacks and numbers of attackers")
        (_play_beside if options.peer else _play_grid)(options, rounds)
    elif options.peer:
        raise typer.BadParameter("--peer works only with --grid")
    else:
        _play_attacks(options, attack, hostile, rounds, texts.fields())


def _play_attacks(
    options: TrialOptions,
    named: list[str] | None,
    hostile: int | None,
    rounds: int,
    texts: dict[str, Any],
) -> None:
    from testnet.lab.attack.tables import accuracy_map, cells_json, cells_of, income_map
    from testnet.lab.attack.trial import ABSENT, HONEST, Trial
    from testnet.lab.strategies.catalogue import ATTACKS

    file_format = picture_format(options.output) if options.output else ""
    attacks = list(named or (TEXT_ATTACKS if texts else ATTACKS))
    rules = ["default"] if texts and not options.rule else _rules(options)
    honest, hostile = options.honest or (4 if texts else 8), hostile or (1 if texts else 2)
    division = options.spread or "dirichlet:0.5"
    trials = [
        Trial(name, attack, honest, hostile, division, rounds, seed, **texts)
        for seed in range(options.seeds or 1)
        for attack in (ABSENT, HONEST, *attacks)
        for name in rules
    ]
    cells = cells_of(_run(trials, options.file))
    maps = [accuracy_map(cells, attacks, rules), income_map(cells, attacks, rules)]
    _show(cells_json(cells), maps, options.output, file_format)


def _play_grid(options: TrialOptions, rounds: int) -> None:
    from testnet.lab.attack import grid

    file_format = picture_format(options.output) if options.output else ""
    rules = _rules(options)
    shares = options.grid_shares(grid.SHARES)
    trials = grid.grid_trials(rules, rounds, options.seeds or grid.SEEDS, shares)
    results = _run(trials, options.file)
    worst = grid.worst_cells(results)
    maps = [grid.accuracy_grid(worst, rules), grid.income_grid(worst, rules)]
    _show(worst, maps, options.output, file_format)


def _play_beside(options: TrialOptions, rounds: int) -> None:
    from testnet.lab.attack import byzfl, grid
    from testnet.lab.attack.beside import train_all
    from testnet.lab.attack.report import write_report

    file_format = picture_format(options.output) if options.output else ""
    rules, seeds = [*_rules(options), *byzfl.RULES], options.seeds or grid.SEEDS
    trials = grid.grid_trials(rules, rounds, seeds, options.grid_shares(grid.SHARES))
    home = current().home
    with open_progress(f"{len(trials)} models") as report:
        file = options.file or home / "attack-peer.jsonl"
        found = train_all(trials, home / "peers" / "byzfl", file, report)
    worst = grid.lowest_cells(found)
    if options.report is not None:
        write_file(options.report, write_report(worst, rules, rounds, seeds).encode())
    _show(worst, [grid.accuracy_grid(worst, rules)], options.output, file_format)


def _rules(options: TrialOptions) -> list[str]:
    from testnet.lab.attack.trial import RULES as ALL_RULES

    return [*ALL_RULES] if options.rule == ["all"] else list(options.rule or RULES)


def _attack_testnet(layout: Layout, attacks: list[str], hostile: int, rounds: int) -> None:
    import trio

    from p2p_aios.cli.shell.console import TextConsole
    from testnet.lab.attack.live import LiveResult, attack_testnet
    from testnet.lab.attack.tables import live_table

    def tell(text: str) -> None:
        warn(text)

    async def run() -> list[LiveResult]:
        return [await attack_testnet(layout, each, hostile, rounds, tell) for each in attacks]

    found = trio.run(run)
    if current().is_json:
        emit_json({"attacks": [asdict(each) | {"income": each.income} for each in found]})
    else:
        TextConsole().print(live_table(found))


def _run(trials: "list[Trial]", file: Path | None) -> "Results":
    from testnet.lab.attack.results import run_trials

    home = find_home("AIOS_HOME", ".aios")
    kept = file or (home and home / "attack.jsonl")
    with open_progress(f"{len(trials)} learning tasks") as report:
        return run_trials(trials, kept, os.cpu_count() or 1, report)


def _show(
    cells: list[dict[str, Any]], maps: "list[HeatMap]", output: Path | None, file_format: str
) -> None:
    from p2p_aios.cli.shell.console import TextConsole
    from testnet.lab.attack.heat_map import draw, table_of

    if output is not None:
        write_file(output, draw(maps, file_format))
    if current().is_json:
        emit_json({"cells": cells})
    else:
        TextConsole().print(*map(table_of, maps), sep="\n\n")
