"""`aios bench NAME`: one benchmark, as a table for people or one line of JSON for programs."""

from collections.abc import Callable
from inspect import Parameter, Signature
from pathlib import Path
from typing import Annotated, Any

import typer

from p2p_aios.cli.bench.catalogue import BENCHES, Bench
from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import current
from testnet.lab.bench.api import run_bench

app = new_group("Measure AIOS on this machine, and compare it with others.")


@app.command()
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
    _json: JsonOption = False,
) -> None:
    """Accuracy with hostile workers, beside the results of Karimireddy et al. (ICLR 2022).

    For each seed, this takes about 15 minutes of one core.

    \b
    aios bench bucketing --mnist ~/mnist
    aios bench bucketing --mnist ~/mnist --seeds 3 --report bucketing.md
    """
    from p2p_aios.cli.attack.showing import show_findings
    from testnet.lab.bucketing.report import play_bucketing

    show_findings(play_bucketing(mnist, seeds, file, open_progress), report)


def _command_of(name: str, bench: Bench) -> Callable[..., None]:
    def run(_json: bool, report: Path | None = None, **options: Any) -> None:
        from p2p_aios.cli.shell.console import TextConsole

        given = {option: value for option, value in options.items() if value not in (None, [])}
        bench.check(given)
        progress, is_json = TextConsole(stderr=True), current().is_json
        with progress.status(f"{name}: {bench.measures}"):
            result, table = run_bench(bench.module, given, progress.print, report)
        console, machine = TextConsole(stderr=is_json), result["machine"]
        console.print(f"{name} on {machine['cpu']}, {machine['cores']} cores")
        console.print(table)
        if is_json:
            emit_json({"bench": name, **result})

    json_option = Parameter("_json", Parameter.KEYWORD_ONLY, default=False, annotation=JsonOption)
    run.__doc__ = f"{bench.measures[0].upper()}{bench.measures[1:]}."
    parameters = [*bench.options, json_option]
    run.__annotations__ = {each.name: each.annotation for each in parameters}
    run.__signature__ = Signature(parameters)  # type: ignore[attr-defined]
    return run


for _name, _bench in BENCHES.items():
    app.command(_name)(_command_of(_name, _bench))
