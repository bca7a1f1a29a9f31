"""`aios testnet demo`."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.params import PRESETS

EXIT_SHORT: Final = 1
"""Exit status of a demo that did not reach what it shows."""


@dataclass(frozen=True, slots=True)
class DemoFlags:
    rounds: Annotated[
        int | None, typer.Option(min=1, help="Training rounds. Default: 6, or 2 with --full.")
    ] = None
    nodes: Annotated[int, typer.Option(min=1, help="Validators.")] = 4
    workers: Annotated[int, typer.Option(min=1, help="Contributors.")] = 4
    hostile: Annotated[
        int | None,
        typer.Option(
            min=0,
            help="How many of them send their updates backwards. Default: 1 of at least 4.",
        ),
    ] = None
    preset: Annotated[str, typer.Option(help=f"Parameters: {', '.join(PRESETS)}.")] = "fast"
    root: Annotated[
        Path | None, typer.Option("--dir", help="Folder. Default: a temporary one.")
    ] = None
    keep: Annotated[bool, typer.Option("--keep", help="Do not stop the network at the end.")] = (
        False
    )
    is_opened: Annotated[
        bool,
        typer.Option("--open", help="Show the network in your browser. It keeps running."),
    ] = False
    has_data: Annotated[
        bool,
        typer.Option(
            "--data",
            help="Take the data from a database, and follow the model back to it. There are always "
            "4 validators and 3 contributors.",
        ),
    ] = False
    is_governed: Annotated[
        bool,
        typer.Option("--govern", help="Let the DAO refuse one model, and promote a fairer one."),
    ] = False
    is_full: Annotated[
        bool,
        typer.Option(
            "--full", help="Show the whole whitepaper: from a table to the receipt of an answer."
        ),
    ] = False
    census: Annotated[
        Path | None,
        typer.Option(metavar="FOLDER", help="For --govern: has adult.data and adult.test."),
    ] = None


@spread
def demo(
    flags: DemoFlags,
    _json: JsonOption = False,
) -> None:
    """Train a neural network on a local network, then check the results.

    With --json the progress goes to stderr, and the last line of stdout is one object.

    \b
    aios testnet demo
    aios testnet demo --rounds 20 --json
    aios testnet demo --workers 10 --hostile 2
    aios testnet demo --open
    aios testnet demo --full
    aios testnet demo --data
    aios testnet demo --govern --census adult
    aios testnet demo --keep && aios testnet status
    """
    from p2p_aios.cli.shell.console import TextConsole
    from p2p_aios.system.process import WARM_UP
    from testnet.demo.api import DemoOptions, play_demo

    _check(flags)
    is_json = current().is_json
    options = DemoOptions(
        rounds=flags.rounds or (2 if flags.is_full else 6),
        nodes=flags.nodes,
        workers=flags.workers,
        hostile=int(flags.workers >= 4) if flags.hostile is None else flags.hostile,
        preset=flags.preset,
        root=flags.root,
        is_kept=flags.keep or flags.is_opened,
        is_opened=flags.is_opened,
        census=flags.census,
    )
    if not options.is_kept:  # No story runs a batch, for which workers would compile kernels.
        os.environ.setdefault(WARM_UP, "0")
    stories = {"full": flags.is_full, "govern": flags.is_governed, "data": flags.has_data}
    story = next((name for name, is_chosen in stories.items() if is_chosen), "digits")
    figures, problems = play_demo(story, options, TextConsole(stderr=is_json))
    if is_json:
        emit_json(figures)
    if problems:
        raise typer.Exit(EXIT_SHORT)


def _check(flags: DemoFlags) -> None:
    is_sized = (flags.nodes, flags.workers, flags.hostile) != (4, 4, None)
    if flags.has_data and is_sized:
        raise typer.BadParameter("--data does not go with --nodes, --workers and --hostile")
    if flags.is_governed and (is_sized or flags.has_data or flags.preset != "fast"):
        why = "--govern does not go with --nodes, --workers, --hostile, --preset and --data"
        raise typer.BadParameter(why)
    if flags.is_full and (
        is_sized or flags.has_data or flags.is_governed or flags.preset != "fast"
    ):
        why = "--full does not go with --nodes, --workers, --hostile, --preset, --data and --govern"
        raise typer.BadParameter(why)
    if flags.census is not None and not flags.is_governed:
        raise typer.BadParameter("--census needs --govern")
