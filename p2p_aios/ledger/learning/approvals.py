"""Which sites a task of version 3 seats, and for which ones it waits.

A site that needs approvals gets a seat only while it approves the task. The site enforces that
itself. These rules only keep rounds and deadlines from running while people decide.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.compute.records import WORKERS_MAX, Worker
from p2p_aios.ledger.compute.workers import registered_workers
from p2p_aios.ledger.learning.private import seats_needed
from p2p_aios.ledger.learning.queries import GetTask, no_task
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASKS,
    LearningRound,
    LearningTask,
    RoundSeat,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.learning.rows import examined_by
from p2p_aios.ledger.learning.seating import Seating
from p2p_aios.ledger.membership.records import is_private
from p2p_aios.ledger.query import query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import SITE_PRESENCES, SitePresence
from p2p_aios.ledger.table import table
from p2p_aios.params import Params
from p2p_aios.types.learning import SeatRefusal
from p2p_aios.types.sites import TableName
from p2p_aios.units import Address

APPROVAL_DAYS: Final = 30
"""For how long a round waits for decisions."""


@dataclass(frozen=True, slots=True)
class TaskApprovals:
    sites: Annotated[tuple[Address, ...], Size(0, WORKERS_MAX)] = ()


@dataclass(frozen=True, slots=True)
class TaskDecision:
    refusal: SeatRefusal | None


@dataclass(frozen=True, slots=True)
class TaskTable:
    name: TableName


@dataclass(frozen=True, slots=True)
class TaskSiteView:
    site: Address
    is_undecided: bool
    """Whether it could take part, once its owner has approved the task."""
    is_awaited: bool
    """Whether the task waits for that."""
    decision: TaskDecision | None
    presence: SitePresence | None


TaskSites = Annotated[tuple[TaskSiteView, ...], Size(0, WORKERS_MAX)]
TASK_APPROVALS: Final = table(b"\x78", TaskApprovals)
"""By the id of an open task that has waited for a decision, or has got one."""
TASK_DECISIONS: Final = table(b"\x79", TaskDecision)
"""By task and site: its latest one."""
TASK_TABLES: Final = table(b"\x7a", TaskTable)
"""By the id of a task that names a table: see `as_recorded`."""


@dataclass(frozen=True, slots=True)
class RoundCandidates:
    """The workers that accept the terms of a task."""

    ready: Sequence[Worker]
    undecided: set[Address]
    declined: set[Address]
    is_held: bool
    """Whether the next round waits for the undecided ones."""


class WorkerPool:
    """The active workers. A block reads them once for all its tasks."""

    def __init__(self, state: State) -> None:
        self._state, self._workers = state, registered_workers(state)
        self._presences: dict[Address, SitePresence | None] = {}

    def presence(self, site: Address) -> SitePresence | None:
        if site not in self._presences:
            self._presences[site] = self._state.get(SITE_PRESENCES, site)
        return self._presences[site]

    def willing(self, task: LearningTask) -> list[Worker]:
        seating, examiners = Seating(task.submitter, task.spec), examined_by(task)
        fit = (w for w in self._workers if not seating.obstacle(w) and w.address not in examiners)
        named = self._state.get(TASK_TABLES, task.id) if task.version >= 3 else None
        return [w for w in fit if named is None or self.presence(w.address)]

    def candidates(self, task: LearningTask) -> RoundCandidates:
        """The first round waits for all named sites, and in a private network for all sites.
        Otherwise a round waits only if it cannot open without them."""
        willing = {worker.address: worker for worker in self.willing(task)}
        declined = willing.keys() & task.declined
        left = [worker for site, worker in willing.items() if site not in declined]
        if task.version < 3:
            return RoundCandidates(left, set(), set(), is_held=False)
        sites = {w.address: seen for w in left if (seen := self.presence(w.address))}
        approved = self._state.get(TASK_APPROVALS, task.id) or TaskApprovals()
        undecided = {site for site, seen in sites.items() if seen.needs_approval} - {
            *approved.sites
        }
        ready, needed = [w for w in left if w.address not in undecided], seats_needed(task.spec)
        wants_all = not task.round and bool(task.spec.contributors or is_private(self._state))
        is_held = bool(undecided) and len(left) >= needed and (wants_all or len(ready) < needed)
        if task.round and (off := {site for site, seen in sites.items() if seen.is_missed}):
            # A stranger's task with a short window must not cost a site its seat in this one.
            last = self._state.require(ROUNDS, round_key(task.id, task.round - 1))
            off -= {seat.worker for seat in last.seats if not _is_silent(seat)}
            if len(present := [w for w in ready if w.address not in off]) >= needed:
                ready = present
        return RoundCandidates(ready, undecided, declined, is_held)


def note_absent(state: State, round_: LearningRound) -> None:
    """The time for the training is over. Later rounds go without the silent sites, until these
    report back. Other workers cannot report back, so they keep their seats."""
    for seat in filter(_is_silent, round_.seats):
        if (presence := state.get(SITE_PRESENCES, seat.worker)) is not None:
            state.put(SITE_PRESENCES, seat.worker, replace(presence, is_missed=True))


def _is_silent(seat: RoundSeat) -> bool:
    return not (seat.commitment or seat.refusal or (seat.mask and seat.mask.keys))


@query("learn.sites", GetTask, TaskSites, absent=no_task)
def list_task_sites(state: State, _: Params, asked: GetTask) -> tuple[TaskSiteView, ...] | None:
    """The workers that accept the terms of a task, their decisions, and for whom it waits."""
    if (task := state.get(TASKS, asked.id)) is None:
        return None
    pool = WorkerPool(state)
    found = pool.candidates(task)
    undecided = set() if task.status is TaskStatus.FINISHED else found.undecided
    is_held = found.is_held and task.status is TaskStatus.WAITING
    return tuple(
        TaskSiteView(
            site,
            site in undecided,
            is_held and site in undecided,
            state.get(TASK_DECISIONS, task.id + site),
            pool.presence(site),
        )
        for site in (worker.address for worker in pool.willing(task))
    )
