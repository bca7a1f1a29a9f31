"""The duty of a compute job: have the contributor run it that the chain has drawn."""

from collections.abc import Iterator
from functools import partial
from typing import Final

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.records import JOBS, ComputeJob
from p2p_aios.ledger.lookup import list_open_jobs, read_job
from p2p_aios.ledger.state import StateReader
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.audits import hold_inputs
from p2p_aios.node.work.gateway import CALL_S, Inputs
from p2p_aios.node.work.kinds import DutyKind, Source, Tools
from p2p_aios.node.work.worker_duties import JobDuty, find_job, order_job
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.units import Hash


def _read_order(tools: Tools, duty: JobDuty) -> SubmitJob:
    with tools.chain.state() as state:
        job = read_job(state, duty.job)
    if job is None or duty not in find_job(job):
        raise Unavailable("unknown_job", "the job is gone")
    return job.order


async def _run(tools: Tools, duty: JobDuty) -> Hash:
    order = _read_order(tools, duty)
    await hold_inputs(tools, order.inputs)
    load = partial(tools.blobs.fetch, quarters=JOBS_QUARTERS)
    run = partial(order_job, duty, order)
    if order.kind is JobKind.STANDING:
        # So small that it need not wait for the other work of this contributor.
        return await tools.contributors.sign(duty.worker, run)
    inputs = Inputs(order.inputs, load)
    if order.kind is not JobKind.BATCH:
        return await tools.contributors.work(duty.worker, run, inputs)
    async with tools.contributors.batching.take(duty.worker):
        while True:  # A part that outlasts a call goes on, and keeps its turn.
            _read_order(tools, duty)
            with trio.move_on_after(CALL_S):
                return await tools.contributors.sign(duty.worker, run, inputs, CALL_S + 1)


def _list_jobs(state: StateReader) -> Iterator[tuple[bytes, ComputeJob]]:
    for job in list_open_jobs(state):
        yield job.id, job


OPEN_JOBS: Final = Source(JOBS, _list_jobs)
RUN_JOB: Final = DutyKind(JobDuty, "job", OPEN_JOBS, lambda seen: find_job(seen.record), _run)
