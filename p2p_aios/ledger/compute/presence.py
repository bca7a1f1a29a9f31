"""Which workers are absent, so that jobs avoid them (docs/concepts/batches.md).

There are no heartbeats, which would fill the blocks of an idle chain. A worker says when it stops
and when it is back. All else follows from the work that it delivers or misses.

Before version 4 the state has no `ABSENCES`, and nothing is noted.
"""

from dataclasses import replace
from itertools import islice
from typing import Final

from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.compute.confidential.closing import refund_undelivered
from p2p_aios.ledger.compute.confidential.records import DUE_TOGETHER_MAX, open_parts_of
from p2p_aios.ledger.compute.records import (
    ABSENCES,
    JOB_INDEX,
    JOBS,
    WORKERS,
    AbsentWorker,
    AbsentWorkers,
    ComputeJob,
    Worker,
)
from p2p_aios.ledger.compute.workers import end_absence, hire, registered_workers
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import ReportWorker, WorkerCondition
from p2p_aios.units import Address

MISS_AVOIDED_BLOCKS: Final = 240
"""For so long, a missed part counts against a worker that still does its standing work."""
MISS_KEPT_BLOCKS: Final = 2400
"""After this, a missed part is forgotten without a sign of life: older programs may send none."""


def find_absent(state: State) -> dict[Address, AbsentWorker]:
    absences = state.get(ABSENCES)
    return {} if absences is None else {absent.address: absent for absent in absences.workers}


def absence_of(state: State, address: Address) -> AbsentWorker | None:
    """Read why one worker is not READY."""
    absences = state.get(ABSENCES) or AbsentWorkers()
    return next((absent for absent in absences.workers if absent.address == address), None)


def begin_absences(env: Environment) -> None:
    """The upgrade to version 4."""
    silent = (
        AbsentWorker(worker.address, WorkerCondition.SILENT, env.context.height)
        for worker in registered_workers(env.state)
        if worker.missed
    )
    env.state.put(ABSENCES, b"", AbsentWorkers(tuple(silent)))


def note_absence(env: Environment, address: Address, condition: WorkerCondition) -> None:
    """A surer sign that the worker is off stays."""
    state = env.state
    if state.get(ABSENCES) is None or not state.require(WORKERS, address).kinds:
        return
    absent = find_absent(state)
    known = absent.get(address)
    if known is None or known.condition < condition or known.condition is WorkerCondition.MISSED:
        absent[address] = AbsentWorker(address, condition, env.context.height)
        state.put(ABSENCES, b"", AbsentWorkers(tuple(absent.values())))
        hire(state)  # A part may have waited for this worker.


def note_delivery(env: Environment, address: Address, job: ComputeJob) -> None:
    """A receipt is a sign of life. But only a part shows that the worker can do parts again."""
    if (absent := absence_of(env.state, address)) is None:
        return
    is_recent = env.context.height < absent.since + MISS_AVOIDED_BLOCKS
    if job.is_part or not (is_recent and absent.condition is WorkerCondition.MISSED):
        end_absence(env.state, address)


def forget_misses(env: Environment) -> None:
    """At the end of an epoch."""
    workers, oldest = env.state.require(ABSENCES).workers, env.context.height - MISS_KEPT_BLOCKS
    kept = tuple(
        absent
        for absent in workers
        if absent.condition is not WorkerCondition.MISSED or absent.since > oldest
    )
    if kept != workers:
        env.state.put(ABSENCES, b"", AbsentWorkers(kept))
        hire(env.state)


def check_reporter(state: State, sender: Address, _: ReportWorker) -> Worker:
    """Raises Invalid(`not_a_worker`)."""
    worker = state.get(WORKERS, sender)
    if worker is None or not worker.kinds:
        raise Invalid("not_a_worker", "the sender is not an active worker", Trait.ABSENT)
    return worker


def report_worker(env: Environment, sender: Address, report: ReportWorker) -> None:
    """Raises as `check_reporter`."""
    worker = check_reporter(env.state, sender, report)
    if report.is_running:
        end_absence(env.state, sender)
    else:
        note_absence(env, sender, WorkerCondition.STOPPED)
        _give_up_parts(env, worker)


def refund_abandoned(env: Environment) -> None:
    """Refund the assigned confidential parts of the workers that have stopped in the last block.

    The weight of a report does not cover that. Parts beyond the limit keep their deadlines.
    """
    state, height = env.state, env.context.height
    abandoned = (
        id
        for absent in (state.get(ABSENCES) or AbsentWorkers()).workers
        if absent.since == height - 1 and absent.condition is WorkerCondition.STOPPED
        for id in state.require(WORKERS, absent.address).parts
        if id in open_parts_of(state, absent.address)
    )
    for id in list(islice(abandoned, DUE_TOGETHER_MAX)):
        refund_undelivered(env, state.require(JOBS, id), "deadline_missed")


def _give_up_parts(env: Environment, worker: Worker) -> None:
    """Make them overdue. So the next blocks take them back, within their limit of work."""
    if not worker.parts:
        return
    index, parts = env.state.require(JOB_INDEX), frozenset(worker.parts)
    waiting = [
        replace(due, height=env.context.height) if due.id in parts else due for due in index.waiting
    ]
    waiting.sort(key=lambda due: (due.height, due.id))
    env.state.put(JOB_INDEX, b"", replace(index, waiting=tuple(waiting)))
