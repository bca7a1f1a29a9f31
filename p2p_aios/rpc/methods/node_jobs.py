"""`job.run` and the methods around it. The job service answers those that need the token."""

from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.rpc.transfer.job_files import hide_blob
from p2p_aios.types.node_jobs import (
    JOBS_BOOK,
    JSON_NULL,
    PLACE,
    GetJobResults,
    JobAnswer,
    JobPlace,
    JobResults,
    JobTicket,
    ListNodeJobs,
    NodeJobs,
    NodeJobTask,
    QuotedJob,
    QuoteRows,
    RunRows,
)


@method("job.run", RunRows, JobTicket, uses_wallet=True)
async def run_job(service: Service, asked: RunRows) -> JobAnswer:
    """Let workers run a model on each row, or train one. The node pays from its wallet."""
    await _prepare_job(service, asked)
    return await service.require_jobs().ask(asked)


@method("job.quote", RunRows, QuotedJob, uses_wallet=True)
async def quote_job(service: Service, asked: RunRows) -> JobAnswer:
    """What `job.run` would cost with these parameters. It orders nothing, and sends no rows."""
    await _prepare_job(service, asked)
    return await service.require_jobs().ask(QuoteRows(asked))


async def _prepare_job(service: Service, asked: RunRows) -> None:
    _check_job(asked)
    if asked.file and asked.is_confidential(service.require_jobs().is_confidential):
        await hide_blob(service, asked.file)


def _check_job(asked: RunRows) -> None:
    if (asked.rows is None) == (asked.file is None):
        raise Invalid("params_invalid", "give either rows or file")
    if asked.task is NodeJobTask.TRAIN:
        if asked.options == JSON_NULL or asked.model or asked.text:
            why = "train takes label, text, base, model and its other settings inside options"
            raise Invalid("params_invalid", why)
    elif asked.options != JSON_NULL or not asked.model:
        raise Invalid("params_invalid", "this task needs a model, and takes no options")


@method("job.results", GetJobResults, JobResults, uses_wallet=True)
async def get_results(service: Service, asked: GetJobResults) -> JobAnswer:
    """State, progress and cost of a job of `job.run`, and at its end a page of its rows."""
    return await service.require_jobs().ask(asked)


@method("job.cancel", JobTicket, JobResults, uses_wallet=True)
async def cancel_job(service: Service, asked: JobTicket) -> JobAnswer:
    """End a job of `job.run`. What workers have not yet earned returns to the wallet."""
    return await service.require_jobs().ask(asked)


@method("job.runs", ListNodeJobs, NodeJobs, uses_wallet=True)
async def list_runs(service: Service, asked: ListNodeJobs) -> JobAnswer:
    """The jobs of `job.run` and of the Batch API, newest first."""
    jobs = service.require_jobs()
    if not await trio.Path(jobs.folder, JOBS_BOOK).exists():
        return NodeJobs((), None)  # The service need not start for that.
    return await jobs.ask(asked)


@method("job.locate", JobTicket, JobPlace)
async def locate_job(service: Service, asked: JobTicket) -> JobPlace:
    """The batch or the trainings that a job of `job.run` has on the chain. It needs no token."""
    if (place := await read_place(service, asked.id)) is None:
        why = "no recent job of job.run has this id here; job.results also knows older ones"
        raise Invalid("unknown_job", why)
    return place


async def read_place(service: Service, id: bytes) -> JobPlace | None:
    """Read what anybody may know who has the id of a job. It never starts the job service."""
    if service.jobs is None:
        return None
    try:
        stored = await trio.Path(service.jobs.folder, id.hex(), PLACE).read_bytes()
    except FileNotFoundError:
        return None
    return schema.decode(JobPlace, stored)


METHODS: Final = (run_job, quote_job, get_results, cancel_job, list_runs, locate_job)
