"""A worker hands back work that it cannot or will not do (docs/concepts/batches.md).

That costs it no fee and no reputation, because the submitter may be at fault. The fee of the order
has paid for it: few workers can decline one order, and each only once. Delivered work cannot be
declined, so no output escapes its audit.
"""

from collections import defaultdict
from collections.abc import Sequence

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.audits import cover_of, value_of
from p2p_aios.ledger.compute.confidential.closing import refund_undelivered
from p2p_aios.ledger.compute.confidential.records import open_parts_of
from p2p_aios.ledger.compute.escrow import WAIT_BLOCKS_MAX, queue_again, refund_job
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.jobs import check_assignment
from p2p_aios.ledger.compute.parts import release_worker
from p2p_aios.ledger.compute.presence import find_absent
from p2p_aios.ledger.compute.records import (
    DECLINES,
    DECLINES_MAX,
    JOB_CANCELLED,
    JOB_DECLINED,
    JOB_INDEX,
    JOBS,
    REASSIGNMENTS_MAX,
    ComputeJob,
    JobDecline,
    JobDeclines,
    JobStatus,
    Worker,
    decliners_of,
    declines_of,
)
from p2p_aios.ledger.compute.trainings.declines import check_seat_decline, decline_seat
from p2p_aios.ledger.compute.trainings.records import TRAININGS
from p2p_aios.ledger.compute.workers import registered_workers, trains_for
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import DeclineJob, JobDeclined, JobKind, WorkerCondition
from p2p_aios.units import Address


def check_decline(state: State, sender: Address, action: DeclineJob) -> ComputeJob | None:
    """Check that the sender has this work, and return its job. None for a training.

    Raises Invalid: `standing_not_declined`, and as `check_assignment` and `check_seat_decline`.
    """
    if state.get(TRAININGS, action.job) is not None:
        check_seat_decline(state, sender, action)
        return None
    job = check_assignment(state.get(JOBS, action.job), sender, action.assignment)
    if job.is_standing:
        raise Invalid("standing_not_declined", "standing work cannot be handed back")
    return job


def decline_job(env: Environment, sender: Address, action: DeclineJob) -> None:
    """Free the sender's place, and let the work wait for another. Raises as `check_decline`."""
    job = check_decline(env.state, sender, action)
    declined = (*declines_of(env.state, action.job), JobDecline(sender, action.reason))
    env.state.put(DECLINES, action.job, JobDeclines(declined))
    env.events.append(JobDeclined(action.job, sender, action.reason))
    if job is None:
        decline_seat(env, sender, action)
        return
    if job.id in open_parts_of(env.state, sender):
        refund_undelivered(env, job, JOB_DECLINED)
        return
    release_worker(env, job)
    # A single job can earn Pash. So declines give its submitter no more draws than misses do.
    is_last = len(declined) >= DECLINES_MAX if job.is_part else job.nonce >= REASSIGNMENTS_MAX
    if is_last and job.code != JOB_CANCELLED:
        refund_job(env, job, JOB_DECLINED)
    else:
        queue_again(env, job)


def refund_unwanted(env: Environment) -> None:
    """Refund the jobs that were declined in the last block, if no other worker fits them.

    A block does this once at its start, because it reads all workers.
    """
    state, until = env.state, env.context.height - 1 + WAIT_BLOCKS_MAX
    newest = (due.id for due in state.require(JOB_INDEX).waiting if due.height == until)
    jobs = [state.require(JOBS, id) for id in newest if declines_of(state, id)]
    if not jobs:
        return
    workers = _present_workers(state)
    fitting, takers = FittingWorkers(state, workers), _SingleJobTakers(state, workers)
    for job in jobs:
        if job.status is JobStatus.QUEUED and not (fitting if job.is_part else takers).fit(job):
            refund_job(env, job, JOB_DECLINED)


def _present_workers(state: State) -> list[Worker]:
    absent = find_absent(state)
    return [
        worker
        for worker in registered_workers(state)
        if worker.address not in absent
        or absent[worker.address].condition is WorkerCondition.MISSED
    ]


class _SingleJobTakers:
    """The workers for jobs that are no parts, in an order in which a job needs to look at few."""

    def __init__(self, state: State, workers: Sequence[Worker]) -> None:
        self._state = state
        self._by_kind: dict[JobKind, list[Worker]] = defaultdict(list)
        self._trainers: dict[Address, list[Address]] = defaultdict(list)
        for worker in sorted(workers, key=cover_of, reverse=True):
            for kind in worker.kinds:
                self._by_kind[kind].append(worker)
        for worker in self._by_kind[JobKind.TRAIN]:
            for submitter in trains_for(worker):
                self._trainers[submitter].append(worker.address)

    def fit(self, job: ComputeJob) -> bool:
        """Tell whether any of them, even a busy one, could get this job."""
        declined = decliners_of(self._state, job)
        if job.order.kind is JobKind.TRAIN:
            return any(address not in declined for address in self._trainers[job.submitter])
        for worker in self._by_kind[job.order.kind]:
            if worker.address not in declined:
                return cover_of(worker) >= value_of(job.order)
        return False
