"""The deadlines of confidential parts. A block reads only those of the height before it."""

from dataclasses import replace

from p2p_aios.ledger.compute.confidential.records import (
    DUE_PARTS,
    DUE_TOGETHER_MAX,
    PART_CHECKS,
    DueParts,
)
from p2p_aios.ledger.compute.records import JOBS, ComputeJob
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.types.compute import JobId
from p2p_aios.types.confidential import CheckStage, PartCheck
from p2p_aios.units import Height


def due_at(state: State, height: int) -> tuple[JobId, ...]:
    """List the parts whose time ends with this block."""
    due = state.get(DUE_PARTS, number_key(height))
    return () if due is None else due.jobs


def set_deadline(env: Environment, job: ComputeJob, blocks: int) -> Height:
    """Store a part with a new deadline, at least so many blocks from now."""
    state, until = env.state, Height(env.context.height + blocks)
    drop_deadline(state, job)
    while len(others := due_at(state, until)) == DUE_TOGETHER_MAX:
        until = Height(until + 1)
    state.put(DUE_PARTS, number_key(until), DueParts((*others, job.id)))
    state.put(JOBS, job.id, replace(job, deadline=until))
    return until


def begin_stage(env: Environment, job: ComputeJob, stage: CheckStage, blocks: int) -> Height:
    """Store a delivered part in its next stage, and return the last height of that."""
    until = set_deadline(env, job, blocks)
    env.state.put(PART_CHECKS, job.id, PartCheck(stage, until))
    return until


def drop_deadline(state: State, job: ComputeJob) -> None:
    """Forget the deadline of a part, if it is listed."""
    if job.id in (due := due_at(state, job.deadline)):
        others = without(due, job.id)
        state.put(DUE_PARTS, number_key(job.deadline), DueParts(others) if others else None)


def without(ids: tuple[JobId, ...], id: JobId) -> tuple[JobId, ...]:
    """Take an id from a list that has it."""
    at = ids.index(id)
    return ids[:at] + ids[at + 1 :]
