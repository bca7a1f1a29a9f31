"""How a job and its escrow enter the queue, and how they leave the index of open jobs."""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.compute.records import JOB_CANCELLED, JOB_INDEX, JOBS, ComputeJob, JobStatus
from p2p_aios.ledger.compute.workers import hire
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.schedule import Due, with_due
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import (
    JobRefunded,
)
from p2p_aios.units import Amount, Height

WAIT_BLOCKS_MAX: Final = 240
"""For how many blocks a job waits for a free worker before it is refunded."""


def await_worker(state: State, job: ComputeJob) -> None:
    """Put a QUEUED job at the end of the queue."""
    hire(state)
    state.put(JOBS, job.id, job)
    index = state.require(JOB_INDEX)
    if job.nonce:  # A new job is in no list yet.
        index = index.without(job.id)
    waiting = with_due(index.waiting, Due(job.deadline, job.id, job.escrow))
    state.put(JOB_INDEX, b"", replace(index, waiting=waiting))


def queue_again(env: Environment, job: ComputeJob) -> None:
    """Let a job wait for its next worker, unless it is cancelled."""
    if job.code == JOB_CANCELLED:
        refund_job(env, job, JOB_CANCELLED)
        return
    until = Height(env.context.height + WAIT_BLOCKS_MAX)
    again = replace(job, status=JobStatus.QUEUED, nonce=job.nonce + 1, deadline=until)
    await_worker(env.state, again)


def refund_job(env: Environment, job: ComputeJob, code: str) -> None:
    """Return the escrow to the submitter, because no worker has delivered a result."""
    credit(env.state, job.submitter, job.escrow)
    close_job(env.state, replace(job, status=JobStatus.REFUNDED, code=code))
    env.events.append(JobRefunded(job.id, job.submitter, job.escrow, code))


def close_job(state: State, job: ComputeJob) -> None:
    state.put(JOB_INDEX, b"", state.require(JOB_INDEX).without(job.id))
    is_over = job.is_standing and job.status is JobStatus.REFUNDED
    state.put(JOBS, job.id, None if is_over else replace(job, escrow=Amount(0)))
