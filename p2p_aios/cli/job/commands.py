"""`aios job`: shows jobs and fetches their output."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.job import order as joborder
from p2p_aios.cli.job import run as jobrun
from p2p_aios.cli.job.cancel import cancel
from p2p_aios.cli.job.result import tell_job, tell_result, tell_training
from p2p_aios.cli.shell.arguments import AfterOption, IdArgument, checked, parse_id
from p2p_aios.cli.shell.display import emit, emit_table
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.system.terminal import say
from p2p_aios.units import Hash

app = new_group("Pay workers to run or train a model, or for a single calculation.")
app.add_typer(jobrun.app, name="run")
app.add_typer(joborder.app, name="submit")
app.command()(cancel)


@app.command()
def show(id: IdArgument) -> None:
    """Show a job or a training, its workers, for what it waits, and its result.

    \b
    aios job show 3f9c...
    """
    from compute.sdk.buying.outcomes import find_progress, find_training

    if training := ask(lambda client: find_training(client, Hash(id))):
        tell_training(training, ask(lambda client: find_progress(client, Hash(id))))
    else:
        tell_job(ask(lambda client: client.job(Hash(id))))


@app.command()
def wait(
    id: IdArgument,
    timeout_s: Annotated[float, typer.Option("--timeout", help="Seconds to wait.")] = 600,
) -> None:
    """Wait until a job is done, then show its output.

    \b
    aios job wait 3f9c...
    """
    from compute.sdk.buying.outcomes import find_training, wait_for_training
    from compute.sdk.jobs import wait_for_output

    if training := ask(lambda client: find_training(client, Hash(id))):
        emit(ask(lambda client: wait_for_training(client, training, timeout_s)))
        return
    tell_result(*ask(lambda client: wait_for_output(client, Hash(id), timeout_s)))


@app.command()
def output(
    id: IdArgument,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="File to write the output to.")
    ] = None,
) -> None:
    """Fetch the output of a finished job: a score, a model, an update, or the results of a part.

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
        typer.Option("--trainings", help="List only open trainings. --json needs it for these."),
    ] = False,
) -> None:
    """List waiting, running and delivered jobs, and open trainings, at most 100 at a time.

    \b
    aios job list
    aios job list --closed --json
    """
    from compute.sdk.buying.outcomes import find_open_trainings
    from p2p_aios.ledger.api import Jobs, TrainingJobs

    if is_closed and only_trainings:
        raise typer.BadParameter("the chain lists no closed trainings; the explorer shows them")
    last = None if after is None else checked(parse_id)(after)
    lists_trainings = only_trainings or not (is_closed or current().is_json)
    trainings = ask(lambda client: find_open_trainings(client, last)) if lists_trainings else ()
    if not only_trainings:
        jobs = ask(lambda client: client.jobs(last, is_closed=is_closed))
        columns = ("id", "specification.kind", "state", "code", "specification.payment", "worker")
        if jobs or not trainings:
            emit_table(jobs, Jobs, columns)
        if trainings:
            say("", "trainings")
    if trainings or only_trainings:
        columns = ("id", "status", "code", "part", "order.work.parts", "paid")
        emit_table(trainings, TrainingJobs, columns)
