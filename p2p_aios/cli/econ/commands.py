"""`aios econ`: whether any strategy earns more than honest work."""

import shlex
import sys
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.files import TablesOption
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress

OWNERS: Final = (1, 10)
PAYMENTS_AIOS: Final = (0.5, 20.0)

app = new_group("Simulate an economy of honest and dishonest participants.")


@app.callback()
def econ() -> None:
    """Simulate an economy of honest and dishonest participants."""


@app.command()
def sim(
    strategy: Annotated[
        list[str] | None, typer.Option(help="Run only this strategy. Repeat it for several.")
    ] = None,
    owners: Annotated[
        list[int] | None,
        typer.Option(min=1, max=1000, help="Number of owners. Repeatable. Default: 1, 10."),
    ] = None,
    payment: Annotated[
        list[float] | None,
        typer.Option(min=0.01, help="Price of a job, in AIOS. Repeatable. Default: 0.5, 20."),
    ] = None,
    epochs: Annotated[int, typer.Option(min=1, max=3000, help="Length of each economy.")] = 20,
    seeds: Annotated[int, typer.Option(min=1, max=100, help="Repetitions.")] = 1,
    seed: Annotated[int, typer.Option(min=0, help="The first seed.")] = 0,
    output: TablesOption = None,
    report: Annotated[
        Path | None, typer.Option(help="Also write the results to this file, as Markdown.")
    ] = None,
    _json: JsonOption = False,
) -> None:
    """Show what each strategy earns, compared with honest work with the same capital.

    One of ten owners follows the strategy, and all others are honest. The rules of the chain are
    the real ones.

    \b
    aios econ sim
    aios econ sim --strategy looting --payment 5 --payment 20 --seeds 5
    aios econ sim --owners 100 -o economy.png --report economy.md
    """
    from p2p_aios.cli.attack.showing import show_findings
    from testnet.lab.economy.report import play_economies

    sizes = (owners or OWNERS, payment or PAYMENTS_AIOS, epochs, range(seed, seed + seeds))
    command = shlex.join(["aios", *sys.argv[1:]])
    show_findings(play_economies(strategy, *sizes, command, open_progress), report, output)
