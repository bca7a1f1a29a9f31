"""Holds a site's trainings and updates to what its owner has approved, whatever the chain says."""

from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.contributor.approval.desk import RequestDesk, RequestState
from compute.contributor.approval.request import SiteRequest, UsedData
from compute.contributor.orders import OrderedRound
from compute.contributor.outbox import storing
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.system.files import replace_file
from p2p_aios.types.learning import SubmitTask, TaskId
from p2p_aios.types.learning_work import TrainRound

LAST_ROUNDS: Final = "rounds"
"""Folder in a worker's folder. For each task, it has number and base of the last training."""


class TaskGate:
    """Its checks raise Invalid(`task_not_approved`), and as `RequestDesk`."""

    def __init__(self, folder: Path) -> None:
        self.desk, self._rounds = RequestDesk(folder), folder / LAST_ROUNDS
        self.is_private = False
        """Whether it is proven that the network is private."""
        self.signed: dict[TaskId, tuple[SubmitTask, SiteRequest]] = {}
        """The open tasks whose signatures this process has checked."""
        self.paused: set[TaskId] = set()
        """Those for which the chain has no approval of this site."""

    def check_order(self, asked: TrainRound, order: OrderedRound | None) -> None:
        """Also raises Invalid(`order_differs`), and `approval_awaited`."""
        if order is None or order.version < 3:
            raise Invalid("task_not_approved", "only tasks of version 3 can wait for an approval")
        if asked.task not in self.signed:
            raise self._awaited(asked.task)
        spec, _ = self.signed[asked.task]
        if order.task != spec or asked.round >= spec.rounds:
            raise Invalid("order_differs", "the submitter has not signed this order")

    @storing()
    def check_training(self, asked: TrainRound, data: UsedData) -> None:
        """data: exactly the rows that it would use. Raises as `check_order`."""
        _, request = self.signed[asked.task]
        if self.desk.consider(replace(request, data=data)) is not RequestState.APPROVED:
            raise self._awaited(asked.task)
        # The approved ε counts each round once, but a false state could repeat one.
        file, place = self._rounds / asked.task.hex(), asked.round.to_bytes(8) + asked.base
        last = file.read_bytes() if file.exists() else b""
        if last != place and last[:8] >= place[:8]:
            raise Invalid("order_differs", "this site has trained this round, or a later one")
        self._rounds.mkdir(0o700, exist_ok=True)
        replace_file(file, place)

    def _awaited(self, task: TaskId) -> AiosError:
        """A seat is declined only when no further one follows. Each would waste a round."""
        why = "the task is not approved for the table as it is now"
        if task not in self.signed:
            why = "the site has not compared task and table yet"
        if task in self.paused:
            return Invalid("approval_awaited", why)
        return Unavailable("approval_awaited", why)
