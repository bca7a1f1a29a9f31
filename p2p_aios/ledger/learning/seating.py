"""Which workers can get a seat in a task. Clients use the same rule before they pay."""

from typing import Protocol

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import Worker
from p2p_aios.types.compute import JobKind, Submitters
from p2p_aios.types.learning import SubmitTask, is_plain_training
from p2p_aios.types.model import pretrained_of
from p2p_aios.types.pretrained import NO_BASES, AcceptedBases
from p2p_aios.types.protection import Protection
from p2p_aios.units import AIOS, Address, Amount


class SeatCandidate(Protocol):
    """What a worker's record and its view have in common."""

    @property
    def address(self) -> Address: ...

    @property
    def kinds(self) -> tuple[JobKind, ...]: ...

    @property
    def submitters(self) -> Submitters: ...

    @property
    def protection(self) -> Protection | None: ...

    @property
    def bases(self) -> AcceptedBases | None: ...


class Seating:
    """The terms of one task. A block may compare those of many tasks with all workers."""

    def __init__(self, submitter: Address, task: SubmitTask) -> None:
        self._submitter = submitter
        self._protection = task.protection
        self._rows = {named.address: named.rows for named in task.contributors}
        self._pretrained = pretrained_of(task.model)
        self._is_plain = is_plain_training(task)

    def obstacle(self, worker: SeatCandidate) -> str | None:
        """Why the worker gets no seat, as a code. None if it can get one."""
        if self._rows and worker.address not in self._rows:
            return "not_named"
        if JobKind.TRAIN not in worker.kinds:
            return "kind_not_allowed"
        served = worker.submitters
        if served is not None and self._submitter not in (worker.address, *served):
            return "submitter_not_allowed"
        if worker.protection is None:
            return None if self._is_plain else "worker_outdated"
        if self._protection is not None and not self._protection.covers(worker.protection):
            return "protection_too_weak"
        if self._pretrained is not None and not (worker.bases or NO_BASES).covers(self._pretrained):
            return "base_not_allowed"
        return None

    def weight(self, worker: Worker) -> Amount:
        """How much the worker's update counts: see `RoundSeat.weight`."""
        return Amount(self._rows.get(worker.address, 0) * AIOS or worker.bond)


def obstacle_of(worker: SeatCandidate, submitter: Address, task: SubmitTask) -> str | None:
    """`Seating.obstacle`, for a single worker."""
    return Seating(submitter, task).obstacle(worker)


def check_contributors(task: SubmitTask) -> None:
    """Raises Invalid(`contributors_malformed`)."""
    named = task.contributors
    if len({contributor.address for contributor in named}) < len(named):
        raise Invalid("contributors_malformed", "name each contributor once")
    if len({bool(contributor.rows) for contributor in named}) > 1:
        raise Invalid("contributors_malformed", "state the rows of all contributors, or of none")
    if named and len(named) < task.updates_min:
        raise Invalid("contributors_malformed", "updates_min exceeds the number of contributors")
