"""`job.submit`, `learn.submit`, and `job.list` with open and closed jobs.

Other methods for workers and jobs are in `ledger.compute.queries`.
"""

from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import Jobs, JobView, list_jobs
from p2p_aios.rpc.jsonrpc.registry import Service, answer_query, method
from p2p_aios.rpc.methods.transaction import submission_of
from p2p_aios.types.compute import JobId, SubmitJob
from p2p_aios.types.learning import SubmitTask, TaskId, check_protection_chosen
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Height

_open_jobs: Final = answer_query(list_jobs)


@dataclass(frozen=True, slots=True)
class ListAllJobs:
    """The parameters of `ledger.compute.queries.ListJobs`, and `closed`."""

    after: JobId | None = None
    """Last id of the previous page."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX
    closed: bool = False
    """Whether to list settled and refunded jobs instead. Only possible for the latest state."""
    height: Height | None = None
    """Reads the state after this block, by default the latest state."""


submit_job = submission_of("job.submit", SubmitJob, JobId)


@method("job.list", ListAllJobs, Jobs)
async def list_all_jobs(service: Service, asked: ListAllJobs) -> tuple[JobView, ...]:
    """Waiting, assigned and delivered jobs, or with `closed` all that are over, in order of id."""
    if not asked.closed:
        open_jobs: tuple[JobView, ...] = await _open_jobs.handle(service, asked)
        return open_jobs
    if asked.height is not None:
        raise Invalid(
            "params_invalid",
            "closed jobs can only be listed for the latest state; use job.get with a height",
        )
    return await service.backend.closed_jobs(asked.after, asked.limit)


submit_task = submission_of("learn.submit", SubmitTask, TaskId, check_protection_chosen)


METHODS: Final = (submit_job, list_all_jobs, submit_task)
