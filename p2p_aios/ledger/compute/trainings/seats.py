"""Who calculates the parts of a training, and until when.

Workers are drawn by bond alone. Being busy, or having missed a part, does not lower the chance:
a submitter can cause both, and could so steer the trainings of others to its own workers.
"""

from dataclasses import replace
from functools import cached_property
from typing import Final

from p2p_aios.ledger.compute.escrow import WAIT_BLOCKS_MAX
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.presence import find_absent
from p2p_aios.ledger.compute.records import JOB_CANCELLED, WORKERS
from p2p_aios.ledger.compute.trainings.orders import end_training, free_seat
from p2p_aios.ledger.compute.trainings.records import (
    REPLACEMENTS_MAX,
    TRAININGS,
    TrainingJob,
    TrainingSeat,
)
from p2p_aios.ledger.compute.workers import arithmetic_of, change_duties, registered_workers
from p2p_aios.ledger.draw import draw_seed, draw_weighted
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.types.compute import WorkerCondition
from p2p_aios.types.trainings import TRAINING_ARITHMETIC, TRAINING_SEATS, PartAssigned
from p2p_aios.units import Height

ROOM_BLOCKS_MAX: Final = 14_400
"""So long a part waits for a busy worker: enough for a part of each trial of a large search."""


class TrainingSeating:
    """Looks after the seats at the start of one block."""

    def __init__(self, env: Environment) -> None:
        self._env, self._state, self._height = env, env.state, env.context.height
        self._off = {
            address: absent.condition
            for address, absent in find_absent(env.state).items()
            if absent.condition is not WorkerCondition.MISSED
        }

    def advance(self, stored: TrainingJob) -> None:
        """For a training that is CALCULATING: replace workers, assign the part, or give up."""
        training = stored
        for seat in stored.seats:
            if self._is_lost(stored, seat):
                training = unseat(self._env, training, seat)
        if (code := self._reason_to_end(training)) is not None:
            end_training(self._env, training, code)
            return
        if len(training.seats) < TRAINING_SEATS:
            training = replace(training, seats=training.seats + self._draw(training))
        if len(training.seats) == TRAINING_SEATS:
            seats = tuple(self._assign(training, seat) for seat in training.seats)
            training = replace(training, seats=seats)
        if training != stored:
            self._state.put(TRAININGS, training.id, training)

    def _is_lost(self, training: TrainingJob, seat: TrainingSeat) -> bool:
        worker = self._state.require(WORKERS, seat.worker)
        if worker.is_struck:
            return True
        if seat.seal is not None:
            return False
        if seat.deadline is not None:
            is_stopped = self._off.get(seat.worker) is WorkerCondition.STOPPED
            return is_stopped or self._height > seat.deadline
        has_left = not worker.kinds or seat.worker in self._off
        return has_left or self._height > training.since + ROOM_BLOCKS_MAX

    def _reason_to_end(self, training: TrainingJob) -> str | None:
        # A part that both workers have begun is paid, also after a cancellation.
        begun = sum(seat.deadline is not None for seat in training.seats)
        if training.code == JOB_CANCELLED and begun < TRAINING_SEATS:
            return JOB_CANCELLED
        if len(training.missed) + len(training.struck) > REPLACEMENTS_MAX:
            return "deadline_missed"
        if len(training.seats) < TRAINING_SEATS and self._height > training.since + WAIT_BLOCKS_MAX:
            return "no_worker"
        return None

    def _draw(self, training: TrainingJob) -> tuple[TrainingSeat, ...]:
        """All missing seats, or none. One who was late here returns only if no other fits."""
        order, count = training.order, TRAINING_SEATS - len(training.seats)
        barred = (*training.struck, *(seat.worker for seat in training.seats))
        for without in (barred + training.missed, barred):
            if candidates := self._fitting.trainers(order, without, count):
                break
        seed = draw_seed("training", self._state.require(CHAIN).mix, training.id)
        bonds = [max(1, worker.bond) for worker in candidates]
        drawn = draw_weighted(seed, candidates, bonds, count)
        for worker in drawn:
            change_duties(self._env, worker.address, seats=1)
        return tuple(TrainingSeat(worker.address) for worker in drawn)

    def _assign(self, training: TrainingJob, seat: TrainingSeat) -> TrainingSeat:
        if seat.deadline is not None or not self._state.require(WORKERS, seat.worker).has_room:
            return seat
        deadline = Height(self._height + training.order.window_blocks)
        change_duties(self._env, seat.worker, jobs=1)
        self._env.events.append(PartAssigned(training.id, training.part, seat.worker, deadline))
        return replace(seat, deadline=deadline)

    @cached_property
    def _fitting(self) -> FittingWorkers:
        return FittingWorkers(
            worker
            for worker in registered_workers(self._state)
            if worker.address not in self._off
            and arithmetic_of(self._state, worker.address) >= TRAINING_ARITHMETIC
        )


def unseat(env: Environment, training: TrainingJob, seat: TrainingSeat) -> TrainingJob:
    """The training without this worker. The caller stores it."""
    if env.state.require(WORKERS, seat.worker).is_struck:
        training = replace(training, struck=(*training.struck, seat.worker))
    else:
        training = replace(training, missed=(*training.missed, seat.worker))
    free_seat(env, seat)
    others = tuple(other for other in training.seats if other != seat)
    return replace(training, seats=others, since=env.context.height)
