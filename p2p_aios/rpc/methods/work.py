"""`worker.totals`, `job.history` and `batch.get`, from the index of work (`rpc.work`)."""

from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.rpc.methods.node_jobs import read_place
from p2p_aios.rpc.work.tables import ALL_JOBS
from p2p_aios.types.compute import JobId
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.types.work_history import BatchCourse, JobCourses, WorkTotals
from p2p_aios.units import Address


@dataclass(frozen=True, slots=True)
class GetWorkTotals:
    address: Address | None = None
    """One worker, which may have left. By default, all registered workers."""


@dataclass(frozen=True, slots=True)
class ListJobCourses:
    worker: Address | None = None
    """Only jobs that this worker has or had."""
    batch: JobId | None = None
    """Only the parts of the batch with this id, as `batch.get` gives it."""
    before: JobId | None = None
    """Last id of the previous page."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX
    by_batch: Annotated[bool, Since(5)] = False
    """List a batch once: as its first job, with its totals in `batches`."""


@dataclass(frozen=True, slots=True)
class GetBatchCourse:
    id: Annotated[bytes, Size(4, 32)]
    """Any job of the batch, or the first digits of one. The `batch` in the arguments of a part
    gives the latest batch that anybody has named so. The id from `job.run` gives its batch."""


@method("worker.totals", GetWorkTotals, WorkTotals)
async def get_totals(service: Service, asked: GetWorkTotals) -> WorkTotals:
    """What workers have delivered, missed, earned and paid in fees."""
    return await service.backend.work_history().totals(asked.address)


@method("job.history", ListJobCourses, JobCourses)
async def list_courses(service: Service, asked: ListJobCourses) -> JobCourses:
    """Ordered jobs with their times, workers and batches, newest first."""
    if asked.batch and (asked.worker or asked.by_batch):
        raise Invalid("params_invalid", "batch goes with neither worker nor by_batch")
    history = service.backend.work_history()
    if asked.by_batch:
        return await history.jobs_by_batch(asked.worker, asked.before, asked.limit)
    name = asked.worker or asked.batch or ALL_JOBS
    return await history.jobs(name, asked.before, asked.limit)


@method("batch.get", GetBatchCourse, BatchCourse)
async def get_batch(service: Service, asked: GetBatchCourse) -> BatchCourse:
    """The totals of a batch, and the share of each worker."""
    place = await read_place(service, asked.id)
    batch = await service.backend.work_history().batch((place and place.batch) or asked.id)
    if batch is None:
        why = f"no batch has the job {asked.id.hex()} in the blocks that this node has counted"
        raise Invalid("unknown_job", f"{why}; for an id of job.run, ask job.results")
    return batch


METHODS: Final = (get_totals, list_courses, get_batch)
