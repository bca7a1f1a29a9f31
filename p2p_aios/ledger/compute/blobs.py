"""The blobs of batches and trainings: which nodes keep, and which they wait for."""

from collections.abc import Iterator
from typing import Final

from p2p_aios.ledger.blobs import Keeper, KeptBlobs, Uploader
from p2p_aios.ledger.compute.audits import AUDIT_INDEX
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.records import JOB_INDEX, JOBS, ComputeJob
from p2p_aios.ledger.compute.trainings.records import (
    PASSED_PARTS,
    TRAININGS,
    TrainingJob,
    TrainingStatus,
    open_trainings,
    part_key,
)
from p2p_aios.ledger.compute.workers import registered_workers
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobId


def list_part_uploaders(state: State) -> Iterator[Uploader]:
    for worker in registered_workers(state):
        yield from ((worker.address, (id, worker.address)) for id in worker.parts)
    for id in open_trainings(state):
        training = state.require(TRAININGS, id)
        if training.status is not TrainingStatus.CALCULATING:
            step = part_key(id, training.part)
            yield from ((seat.worker, (step, seat.worker)) for seat in training.seats)


def _latest(state: State) -> list[JobId]:
    jobs = state.require(JOB_INDEX)
    return [due.id for due in (*jobs.waiting, *jobs.assigned, *state.require(AUDIT_INDEX).open)]


def _part_blobs(_: State, job: ComputeJob, __: int) -> KeptBlobs | None:
    if not job.is_part or envelope_of(job.order) is not None:
        return None
    output = () if job.receipt is None else (job.receipt.output,)
    steps = 1 + 2 * job.nonce + len(output)
    return KeptBlobs((), (*job.order.inputs, *output), steps, not job.status.is_open)


def _training_blobs(state: State, training: TrainingJob, recorded: int) -> KeptBlobs:
    """Its order is the first step, and each passed part another. A refunded one can go on."""
    parts = range(max(0, recorded - 1), training.part)
    states = (state.require(PASSED_PARTS, part_key(training.id, part)).state for part in parts)
    return KeptBlobs(
        inputs=(*training.order.work.blobs, *states),
        steps=1 + training.part,
        is_finished=training.status is TrainingStatus.PASSED,
        may_idle=training.status.is_open,
        is_paused=training.status is TrainingStatus.REFUNDED,
    )


PART_KEEPER: Final = Keeper(JOBS, _part_blobs, _latest)
TRAINING_KEEPER: Final = Keeper(TRAININGS, _training_blobs, open_trainings)
