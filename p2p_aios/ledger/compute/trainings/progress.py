"""Tells people what a training waits for, and until when."""

from enum import IntEnum
from typing import Annotated

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.compute.escrow import WAIT_BLOCKS_MAX
from p2p_aios.ledger.compute.presence import find_absent
from p2p_aios.ledger.compute.queries import GetJob, no_job
from p2p_aios.ledger.compute.records import AbsentWorker, Declined, declines_of
from p2p_aios.ledger.compute.trainings.records import (
    TRAINING_AUDITS,
    TRAININGS,
    TrainingJob,
    TrainingSeat,
    TrainingStatus,
)
from p2p_aios.ledger.compute.trainings.waiting import Patience
from p2p_aios.ledger.query import query
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.compute import WorkerCondition
from p2p_aios.types.trainings import TRAINING_SEATS, PartNumber
from p2p_aios.units import Address, Height


class TrainingWait(IntEnum):
    WORKERS = 1
    """A seat is empty."""
    ROOM = 2
    """A worker is busy with other work, and nobody calculates the part."""
    SEALS = 3
    REVEAL = 4
    AUDIT = 5


@dataclass(frozen=True, slots=True)
class TrainingSeatView:
    worker: Address
    deadline: Height | None
    """Last height for its seal. Null until the worker has room for the part."""
    has_sealed: bool
    condition: WorkerCondition
    absent_since: Height | None
    """The height at which its condition began. Null if it is ready."""


@dataclass(frozen=True, slots=True)
class TrainingProgress:
    part: PartNumber
    waits_for: TrainingWait | None
    """Null if the training has ended."""
    until: Height | None
    """After this height, the chain replaces a worker, opens an audit, or ends the training. Null if
    no time runs."""
    seats: Annotated[tuple[TrainingSeatView, ...], Size(0, TRAINING_SEATS)]
    declined: Declined
    """The workers that have handed back their seats since it was last ordered."""


@query("training.progress", GetJob, TrainingProgress, absent=no_job)
def get_training_progress(state: State, _: Params, asked: GetJob) -> TrainingProgress | None:
    """What a training waits for and until when, how its workers are, and who has declined."""
    if (training := state.get(TRAININGS, asked.id)) is None:
        return None
    absent = find_absent(state)
    seats = tuple(_view_seat(seat, absent.get(seat.worker)) for seat in training.seats)
    waits_for, until = _find_wait(state, training) if training.status.is_open else (None, None)
    return TrainingProgress(training.part, waits_for, until, seats, declines_of(state, asked.id))


def _view_seat(seat: TrainingSeat, absent: AbsentWorker | None) -> TrainingSeatView:
    condition, since = (absent.condition, absent.since) if absent else (WorkerCondition.READY, None)
    return TrainingSeatView(seat.worker, seat.deadline, seat.seal is not None, condition, since)


def _find_wait(state: State, training: TrainingJob) -> tuple[TrainingWait, Height | None]:
    if training.status is TrainingStatus.AUDITING:
        return TrainingWait.AUDIT, state.require(TRAINING_AUDITS, training.id).deadline
    if training.status is TrainingStatus.REVEALED:
        return TrainingWait.AUDIT, None
    if len(training.seats) < TRAINING_SEATS:
        return TrainingWait.WORKERS, Height(training.since + WAIT_BLOCKS_MAX)
    patience = Patience(state)
    if training.status is TrainingStatus.SEALED:
        return TrainingWait.REVEAL, patience.for_reveal(training)
    limits = (patience.for_seal(training, seat) for seat in training.seats)
    until = min((limit for limit in limits if limit is not None), default=None)
    is_begun = any(seat.is_calculating for seat in training.seats)
    return TrainingWait.SEALS if is_begun else TrainingWait.ROOM, until
