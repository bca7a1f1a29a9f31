"""`aios testnet qa`: nodes on hosts of their own, under load and faults, and a report."""

from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json, print_table
from p2p_aios.cli.shell.session import current
from p2p_aios.system.terminal import say, warn

EXIT_FAILED: Final = 1


def qa(
    scenarios: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[SCENARIO]...",
            help="throughput, finality, delay, loss, partition, kills, wipe, story, workers, "
            "confidential, private, upgrade or soak. Default: all but soak that have no result in "
            "the folder yet.",
        ),
    ] = None,
    out: Annotated[
        Path, typer.Option("--out", "-o", help="Folder for the report, its plots and the logs.")
    ] = Path("qa"),
    seconds: Annotated[
        int,
        typer.Option(
            min=2,
            max=86_400,
            help="Length of a measurement or a partition, which is at most 120, or of the soak, "
            "which is at least 120. Below 10, `confidential` is small.",
        ),
    ] = 10,
    release: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Source of an earlier release. The scenario `upgrade` needs it.",
        ),
    ] = None,
    _json: JsonOption = False,
) -> None:
    """Test nodes under load, delay, loss, partitions and crashes, and write a report with plots.

    The hosts are network namespaces, without a link to the network of this machine. It needs no
    root. The default scenarios take about 35 minutes. If you interrupt it, the same command
    continues. Status 1: a trial has failed.

    \b
    aios testnet qa
    aios testnet qa partition kills --seconds 5
    aios testnet qa soak --seconds 7200
    """
    from testnet.lab.qa.api import PAGE, Campaign, meets_target, run_campaign, summary_of

    is_json = current().is_json
    campaign = Campaign(out, scenarios or (), seconds, release)
    results = run_campaign(campaign, (lambda _: None) if is_json else warn)
    has_passed = all(result.has_passed for result in results)
    if is_json:
        trials = [
            asdict(result) | {"has_passed": result.has_passed, "meets_target": meets_target(result)}
            for result in results
        ]
        emit_json({"has_passed": has_passed, "report": str(out / PAGE), "trials": trials})
    else:
        print_table(
            ("trial", "verdict", "figure"),
            [(r.trial, "passed" if r.has_passed else "FAILED", summary_of(r)) for r in results],
        )
        for result in results:
            for invariant, violation in result.checks.items():
                if violation:
                    say(f'{result.trial} violates "{invariant}": {violation}', colour="red")
        say(f"the report is {out / PAGE}")
    if not has_passed:
        raise typer.Exit(EXIT_FAILED)
