"""Who calculates the parts of a training.

Workers are drawn by bond alone. Being busy, or having missed a part, does not lower the chance:
a submitter can cause both, and could so steer the trainings of others to its own workers.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from functools import cached_property

from p2p_aios.ledger.compute.escrow import WAIT_BLOCKS_MAX
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.records import (
    JOB_CANCELLED,
    JOB_DECLINED,
    WORKERS,
    Worker,
    declines_of,
)
from p2p_aios.ledger.compute.trainings.orders import end_training, free_seat
from p2p_aios.ledger.compute.trainings.records import (
    REPLACEMENTS_MAX,
    TRAININGS,
    TrainingJob,
    TrainingSeat,
    follows_version_5,
)
from p2p_aios.ledger.compute.trainings.waiting import ROOM_BLOCKS_MAX, Patience
from p2p_aios.ledger.compute.workers import arithmetic_of, change_duties, registered_workers
from p2p_aios.ledger.draw import draw_seed, draw_weighted
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.types.compute import DeclineReason, WorkerCondition
from p2p_aios.types.trainings import TRAINING_ARITHMETIC, TRAINING_SEATS, PartAssigned
from p2p_aios.units import Address, Height


class TrainingSeating:
    """Looks after the seats at the start of one block."""

    def __init__(self, env: Environment, patience: Patience) -> None:
        self._env, self._state, self._height = env, env.state, env.context.height
        self._patience, self._is_version_5 = patience, follows_version_5(env.state)

    def advance(self, stored: TrainingJob) -> None:
        """For a training that is CALCULATING: replace workers, assign the part, or give up."""
        training = stored
        for seat in stored.seats:
            if self._is_lost(stored, seat) or self._goes_at_once(training, seat):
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
        if worker.is_struck or seat.worker in training.struck:
            return True
        if seat.seal is not None:
            return False
        if seat.deadline is None and not worker.kinds:
            return True
        until = self._patience.for_seal(training, seat)
        return until is not None and self._height > until

    def _goes_at_once(self, training: TrainingJob, seat: TrainingSeat) -> bool:
        """Whether the worker is off, and gets no time to come back."""
        if seat.seal is not None or (absent := self._patience.off.get(seat.worker)) is None:
            return False
        if not self._is_version_5:
            return absent.condition is WorkerCondition.STOPPED or seat.deadline is None
        return training.code == JOB_CANCELLED or self._has_substitute(training)

    def _has_substitute(self, training: TrainingJob) -> bool:
        gone = (*training.missed, *training.struck, *declines_of(self._state, training.id))
        needed = TRAINING_SEATS - len(training.seats) + 1
        return len(gone) < REPLACEMENTS_MAX and bool(self._candidates(training, needed))

    def _reason_to_end(self, training: TrainingJob) -> str | None:
        # A part that both workers have begun is paid, also after a cancellation.
        begun = sum(seat.deadline is not None for seat in training.seats)
        if training.code == JOB_CANCELLED and begun < TRAINING_SEATS:
            return JOB_CANCELLED
        failed = len(training.missed) + len(training.struck)
        declined = len(declines_of(self._state, training.id))
        if failed + declined > REPLACEMENTS_MAX:
            return JOB_DECLINED if declined >= failed else "deadline_missed"
        if not (empty := TRAINING_SEATS - len(training.seats)):
            return None
        if self._height > training.since + WAIT_BLOCKS_MAX:
            return JOB_DECLINED if declined else "no_worker"
        if declined and not self._may_find(training, self._barred(training, empty), empty):
            return JOB_DECLINED
        return None

    def _may_find(self, training: TrainingJob, barred: Iterable[Address], count: int) -> bool:
        """A worker that is off may come back, so it counts here."""
        return bool(self._registered.trainers(training.order, barred, count))

    def _barred(self, training: TrainingJob, count: int) -> tuple[Address, ...]:
        """One that lacked the rows returns if no other fits: the submitter uploads them again."""
        declines = declines_of(self._state, training.id)
        always = (*training.struck, *(seat.worker for seat in training.seats))
        barred = (*always, *(decline.worker for decline in declines))
        if not declines or self._may_find(training, barred, count):
            return barred
        unwilling = (it.worker for it in declines if it.reason is not DeclineReason.INPUTS_MISSING)
        return (*always, *unwilling)

    def _candidates(self, training: TrainingJob, count: int) -> list[Worker]:
        """At least so many, or none. One who was late here returns only if no other fits."""
        order, barred = training.order, self._barred(training, count)
        punctual = self._present.trainers(order, barred + training.missed, count)
        return punctual or self._present.trainers(order, barred, count)

    def _draw(self, training: TrainingJob) -> tuple[TrainingSeat, ...]:
        """All missing seats, or none."""
        count = TRAINING_SEATS - len(training.seats)
        candidates = self._candidates(training, count)
        seed = draw_seed("training", self._state.require(CHAIN).mix, training.id)
        bonds = [max(1, worker.bond) for worker in candidates]
        drawn = draw_weighted(seed, candidates, bonds, count)
        for worker in drawn:
            change_duties(self._env, worker.address, seats=1)
        return tuple(TrainingSeat(worker.address) for worker in drawn)

    def _assign(self, training: TrainingJob, seat: TrainingSeat) -> TrainingSeat:
        if seat.deadline is not None or not self._has_room(training, seat):
            return seat
        deadline = Height(self._height + training.order.window_blocks)
        change_duties(self._env, seat.worker, jobs=1)
        self._env.events.append(PartAssigned(training.id, training.part, seat.worker, deadline))
        return replace(seat, deadline=deadline)

    def _has_room(self, training: TrainingJob, seat: TrainingSeat) -> bool:
        worker = self._state.require(WORKERS, seat.worker)
        if self._is_version_5 and self._height > training.since + ROOM_BLOCKS_MAX:
            # One further place. Else a worker could stay busy, and hold the training for ever.
            return worker.held + worker.audits <= worker.capacity
        return worker.has_room

    @cached_property
    def _trainers(self) -> list[Worker]:
        return [
            worker
            for worker in registered_workers(self._state)
            if arithmetic_of(self._state, worker.address) >= TRAINING_ARITHMETIC
        ]

    @cached_property
    def _registered(self) -> FittingWorkers:
        return FittingWorkers(self._state, self._trainers)

    @cached_property
    def _present(self) -> FittingWorkers:
        present = (worker for worker in self._trainers if worker.address not in self._patience.off)
        return FittingWorkers(self._state, present)


def in_turns(trainings: Iterable[TrainingJob]) -> list[TrainingJob]:
    """Order trainings for the free places: the oldest of each submitter, then the second oldest.

    The age begins anew with each part and each lost worker, so an order that nobody can calculate
    goes to the back.
    """
    turns: Counter[Address] = Counter()
    queue = []
    for training in sorted(trainings, key=lambda training: training.since):
        turns[training.submitter] += 1
        queue.append((turns[training.submitter], training))
    return [training for _, training in sorted(queue, key=lambda entry: entry[0])]


def unseat(env: Environment, training: TrainingJob, seat: TrainingSeat) -> TrainingJob:
    """Remove a worker that has failed, and note why. The caller stores the training."""
    if seat.worker in training.struck:
        return vacate(env, training, seat)
    if env.state.require(WORKERS, seat.worker).is_struck:
        return vacate(env, replace(training, struck=(*training.struck, seat.worker)), seat)
    return vacate(env, replace(training, missed=(*training.missed, seat.worker)), seat)


def vacate(env: Environment, training: TrainingJob, seat: TrainingSeat) -> TrainingJob:
    """Free a seat for the next draw. The caller stores the training."""
    free_seat(env, seat)
    others = tuple(other for other in training.seats if other != seat)
    return replace(training, seats=others, since=env.context.height)
