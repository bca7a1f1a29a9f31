"""Finds what an id names: a job or a training of the chain, a job of `job.run`, or a batch."""

from contextlib import suppress

from compute.sdk.buying.reading import find_training
from compute.sdk.ordered_batches import OrderedBatch, find_batch
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.api import JobView, TrainingJob
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.node_jobs import list_node_jobs, locate_node_job, read_node_job
from p2p_aios.system.terminal import warn
from p2p_aios.types.node_jobs import JobPlace, JobResults
from p2p_aios.units import Hash

NamedWork = JobView | TrainingJob | OrderedBatch | JobResults | JobPlace
"""Of a job of `job.run`, a caller without the node's token gets only the `JobPlace`."""


async def find_work(client: Client, id: Hash) -> NamedWork:
    """Look an id up wherever work is known. Raises Invalid(`unknown_job`)."""
    if training := await find_training(client, id):
        return training
    try:
        return await client.job(id)
    except Invalid as fault:
        if not fault.has(Trait.ABSENT):
            raise
    # The chain is asked first, since it answers also while the job service does not.
    place = await locate_node_job(client, id)
    if place is None and (batch := await find_batch(client, id)):
        return batch
    if current().token:
        with suppress(Invalid):
            return await read_node_job(client, id)
    if place is None:
        raise Invalid(
            "unknown_job",
            f"this node knows no job, training or ordered batch {id.hex()}; for an id of job.run, "
            "ask the node that has returned it, with its $AIOS_TOKEN",
        )
    return place


async def list_own_jobs(
    client: Client, before: Hash | None, *, is_open: bool
) -> tuple[JobResults, ...]:
    """List the newest jobs of `job.run`. There are none for a caller without the node's token."""
    try:
        if current().token:
            return (await list_node_jobs(client, before, is_open=is_open)).jobs
    except Invalid:
        pass  # The node pays no jobs, or `before` is none of them.
    except Unavailable as fault:
        warn(f"note: the node cannot list the jobs of job.run: {fault.message}")
    return ()


async def name_batch(client: Client, job: JobResults) -> Hash | None:
    """Find the id that the parts of a job of `job.run` name."""
    batch = await find_batch(client, job.batch) if job.batch else None
    return batch.id if batch else None


async def find_paying_job(client: Client, batch: OrderedBatch) -> JobResults | None:
    """Find the open job of `job.run` that has ordered exactly this run of a batch."""
    for job in await list_own_jobs(client, None, is_open=True):
        own = await find_batch(client, job.batch) if job.batch else None
        if own and own.exact_id == batch.exact_id:
            return job
    return None


def needs_token(verb: str) -> Invalid:
    """Refuse what only the payer of a job of `job.run` can do."""
    return Invalid(
        "unauthorized", f"to {verb} a job of job.run, set $AIOS_TOKEN to the node's token"
    )
