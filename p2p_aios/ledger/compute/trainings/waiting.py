"""How long a training waits for its workers. The rules and `progress` read the same heights."""

from typing import Final

from p2p_aios.ledger.compute.presence import find_absent
from p2p_aios.ledger.compute.trainings.records import TrainingJob, TrainingSeat, follows_version_5
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import WorkerCondition
from p2p_aios.units import Address, Height

ROOM_BLOCKS_MAX: Final = 14_400
"""So long a part waits for a busy worker: enough for a part of each trial of a large search."""
OFF_BLOCKS_MAX: Final = 80
"""So long a worker that seems off, and has no substitute, can report back."""


class Patience:
    """The last heights for the steps of workers, given who is off in one state."""

    def __init__(self, state: State) -> None:
        self._is_version_5 = follows_version_5(state)
        self.off = {
            address: absent
            for address, absent in find_absent(state).items()
            if absent.condition is not WorkerCondition.MISSED
        }

    def for_seal(self, training: TrainingJob, seat: TrainingSeat) -> Height | None:
        """Find the height after which the worker loses its seat. None if no time runs."""
        if seat.seal is not None:
            return None
        if not self._is_version_5:
            return seat.deadline or Height(training.since + ROOM_BLOCKS_MAX)
        limits = (seat.deadline, self._for_return(seat.worker))
        return min((limit for limit in limits if limit is not None), default=None)

    def for_reveal(self, training: TrainingJob) -> Height:
        """Find the height after which validators repeat a sealed part. Either worker can reveal."""
        deadline = Height(training.since + training.order.window_blocks)
        if not self._is_version_5:
            return deadline
        returns = (self._for_return(seat.worker) or deadline for seat in training.seats)
        return min(deadline, max(returns))

    def _for_return(self, worker: Address) -> Height | None:
        return Height(self.off[worker].since + OFF_BLOCKS_MAX) if worker in self.off else None
