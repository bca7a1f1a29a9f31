"""What `aios job show` and `aios job wait` do for each kind of work."""

from typing import assert_never

from compute.sdk.buying.reading import find_progress, wait_for_training
from compute.sdk.jobs import read_part, wait_for_job, wait_for_output
from compute.sdk.ordered_batches import OrderedBatch, find_batch, wait_for_batch
from p2p_aios.cli.job.finding import find_work, name_batch, needs_token
from p2p_aios.cli.job.result import (
    tell_batch,
    tell_job,
    tell_node_job,
    tell_node_rows,
    tell_result,
    tell_training,
)
from p2p_aios.cli.shell.display import emit
from p2p_aios.cli.shell.progress import open_phases
from p2p_aios.cli.shell.session import ask
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.api import JobView, TrainingJob
from p2p_aios.sdk.node_jobs import wait_node_job
from p2p_aios.system.refusal import KINDS
from p2p_aios.system.terminal import warn
from p2p_aios.types.node_jobs import JobPlace, JobResults, NodeJobState
from p2p_aios.units import Hash


def show_work(id: Hash) -> None:
    """Print the work that has this id."""
    match work := ask(lambda client: find_work(client, id)):
        case JobView():
            tell_job(work)
        case TrainingJob():
            tell_training(work, ask(lambda client: find_progress(client, id)))
        case OrderedBatch():
            tell_batch(work)
        case JobResults() as job:
            tell_node_job(job, ask(lambda client: name_batch(client, job)))
        case JobPlace():
            _show_place(work)
        case _:
            assert_never(work)


def wait_for_work(id: Hash, timeout_s: float) -> None:
    """Wait for the end of the work that has this id, and print it. Raises unless it succeeds."""
    match work := ask(lambda client: find_work(client, id)):
        case JobView() if (part := read_part(work)) and part.envelope:
            with open_phases("waiting for the part and its buyer's check"):
                job = ask(lambda client: wait_for_job(client, id, timeout_s))
            tell_job(job)
        case JobView():
            with open_phases("waiting for the job"):
                job, output = ask(lambda client: wait_for_output(client, id, timeout_s))
            tell_result(job, output)
        case TrainingJob() as training:
            with open_phases("waiting for the training"):
                passed = ask(lambda client: wait_for_training(client, training, timeout_s))
            tell_training(passed, None)
        case OrderedBatch():
            _wait_for_batch(work, timeout_s)
        case JobResults():
            _wait_for_node_job(id, timeout_s)
        case JobPlace():
            raise needs_token("wait for")
        case _:
            assert_never(work)


def _show_place(place: JobPlace) -> None:
    id = place.batch
    if id and (batch := ask(lambda client: find_batch(client, id))):
        tell_batch(batch)
    else:
        emit(place)
    warn("This is what the chain has of a job of job.run. Its state needs the node's $AIOS_TOKEN.")


def _wait_for_batch(batch: OrderedBatch, timeout_s: float) -> None:
    def show(now: OrderedBatch) -> None:
        paid = f"{now.course.totals.rows:,} rows paid, " if now.course else ""
        phases.show("waiting for the batch", 0, f"{paid}open parts: {now.open_parts}")

    with open_phases("waiting for the batch") as phases:
        ended = ask(lambda client: wait_for_batch(client, batch, timeout_s, show))
    tell_batch(ended)
    warn("No part is open now. More may follow: only its buyer knows whether the batch is done.")


def _wait_for_node_job(id: Hash, timeout_s: float) -> None:
    def show(now: JobResults) -> None:
        phases.show(now.progress.phase or now.state.name.lower(), (now.progress.percent or 0) / 100)

    with open_phases("waiting for the job") as phases:
        job = ask(lambda client: wait_node_job(client, id, timeout_s, show))
    if job.state.is_open:
        why = f"the job is {job.state.name.lower()} after {timeout_s:g} s; it continues"
        raise Unavailable("job_pending", why)
    if job.error is not None:
        tell_node_rows(job)
        raise KINDS.get(job.error.kind, Invalid)(job.error.code, job.error.message)
    if job.state is NodeJobState.CANCELLED:
        tell_node_rows(job)
        raise Invalid("job_cancelled", "the job was cancelled")
    tell_node_job(job, ask(lambda client: name_batch(client, job)))
