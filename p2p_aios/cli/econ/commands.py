"""`aios econ`: whether any strategy earns more than honest work."""

import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import current, reopen_session

if TYPE_CHECKING:
    from testnet.lab.economy.figures import EconomyResults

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
    output: Annotated[
        Path | None,
        typer.Option("--output", "-o", help="Also draw the tables: .png, .svg or .pdf."),
    ] = None,
    report: Annotated[
        Path | None, typer.Option(help="Also write the results to this file, as Markdown.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Show what each strategy earns, compared with honest work with the same capital.

    One of ten owners follows the strategy, and all others are honest. The rules of the chain are
    the real ones.

    \b
    aios econ sim
    aios econ sim --strategy looting --payment 5 --payment 20 --seeds 5
    aios econ sim --owners 100 -o economy.png --report economy.md
    """
    from testnet.lab.economy.figures import run_economies
    from testnet.lab.economy.report import write_report
    from testnet.lab.economy.strategies import HONEST, STRATEGIES
    from testnet.lab.economy.trial import EconomyTrial

    reopen_session(None, as_json)
    file_format = picture_format(output) if output else ""
    names = [HONEST.name, *(strategy or (each.name for each in STRATEGIES))]
    trials = [
        EconomyTrial(name, count, epochs, price, seed + number)
        for name in names
        for price in payment or PAYMENTS_AIOS
        for count in owners or OWNERS
        for number in range(seeds)
    ]
    with open_progress(f"{len(set(trials))} economies") as tell:
        results = run_economies(trials, tell)
    if report is not None:
        write_file(report, write_report(results, shlex.join(["aios", *sys.argv[1:]])).encode())
    _show(results, output, file_format)


def _show(results: "EconomyResults", output: Path | None, file_format: str) -> None:
    from p2p_aios.cli.shell.console import TextConsole
    from testnet.lab.attack.heat_map import draw, table_of
    from testnet.lab.economy.figures import compare, comparisons_json, harm_map, income_map
    from testnet.lab.economy.report import describe_winners

    found = compare(results)
    maps = [each for each in (income_map(found), harm_map(found)) if each.rows]
    if output is not None:
        write_file(output, draw(maps, file_format))
    if current().is_json:
        emit_json({"comparisons": comparisons_json(found)})
        return
    console = TextConsole()
    console.print(*map(table_of, maps), sep="\n\n")
    console.print("\n" + describe_winners(found))
