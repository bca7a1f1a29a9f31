"""`aios job`: shows jobs and fetches their output."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.job import order as joborder
from p2p_aios.cli.job import run as jobrun
from p2p_aios.cli.job.cancel import cancel
from p2p_aios.cli.job.options import JobIdArgument
from p2p_aios.cli.job.result import tell_result
from p2p_aios.cli.shell.arguments import AfterOption, IdArgument, checked, parse_id
from p2p_aios.cli.shell.display import emit
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.units import Hash

app = new_group("Pay workers to run or train a model, or for a single calculation.")
app.add_typer(jobrun.app, name="run")
app.add_typer(joborder.app, name="submit")
app.command()(cancel)


@app.command()
def show(id: JobIdArgument) -> None:
    """Show a batch, a training or a job, also one of the RPC's job.run or of the Batch API.

    \b
    aios job show 3f9c...
    """
    from p2p_aios.cli.job.following import show_work

    show_work(Hash(id))


@app.command()
def wait(
    id: JobIdArgument,
    timeout_s: Annotated[float, typer.Option("--timeout", help="Seconds to wait.")] = 600,
) -> None:
    """Wait until a job or a training is done, or a batch has no open part, then show it.

    \b
    aios job wait 3f9c...
    """
    from p2p_aios.cli.job.following import wait_for_work

    wait_for_work(Hash(id), max(0, timeout_s))


@app.command()
def output(
    id: IdArgument,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="File to write the output to.")
    ] = None,
) -> None:
    """Fetch the output of a finished job: a score, a model, an update, or a public part's results.

    \b
    aios job output 3f9c...
    aios job output 3f9c... --out model.bin
    """
    from compute.sdk.jobs import fetch_output

    job = ask(lambda client: client.job(Hash(id)))
    data = ask(lambda client: fetch_output(client, job))
    if out is not None:
        write_file(out, data)
    tell_result(job, data, None if out is None else str(out))


@app.command("list")
def list_all(
    after: AfterOption = None,
    is_closed: Annotated[
        bool, typer.Option("--closed", help="List finished and refunded jobs instead.")
    ] = False,
    only_trainings: Annotated[
        bool,
        typer.Option("--trainings", help="Only open trainings. --json needs it for public ones."),
    ] = False,
    only_runs: Annotated[
        bool, typer.Option("--runs", help="List only jobs of job.run. --json needs it for these.")
    ] = False,
) -> None:
    """List open batches, trainings and jobs, at most 100 at a time.

    With $AIOS_TOKEN, it also lists those of the RPC's job.run. --json alone lists the jobs of the
    chain, where each part of a batch or of a confidential training is one.

    \b
    aios job list
    aios job list --closed --json
    """
    from compute.sdk.buying.reading import find_open_trainings
    from p2p_aios.cli.job.listing import tell_jobs, tell_runs
    from p2p_aios.ledger.api import Jobs, TrainingJobs

    if is_closed and only_trainings:
        raise typer.BadParameter("the chain lists no closed trainings; the explorer shows them")
    if only_runs and only_trainings:
        raise typer.BadParameter("give --runs or --trainings, but not both")
    last = None if after is None else checked(parse_id)(after)
    if only_runs:
        tell_runs(last, is_closed=is_closed)
    elif not current().is_json:
        tell_jobs(last, is_closed=is_closed, only_trainings=only_trainings)
    elif only_trainings:
        emit(ask(lambda client: find_open_trainings(client, last)), TrainingJobs)
    else:
        emit(ask(lambda client: client.jobs(last, is_closed=is_closed)), Jobs)
