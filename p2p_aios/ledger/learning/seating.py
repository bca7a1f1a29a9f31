"""Which workers can get a seat in a task. Clients use the same rule before they pay."""

from typing import Protocol

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import Worker
from p2p_aios.types.compute import JobKind, Submitters
from p2p_aios.types.learning import SubmitTask, is_plain_training
from p2p_aios.types.protection import Protection
from p2p_aios.units import AIOS, Address, Amount


class WorkerOffer(Protocol):
    """What a worker's record and its view have in common."""

    @property
    def address(self) -> Address: ...

    @property
    def kinds(self) -> tuple[JobKind, ...]: ...

    @property
    def submitters(self) -> Submitters: ...

    @property
    def protection(self) -> Protection | None: ...


def obstacle_of(worker: WorkerOffer, submitter: Address, task: SubmitTask) -> str | None:
    """Why the worker gets no seat, as a code. None if it can get one."""
    if task.contributors and all(named.address != worker.address for named in task.contributors):
        return "not_named"
    if JobKind.TRAIN not in worker.kinds:
        return "kind_not_allowed"
    if worker.submitters is not None and submitter not in (worker.address, *worker.submitters):
        return "submitter_not_allowed"
    if worker.protection is None:
        return None if is_plain_training(task) else "worker_outdated"
    if task.protection is not None and not task.protection.covers(worker.protection):
        return "protection_too_weak"
    return None


def seat_weight(worker: Worker, task: SubmitTask) -> Amount:
    """How much the worker's update counts: see `RoundSeat.weight`."""
    rows = next((named.rows for named in task.contributors if named.address == worker.address), 0)
    return Amount(rows * AIOS) if rows else worker.bond


def check_contributors(task: SubmitTask) -> None:
    """Raises Invalid(`contributors_malformed`)."""
    named = task.contributors
    if len({contributor.address for contributor in named}) < len(named):
        raise Invalid("contributors_malformed", "name each contributor once")
    if len({bool(contributor.rows) for contributor in named}) > 1:
        raise Invalid("contributors_malformed", "state the rows of all contributors, or of none")
    if named and len(named) < task.updates_min:
        raise Invalid("contributors_malformed", "updates_min exceeds the number of contributors")
