"""`aios job`: shows jobs and fetches their output."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.job import order as joborder
from p2p_aios.cli.job import run as jobrun
from p2p_aios.cli.job.cancel import cancel
from p2p_aios.cli.job.result import fetch_output, tell_arguments, tell_result, wait_for_receipt
from p2p_aios.cli.shell.arguments import AfterOption, IdArgument, checked, parse_id
from p2p_aios.cli.shell.display import emit, emit_table
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.ledger.compute.queries import Jobs, JobView
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

app = new_group("Pay workers to run a model on a file, or for a single calculation.")
app.add_typer(jobrun.app, name="run")
app.add_typer(joborder.app, name="submit")
app.command()(cancel)


@app.command()
def show(id: IdArgument) -> None:
    """Show a job, its worker and its result.

    \b
    aios job show 3f9c...
    """
    job = ask(lambda client: client.job(Hash(id)))
    emit(job)
    if not current().is_json:
        tell_arguments(job)


@app.command()
def wait(
    id: IdArgument,
    timeout_s: Annotated[float, typer.Option("--timeout", help="Seconds to wait.")] = 600,
) -> None:
    """Wait until a job is done, then show its output.

    \b
    aios job wait 3f9c...
    """

    async def run(client: "Client") -> tuple[JobView, bytes]:
        job = await wait_for_receipt(client, Hash(id), timeout_s)
        return job, await fetch_output(client, job)

    tell_result(*ask(run))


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

    async def run(client: "Client") -> tuple[JobView, bytes]:
        job = await client.job(Hash(id))
        return job, await fetch_output(client, job)

    job, data = ask(run)
    if out is not None:
        write_file(out, data)
    tell_result(job, data, None if out is None else str(out))


@app.command("list")
def list_all(
    after: AfterOption = None,
    is_closed: Annotated[
        bool, typer.Option("--closed", help="List finished and refunded jobs instead.")
    ] = False,
) -> None:
    """List waiting, running and delivered jobs, at most 100 at a time.

    \b
    aios job list
    aios job list --closed --json
    """
    last = None if after is None else checked(parse_id)(after)
    jobs = ask(lambda client: client.jobs(last, is_closed=is_closed))
    columns = ("id", "specification.kind", "state", "code", "specification.payment", "worker")
    emit_table(jobs, Jobs, columns)
