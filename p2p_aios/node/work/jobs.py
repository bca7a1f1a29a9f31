"""The duty of a compute job: have the contributor run it that the chain has drawn."""

from collections.abc import Iterator
from functools import partial
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.records import JOBS, ComputeJob
from p2p_aios.ledger.lookup import list_open_jobs, read_job
from p2p_aios.ledger.state import StateReader
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Source, Tools
from p2p_aios.node.work.worker_duties import INPUT_BYTES_MAX, JobDuty, find_job, order_job
from p2p_aios.types.compute import JobKind
from p2p_aios.units import Hash


async def _run(tools: Tools, duty: JobDuty) -> Hash:
    with tools.chain.state() as state:
        job = read_job(state, duty.job)
    if job is None:
        raise Unavailable("unknown_job", "the job is gone")
    order = job.order
    room = INPUT_BYTES_MAX
    for cid in dict.fromkeys(order.inputs):
        room -= await tools.blobs.hold(cid, room, JOBS_QUARTERS)
    load = partial(tools.blobs.fetch, quarters=JOBS_QUARTERS)
    run = partial(order_job, duty, order)
    if order.kind is JobKind.STANDING:
        # So small that it need not wait for the other work of this contributor.
        return await tools.contributors.sign(duty.worker, run)
    return await tools.contributors.work(duty.worker, run, Inputs(order.inputs, load))


def _list_jobs(state: StateReader) -> Iterator[tuple[bytes, ComputeJob]]:
    for job in list_open_jobs(state):
        yield job.id, job


OPEN_JOBS: Final = Source(JOBS, _list_jobs)
RUN_JOB: Final = DutyKind(JobDuty, "job", OPEN_JOBS, lambda seen: find_job(seen.record), _run)
