"""`aios bench bucketing`: a published experiment with hostile workers, repeated with our rules."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import current
from p2p_aios.system.paths import find_home


def bucketing(
    mnist: Annotated[
        Path, typer.Option(help="Folder with the four files of MNIST, as LeCun published them.")
    ],
    seeds: Annotated[int, typer.Option(min=1, max=100, help="Repetitions.")] = 1,
    file: Annotated[
        Path | None,
        typer.Option(help="File for the results, from which an interrupted run continues."),
    ] = None,
    report: Annotated[
        Path | None, typer.Option(help="Also write the results to this file, as Markdown.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Accuracy with hostile workers, beside the results of Karimireddy et al. (ICLR 2022).

    For each seed, this takes about 15 minutes of one core.

    \b
    aios bench bucketing --mnist ~/mnist
    aios bench bucketing --mnist ~/mnist --seeds 3 --report bucketing.md
    """
    from rich.table import Table

    from p2p_aios.cli.shell.console import TextConsole
    from testnet.lab.bench.machine import describe_machine
    from testnet.lab.bucketing.report import (
        HEADINGS,
        describe_best,
        results_json,
        results_rows,
        write_report,
    )
    from testnet.lab.bucketing.results import all_runs, play_all

    chosen = range(1, seeds + 1)
    runs = all_runs(chosen)
    with open_progress(f"{len(runs)} runs of 600 steps") as tell:
        found = play_all(runs, mnist, file or _default_file(), tell)
    machine = describe_machine()
    if report is not None:
        report.write_text(write_report(found, chosen, machine["cpu"]))
    if as_json or current().is_json:
        emit_json({"results": results_json(found), "seeds": seeds, "machine": machine})
        return
    table = Table(title="accuracy, %: AIOS/paper", title_justify="left", box=None, pad_edge=False)
    for heading in HEADINGS:
        table.add_column(heading)
    for row in results_rows(found):
        table.add_row(*(cell.replace(" / ", "/") for cell in row))
    console = TextConsole()
    console.print(table)
    console.print(describe_best(found))


def _default_file() -> Path | None:
    home = find_home("AIOS_HOME", ".aios")
    return None if home is None else home / "bucketing.jsonl"
