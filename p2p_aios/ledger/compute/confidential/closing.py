"""How an assigned or delivered confidential part ends. It never goes to another worker."""

from dataclasses import replace

from p2p_aios.errors import require
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.confidential.contacts import keep_parts
from p2p_aios.ledger.compute.confidential.deadlines import drop_deadline, without
from p2p_aios.ledger.compute.confidential.records import ACCUSATIONS, PART_CHECKS, open_parts_of
from p2p_aios.ledger.compute.records import JOB_CANCELLED, JOBS, WORKERS, ComputeJob, JobStatus
from p2p_aios.ledger.compute.workers import hire, leave_if_done
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobId, JobRefunded, JobSettled
from p2p_aios.types.confidential import UNPAID_MAX
from p2p_aios.units import Address, Amount


def pay_worker(env: Environment, job: ComputeJob, code: str | None = None) -> None:
    """Settle a delivered part."""
    output = require(job.receipt, "it is delivered").output
    worker = _close(env, job, JobStatus.SETTLED, code)
    credit(env.state, worker, job.escrow)
    env.events.append(JobSettled(job.id, worker, output, job.escrow, Amount(0)))


def refund_buyer(env: Environment, job: ComputeJob, code: str) -> None:
    """Return the escrow of a part. A receipt stays, and shows what the worker has signed."""
    _close(env, job, JobStatus.REFUNDED, code)
    credit(env.state, job.submitter, job.escrow)
    env.events.append(JobRefunded(job.id, job.submitter, job.escrow, code))


def refund_undelivered(env: Environment, job: ComputeJob, code: str) -> None:
    """End an assigned part. Its worker loses nothing, because the buyer may be at fault."""
    refund_buyer(env, job, JOB_CANCELLED if job.code == JOB_CANCELLED else code)


def free_place(state: State, address: Address, id: JobId) -> None:
    """Free the place that an assigned part takes at its worker."""
    worker = state.require(WORKERS, address)
    if not worker.has_room:
        hire(state)
    state.put(
        WORKERS, address, replace(worker, held=worker.held - 1, parts=without(worker.parts, id))
    )


def _close(env: Environment, job: ComputeJob, status: JobStatus, code: str | None) -> Address:
    state, worker = env.state, require(job.worker, "it is assigned")
    if job.status is JobStatus.ASSIGNED:
        free_place(state, worker, job.id)
    else:
        state.put(PART_CHECKS, job.id, None)
    if (audit := state.get(AUDITS, job.id)) is None:
        drop_deadline(state, job)
    else:
        # It stays until the deadline, so that reports that are on their way remain valid.
        state.put(AUDITS, job.id, replace(audit, is_decided=True))
        state.put(ACCUSATIONS, job.id, None)
    state.put(JOBS, job.id, replace(job, status=status, code=code, escrow=Amount(0)))
    parts = open_parts_of(state, worker)
    if len(parts) == UNPAID_MAX:
        hire(state)
    keep_parts(state, worker, without(parts, job.id))
    leave_if_done(env, worker)
    return worker
