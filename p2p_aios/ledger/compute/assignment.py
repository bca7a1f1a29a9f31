"""Assigns jobs to workers and handles missed deadlines, at the start of each block.

Workers are drawn with the mix of the current block. Jobs and workers were registered in earlier
blocks, so nobody could know this mix when registering.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from p2p_aios.errors import require
from p2p_aios.ledger.compute.audits import cover_of, value_of
from p2p_aios.ledger.compute.confidential.orders import assign_part
from p2p_aios.ledger.compute.confidential.records import offered_contact
from p2p_aios.ledger.compute.escrow import queue_again, refund_job
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.parts import envelope_of, take_back_part
from p2p_aios.ledger.compute.presence import find_absent, note_absence
from p2p_aios.ledger.compute.records import (
    JOB_INDEX,
    JOBS,
    REASSIGNMENTS_MAX,
    WORKERS,
    ComputeJob,
    JobStatus,
    Worker,
    decliners_of,
)
from p2p_aios.ledger.compute.workers import (
    change_duties,
    note_presence,
    registered_workers,
    trains_for,
)
from p2p_aios.ledger.draw import draw_seed, draw_weighted
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.schedule import Due, overdue, with_due
from p2p_aios.ledger.scores.formula import DEFAULT_WORK
from p2p_aios.ledger.scores.scoring import judge_work
from p2p_aios.types.compute import JobAssigned, JobKind, WorkerCondition
from p2p_aios.types.contribution import Kind
from p2p_aios.units import Address, Amount, Height

ASSIGNMENTS_PER_BLOCK_MAX: Final = 64
"""Largest number of jobs that one block assigns."""
OVERDUE_PER_BLOCK_MAX: Final = 64
"""Largest number of missed deadlines that one block handles, and also of jobs that have waited too
long. The oldest ones go first."""

FreePlaces = dict[JobKind, dict[Address, int]]
"""For each kind of job: the workers that accept it, and how many more jobs each of them can take.
Workers that are full are not listed."""


def advance_jobs(env: Environment) -> None:
    """At the start of a block, take back overdue jobs, refund jobs without a worker, and assign."""
    state, height = env.state, env.context.height
    index = state.require(JOB_INDEX)
    for assigned in (index.assigned, index.standing):
        for due in overdue(assigned, height)[:OVERDUE_PER_BLOCK_MAX]:
            _miss_deadline(env, state.require(JOBS, due.id))
    for due in overdue(state.require(JOB_INDEX).waiting, height)[:OVERDUE_PER_BLOCK_MAX]:
        if (job := state.require(JOBS, due.id)).status is JobStatus.ASSIGNED:
            note_absence(env, require(job.worker, "it is assigned"), WorkerCondition.MISSED)
            take_back_part(env, job)
        else:
            refund_job(env, job, "no_worker")
    chain = state.require(CHAIN)
    if chain.is_hiring:
        is_done = _assign(env, state.require(JOB_INDEX).waiting)
        state.put(CHAIN, b"", replace(chain, is_hiring=not is_done))


def _miss_deadline(env: Environment, job: ComputeJob) -> None:
    if job.worker is not None:
        if job.is_standing:
            judge_work(env, job.worker, Kind.STANDING, DEFAULT_WORK, is_good=False)
            note_presence(env.state, job.worker, is_present=False)
            note_absence(env, job.worker, WorkerCondition.SILENT)
        # Last, because a retired worker then leaves.
        change_duties(env, job.worker, jobs=-1)
    if job.nonce >= REASSIGNMENTS_MAX or job.is_standing:
        refund_job(env, job, "deadline_missed")
        return
    missed = job.missed if job.worker is None else (*job.missed, job.worker)
    queue_again(env, replace(job, missed=missed))


def _assign(env: Environment, waiting: Sequence[Due]) -> bool:
    """Assign waiting jobs. Returns False if more could be assigned in the next block.

    If it returns True, nobody needs to try again until there is a new job or a new free place.
    """
    if not waiting:
        return True
    conditions = {address: it.condition for address, it in find_absent(env.state).items()}
    running = [
        worker
        for worker in registered_workers(env.state)
        if conditions.get(worker.address) is not WorkerCondition.STOPPED
    ]
    free, assigned = _free_places(running), 0
    trainers = _trainers(env, free.get(JobKind.TRAIN, ()))
    fitting = FittingWorkers(env.state, running if JobKind.BATCH in free else (), conditions)
    covered: dict[JobKind, int] = {}
    for due in waiting:
        # Reading many large jobs takes long. So stop when no worker is free.
        if not free:
            return True
        if assigned == ASSIGNMENTS_PER_BLOCK_MAX:
            return False
        job = env.state.require(JOBS, due.id)
        kind, value = job.order.kind, value_of(job.order)
        if kind is JobKind.TRAIN:
            places = free.get(kind, {})
            candidates = [each for each in trainers.get(job.submitter, ()) if each in places]
        elif kind is JobKind.BATCH:
            is_queued = job.status is JobStatus.QUEUED
            candidates = fitting.candidates(job) if is_queued else []
        elif value > covered.get(kind, value):
            # Do not ask all workers again for each of a thousand jobs that are too valuable.
            continue
        else:
            candidates, covered[kind] = _covering(env, free.get(kind, ()), value)
        if declined := decliners_of(env.state, job):
            candidates = [address for address in candidates if address not in declined]
        if not candidates:
            if _has_lost_its_worker(env, job, conditions):
                refund_job(env, job, "no_worker")
                assigned += 1  # It is as much work.
            continue
        # A submitter can make a worker miss a part. That must not steer jobs that earn Pash.
        heard = [it for it in candidates if conditions.get(it) is not WorkerCondition.SILENT]
        candidates = heard or candidates
        # After a missed deadline, prefer another worker.
        others = [address for address in candidates if address != job.worker]
        worker = _draw_worker(env, job, others or candidates)
        _take_place(free, worker)
        hand_over(env, job, worker)
        fitting.note(env.state.require(WORKERS, worker))
        assigned += 1
    return True


def _has_lost_its_worker(
    env: Environment, job: ComputeJob, conditions: Mapping[Address, WorkerCondition]
) -> bool:
    """Whether it is a confidential part, and the only worker that can read it has gone."""
    if job.status is not JobStatus.QUEUED or (envelope := envelope_of(job.order)) is None:
        return False
    has_stopped = conditions.get(envelope.worker) is WorkerCondition.STOPPED
    return has_stopped or offered_contact(env.state, envelope.worker) is None


def _covering(
    env: Environment, free: Iterable[Address], value: Amount
) -> tuple[list[Address], int]:
    """The free workers whose bond covers a job of this value, and the highest value that one of
    them covers."""
    covers = {address: cover_of(env.state.require(WORKERS, address)) for address in free}
    able = [address for address, cover in covers.items() if value <= cover]
    return able, max(covers.values(), default=0)


def _trainers(env: Environment, free: Iterable[Address]) -> dict[Address, list[Address]]:
    """For each submitter, the free workers that train for it.

    A TRAIN job uses the worker's own data, so only submitters that the worker has chosen get it.
    """
    found: dict[Address, list[Address]] = {}
    for address in free:
        for submitter in trains_for(env.state.require(WORKERS, address)):
            found.setdefault(submitter, []).append(address)
    return found


def _take_place(free: FreePlaces, worker: Address) -> None:
    """Count one more job for the worker. If it is now full, remove it from all kinds."""
    for kind in list(free):
        places = free[kind]
        if worker not in places:
            continue
        places[worker] -= 1
        if not places[worker]:
            del places[worker]
        if not places:
            del free[kind]


def _draw_worker(env: Environment, job: ComputeJob, candidates: list[Address]) -> Address:
    mix = env.state.require(CHAIN).mix
    seed = draw_seed("job", mix, job.id + job.nonce.to_bytes(8, "big"))
    chances = [env.state.require(WORKERS, address).chance for address in candidates]
    return draw_weighted(seed, candidates, chances, 1)[0]


def hand_over(env: Environment, job: ComputeJob, address: Address) -> None:
    """Assign a job to a worker."""
    state, deadline = env.state, Height(env.context.height + job.order.window_blocks)
    index = state.require(JOB_INDEX).without(job.id)
    if envelope_of(job.order) is not None:
        state.put(JOB_INDEX, b"", index)
        assign_part(env, job, address)
        return
    change_duties(env, address, jobs=1)
    due = Due(deadline, job.id, job.escrow)
    if job.is_standing:
        index = replace(index, standing=with_due(index.standing, due))
    elif job.is_part:
        index = replace(index, waiting=with_due(index.waiting, due))
        worker = state.require(WORKERS, address)
        state.put(WORKERS, address, replace(worker, parts=(*worker.parts, job.id)))
    else:
        index = replace(index, assigned=with_due(index.assigned, due))
    state.put(JOB_INDEX, b"", index)
    held = replace(job, status=JobStatus.ASSIGNED, worker=address, deadline=deadline)
    state.put(JOBS, job.id, held)
    env.events.append(JobAssigned(job.id, job.nonce, address, deadline))


def _free_places(workers: Iterable[Worker]) -> FreePlaces:
    free: FreePlaces = {}
    for worker in workers:
        if worker.has_room:
            left = worker.capacity - worker.held - worker.audits
            for kind in worker.kinds:
                free.setdefault(kind, {})[worker.address] = left
    return free
