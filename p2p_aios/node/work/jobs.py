"""The duty of a compute job: have the drawn contributor run it, or hand it back."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute.chapter import COMPUTE_5
from p2p_aios.ledger.compute.parts import brought_mib_of, envelope_of, part_of
from p2p_aios.ledger.compute.records import JOBS, ComputeJob
from p2p_aios.ledger.compute.workers import terms_of
from p2p_aios.ledger.lookup import list_open_jobs, read_job
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.audits import hold_inputs
from p2p_aios.node.work.gateway import CALL_S, Inputs
from p2p_aios.node.work.hand_backs import is_hopeless, is_urgent, lowest_payment
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools
from p2p_aios.node.work.worker_duties import JobDuty, find_job, order_job
from p2p_aios.types.compute import DeclineReason, JobKind
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import HandBackJob
from p2p_aios.units import Hash


def _find(seen: Seen[ComputeJob]) -> list[JobDuty]:
    """A worker fetches its confidential parts by itself, also in the node's cluster."""
    duties = find_job(seen.record)
    return [] if duties and envelope_of(seen.record.order) else duties


def _read_job(tools: Tools, duty: JobDuty) -> ComputeJob:
    with tools.chain.state() as state:
        job = read_job(state, duty.job)
    if job is None or duty not in find_job(job):
        raise Unavailable("unknown_job", "the job is gone")
    return job


async def _run_or_hand_back(tools: Tools, duty: JobDuty) -> Hash:
    job = _read_job(tools, duty)
    with tools.chain.state() as reader:
        version = active_version(State(reader), COMPUTE_5.name) or 0
        price_min = terms_of(State(reader), duty.worker).price_min
    if version < COMPUTE_5.version:
        return await _run(tools, duty, job)
    if job.order.payment < lowest_payment(job, duty.worker, price_min, tools.chain.params):
        with suppress(Invalid):  # If that is refused, it is better to work than to miss the job.
            return await _hand_back(tools, duty, DeclineReason.PRICE_TOO_LOW)
    try:
        return await _run(tools, duty, job)
    except (Invalid, Unavailable) as fault:
        if (reason := _find_reason(tools, duty, job, fault)) is not None:
            with suppress(Invalid):
                return await _hand_back(tools, duty, reason)
        raise


def _find_reason(
    tools: Tools, duty: JobDuty, job: ComputeJob, fault: AiosError
) -> DeclineReason | None:
    if is_hopeless(job, fault):
        return DeclineReason.CANNOT_RUN
    if fault.has(Trait.UNSERVED) and tools.blobs.can_tell_absence():
        is_late = is_urgent(job, duty.worker, tools.chain.tip.height)
        patience = tools.contributors.patience
        if patience.is_spent(job.submitter, duty, trio.current_time(), is_urgent=is_late):
            return DeclineReason.INPUTS_MISSING
    return None


async def _hand_back(tools: Tools, duty: JobDuty, reason: DeclineReason) -> Hash:
    def order(terms: Terms) -> HandBackJob:
        _read_job(tools, duty)
        return HandBackJob(duty.worker, terms, duty.job, duty.assignment, reason)

    return await tools.contributors.hand_back(duty.worker, order)


async def _run(tools: Tools, duty: JobDuty, job: ComputeJob) -> Hash:
    order = job.order
    await hold_inputs(tools, order.inputs, brought_mib_of(order))
    load = partial(tools.blobs.fetch, quarters=JOBS_QUARTERS)
    run = partial(order_job, duty, order)
    if order.kind is JobKind.STANDING:
        # So small that it need not wait for the other work of this contributor.
        return await tools.contributors.sign(duty.worker, run)
    inputs = Inputs(order.inputs, load)
    if order.kind is not JobKind.BATCH:
        return await tools.contributors.work(duty.worker, run, inputs)
    sign = partial(tools.contributors.sign, duty.worker, run)
    batch = duty.worker, job.submitter, part_of(order).batch
    async with (
        tools.contributors.in_batch.take(batch),
        tools.contributors.batching.take(duty.worker),
    ):
        while True:  # A part that outlasts a call goes on, and keeps its turn.
            _read_job(tools, duty)
            with trio.move_on_after(CALL_S):
                if brought_mib_of(order):  # The worker may have the model from an earlier part.
                    try:
                        return await sign(Inputs(order.inputs[:1], load), CALL_S + 1)
                    except Unavailable as fault:
                        if not fault.has(Trait.GONE):
                            raise
                return await sign(inputs, CALL_S + 1)


def _list_jobs(state: StateReader) -> Iterator[tuple[bytes, ComputeJob]]:
    for job in list_open_jobs(state):
        yield job.id, job


OPEN_JOBS: Final = Source(JOBS, _list_jobs)
RUN_JOB: Final = DutyKind(JobDuty, "job", OPEN_JOBS, _find, _run_or_hand_back)
