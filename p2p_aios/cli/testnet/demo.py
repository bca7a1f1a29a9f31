"""`aios testnet demo`."""

from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.session import current
from p2p_aios.params import PRESETS

EXIT_SHORT: Final = 1
"""Exit status of a demo that did not reach what it shows."""


def demo(
    rounds: Annotated[int, typer.Option(min=1, help="Training rounds.")] = 6,
    nodes: Annotated[int, typer.Option(min=1, help="Validators.")] = 4,
    workers: Annotated[int, typer.Option(min=1, help="Contributors.")] = 4,
    hostile: Annotated[
        int | None,
        typer.Option(
            min=0,
            help="How many of them send their updates backwards. Default: 1 of at least 4.",
        ),
    ] = None,
    preset: Annotated[str, typer.Option(help=f"Parameters: {', '.join(PRESETS)}.")] = "fast",
    root: Annotated[
        Path | None, typer.Option("--dir", help="Folder. Default: a temporary one.")
    ] = None,
    keep: Annotated[
        bool, typer.Option("--keep", help="Do not stop the network at the end.")
    ] = False,
    is_opened: Annotated[
        bool,
        typer.Option("--open", help="Show the network in your browser. It keeps running."),
    ] = False,
    has_data: Annotated[
        bool,
        typer.Option(
            "--data",
            help="Take the data from a database, and follow the model back to it. There are always "
            "4 validators and 3 contributors.",
        ),
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Train a neural network on a local network, then check the results.

    With --json the progress goes to stderr, and the last line of stdout is one object.

    \b
    aios testnet demo
    aios testnet demo --rounds 20 --json
    aios testnet demo --workers 10 --hostile 2
    aios testnet demo --open
    aios testnet demo --data
    aios testnet demo --keep && aios testnet status
    """
    import trio

    from p2p_aios.cli.shell.console import TextConsole

    if has_data:
        if (nodes, workers, hostile) != (4, 4, None):
            raise typer.BadParameter("--data does not go with --nodes, --workers and --hostile")
        _show_data(rounds, preset, root, keep or is_opened, is_opened, as_json)
        return
    from testnet.demo.figures import figures_json
    from testnet.demo.story import DemoOptions, run_demo

    if hostile is None:
        hostile = 1 if workers >= 4 else 0
    wish = DemoOptions(rounds, nodes, workers, hostile, preset, root, keep or is_opened, is_opened)
    is_json = as_json or current().is_json
    outcome = trio.run(run_demo, wish, TextConsole(stderr=is_json))
    if is_json:
        emit_json(figures_json(outcome.figures))
    if outcome.problems:
        raise typer.Exit(EXIT_SHORT)


def _show_data(
    rounds: int, preset: str, root: Path | None, is_kept: bool, is_opened: bool, as_json: bool
) -> None:
    import trio

    from p2p_aios.cli.shell.console import TextConsole
    from testnet.demo.data_story import DataWish, run_data_demo

    is_json = as_json or current().is_json
    wish = DataWish(rounds, preset, root, is_kept, is_opened)
    found = trio.run(run_data_demo, wish, TextConsole(stderr=is_json))
    if is_json:
        emit_json(asdict(found))
    if found.problems:
        raise typer.Exit(EXIT_SHORT)
