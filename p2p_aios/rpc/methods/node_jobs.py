"""`job.run`, `job.results` and `job.cancel`. The job service answers them."""

from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.types.node_jobs import (
    JSON_NULL,
    GetJobResults,
    JobAnswer,
    JobResults,
    JobTicket,
    NodeJobTask,
    RunRows,
)


@method("job.run", RunRows, JobTicket, uses_wallet=True)
async def run_job(service: Service, asked: RunRows) -> JobAnswer:
    """Let workers run a model on each row, or train one. The node pays from its wallet."""
    if (asked.rows is None) == (asked.file is None):
        raise Invalid("params_invalid", "give either rows or file")
    if asked.task is NodeJobTask.TRAIN:
        if asked.options == JSON_NULL or asked.model or asked.text:
            why = "train takes label, text, base, model and its other settings inside options"
            raise Invalid("params_invalid", why)
    elif asked.options != JSON_NULL or not asked.model:
        raise Invalid("params_invalid", "this task needs a model, and takes no options")
    return await service.require_jobs().ask(asked)


@method("job.results", GetJobResults, JobResults, uses_wallet=True)
async def get_results(service: Service, asked: GetJobResults) -> JobAnswer:
    """State, progress and cost of a job of `job.run`, and at its end a page of its rows."""
    return await service.require_jobs().ask(asked)


@method("job.cancel", JobTicket, JobResults, uses_wallet=True)
async def cancel_job(service: Service, asked: JobTicket) -> JobAnswer:
    """End a job of `job.run`. What workers have not yet earned returns to the wallet."""
    return await service.require_jobs().ask(asked)


METHODS: Final = (run_job, get_results, cancel_job)
