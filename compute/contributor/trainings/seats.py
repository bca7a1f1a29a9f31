"""Finds a worker's seats in trainings, with proofs, and prints what became of each part."""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

from compute.contributor.orders import ProvenRecord
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.trainings.records import (
    TRAINING_INDEX,
    TRAININGS,
    TrainingJob,
    TrainingStatus,
)
from p2p_aios.ledger.table import Table
from p2p_aios.node.work.worker_duties import current_part
from p2p_aios.types.compute import JobId
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.units import Address

REFRESHED_MAX: Final = 3
"""Trainings that one check reads again, in turn. A search can give a worker a hundred seats."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class CheckSeatDuty:
    """The seat waits for room: check its payment and its inputs, to hand it back early."""

    part: TrainingPart
    worker: Address


@dataclass(frozen=True, slots=True)
class SealPartDuty:
    """Calculate a part of a training, and seal its outcome."""

    part: TrainingPart
    worker: Address


@dataclass(frozen=True, slots=True)
class ShowStateDuty:
    """Both workers have sealed: upload the state, and reveal unless the other one has."""

    part: TrainingPart
    worker: Address


TrainingDuty = CheckSeatDuty | SealPartDuty | ShowStateDuty


class TrainingSeats:
    """The open trainings in which one worker has a seat. Reading raises as `prove`."""

    def __init__(
        self, worker: Address, prove: Callable[[Table[Any], bytes], Awaitable[ProvenRecord[Any]]]
    ) -> None:
        self._worker, self._prove = worker, prove
        self.records: dict[JobId, TrainingJob] = {}
        """The one that was read longest ago comes first."""
        self._searched: set[JobId] = set()

    def parts(self) -> list[TrainingPart]:
        return [current_part(training) for training in self.records.values()]

    def due(self) -> list[TrainingDuty]:
        duties: list[TrainingDuty] = []
        for training in self.records.values():
            if training.status is not TrainingStatus.CALCULATING:
                duties.append(ShowStateDuty(current_part(training), self._worker))
            elif self._is_calculating(training):
                duties.append(SealPartDuty(current_part(training), self._worker))
            elif (seat := training.seat_of(self._worker)) and seat.deadline is None:
                duties.append(CheckSeatDuty(current_part(training), self._worker))
        return duties

    def training_of(self, duty: TrainingDuty) -> TrainingJob:
        """Find the record of a duty. Raises Unavailable(`unknown_job`)."""
        if (training := self.records.get(duty.part.training)) is None:
            raise Unavailable("unknown_job", "the seat in the training is gone")
        return training

    def count_held(self) -> int:
        """How many places of the worker they take."""
        return sum(map(self._is_calculating, self.records.values()))

    async def refresh(self) -> None:
        for id in list(islice(self.records, REFRESHED_MAX)):
            await self.read(id)

    async def search(self, seats: int, reads_max: int) -> bool:
        """Read open trainings until so many seats are known. Returns whether that must go on."""
        if len(self.records) < seats and (index := (await self._prove(TRAINING_INDEX, b"")).record):
            known = self._searched | self.records.keys()
            unread = [id for id in reversed(index.open) if id not in known]
            for id in unread[:reads_max]:
                await self.read(id)
                self._searched.add(id)
            if len(self.records) < seats and len(unread) > reads_max:
                return True
        self._searched.clear()
        return False

    async def read(self, id: JobId) -> None:
        training: TrainingJob | None = (await self._prove(TRAININGS, id)).record
        before = self.records.pop(id, None)
        if training is not None and before is not None:
            self._tell(before, training)
        if training is not None and training.seat_of(self._worker) is not None:
            self.records[id] = training

    def _is_calculating(self, training: TrainingJob) -> bool:
        seat = training.seat_of(self._worker)
        return seat is not None and seat.is_calculating

    def _tell(self, before: TrainingJob, now: TrainingJob) -> None:
        name, worker = name_part(current_part(before)), self._worker
        if worker in now.struck and now.seat_of(worker) is None:
            log.warning("%s: taken back, because this worker has lost its bond", name)
        elif now.missed.count(worker) > before.missed.count(worker):
            log.warning("%s: lost its seat, because it was late or has left; the bond stays", name)
        elif now.part > before.part:
            log.info("%s: passed and paid", name)
        elif not now.status.is_open:
            log.info("%s: the training has ended (%s)", name, now.code)


def name_part(part: TrainingPart) -> str:
    """The name of a part for people, who count from 1."""
    return f"part {part.number + 1} of training {part.training.hex()[:16]}"
