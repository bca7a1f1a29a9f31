"""The duties of contributors and examiners: which ones a record asks for, and their requests.

A node does them for the contributors in its Ray cluster (`learning`, `jobs`). A contributor without
such a cluster does its own. So this module imports nothing of a running node.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import ComputeJob, JobStatus
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.ledger.learning.mask_groups import awaited_seats
from p2p_aios.ledger.learning.records import LearningRound, RoundPhase
from p2p_aios.system.sandbox import callfilter
from p2p_aios.types.compute import JobId, SubmitJob
from p2p_aios.types.engines import ListedEngines, ListEngines, brought_inputs_max
from p2p_aios.types.gateway import BLOB_BYTES_MAX, Terms
from p2p_aios.types.job_work import RunJob, TrainingPart
from p2p_aios.types.learning import Round, SubmitTask, TaskId, is_plain_training, task_documents
from p2p_aios.types.learning_work import MaskRound, TrainRound
from p2p_aios.types.masking import MaskStep
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.proof import StateProof
from p2p_aios.types.workload import update_bytes_max
from p2p_aios.units import Address, Cid

NO_SANDBOX: Final = "brought models are not offered, because this machine has no sandbox for them"
INPUT_BYTES_MAX: Final = 256 << 20
"""Most bytes of one job's inputs together: they are all in memory."""
_MASK_PHASES: Final = {
    MaskStep.SHARES: RoundPhase.COMMIT,
    MaskStep.INPUT: RoundPhase.REVEAL,
    MaskStep.UNMASK: RoundPhase.SEAL,
}


@dataclass(frozen=True, slots=True)
class TrainDuty:
    """Have a contributor train and commit."""

    task: TaskId
    round: Round
    worker: Address


@dataclass(frozen=True, slots=True)
class RevealDuty:
    """Have a contributor reveal the update that it committed to."""

    task: TaskId
    round: Round
    worker: Address


@dataclass(frozen=True, slots=True)
class MaskDuty:
    """Have a contributor take a step of a masked round, after its training."""

    task: TaskId
    round: Round
    worker: Address
    step: MaskStep


@dataclass(frozen=True, slots=True)
class ExamineDuty:
    """Have an examiner reveal its test rows."""

    task: TaskId
    round: Round
    worker: Address


@dataclass(frozen=True, slots=True)
class JobDuty:
    """Have a contributor run the job that it was drawn for."""

    job: JobId
    assignment: int
    worker: Address


def find_training(round_: LearningRound) -> list[TrainDuty]:
    if round_.phase is not RoundPhase.COMMIT or round_.step not in (None, MaskStep.KEYS):
        return []
    idle = (seat.worker for seat in round_.seats if seat.is_awaited)
    return [TrainDuty(round_.task, round_.number, worker) for worker in idle]


def find_reveals(round_: LearningRound) -> list[RevealDuty]:
    if round_.phase is not RoundPhase.REVEAL or round_.step is not None:
        return []
    hidden = (s.worker for s in round_.seats if s.commitment is not None and s.update is None)
    return [RevealDuty(round_.task, round_.number, worker) for worker in hidden]


def find_mask_steps(round_: LearningRound) -> list[MaskDuty]:
    step = round_.step
    if step is None or _MASK_PHASES.get(step) is not round_.phase:
        return []
    return [MaskDuty(round_.task, round_.number, worker, step) for worker in awaited_seats(round_)]


def find_examiners(round_: LearningRound) -> list[ExamineDuty]:
    if round_.phase is not RoundPhase.REVEAL:
        return []
    hidden = (seat.owner for seat in round_.rows if seat.rows is None)
    return [ExamineDuty(round_.task, round_.number, owner) for owner in hidden]


def find_job(job: ComputeJob) -> list[JobDuty]:
    if job.status is not JobStatus.ASSIGNED or job.worker is None:
        return []
    return [JobDuty(job.id, job.nonce, job.worker)]


def current_part(training: TrainingJob) -> TrainingPart:
    return TrainingPart(training.id, training.order.work, training.part, training.state)


def choose_listing(engines: ListedEngines, brought_mib: int) -> ListEngines:
    """Choose what a worker or validator offers. Brought models need its opt-in and a sandbox."""
    if brought_mib and callfilter.is_available():
        return ListEngines(engines, brought_mib)
    return ListEngines(tuple(engine for engine in engines if not engine.is_brought))


async def gather_inputs(
    inputs: Iterable[Cid], hold: Callable[[Cid, int], Awaitable[int]], brought_mib: int = 0
) -> int:
    """Get the inputs of a job within `INPUT_BYTES_MAX`, or its stated size. Returns their size.

    A blob is fetched once, but counts as often as it is named, since the calculation copies it.
    hold: fetches one of at most so many bytes, unless it is here, and returns its size.
    Raises Invalid(`job_too_large`), and as `hold`.
    """
    sizes, total = dict[Cid, int](), 0
    most = brought_inputs_max(brought_mib) if brought_mib else INPUT_BYTES_MAX
    for cid in inputs:
        if cid not in sizes:
            # A blob beyond its room looks like a fault of the node, but a false size must be final.
            room = BLOB_BYTES_MAX if brought_mib else min(most - total, BLOB_BYTES_MAX)
            sizes[cid] = await hold(cid, room)
        if (total := total + sizes[cid]) > most:
            raise Invalid("job_too_large", f"its inputs exceed {most >> 20} MiB")
    return total


def training_inputs(spec: SubmitTask, base: Cid) -> list[tuple[Cid, int]]:
    """The blobs that go with `order_training`, each with the limit of its size in bytes."""
    documents = [(cid, DOCUMENT_BYTES_MAX) for cid in task_documents(spec)]
    return [(base, update_bytes_max(spec.model)), *documents]


def order_training(
    duty: TrainDuty, spec: SubmitTask, base: Cid, proof: StateProof, terms: Terms
) -> TrainRound:
    """proof: of the round's record."""
    return TrainRound(
        worker=duty.worker,
        terms=terms,
        task=duty.task,
        round=duty.round,
        model=spec.model,
        plan=spec.plan,
        update_limit=spec.update_limit,
        base=base,
        momentum=spec.momentum,
        proof=proof,
        specification=None if is_plain_training(spec) else spec,
    )


def order_mask_step(duty: MaskDuty, proof: StateProof, terms: Terms) -> MaskRound:
    """proof: of the round's record."""
    return MaskRound(duty.worker, terms, duty.task, duty.round, duty.step, proof)


def order_job(duty: JobDuty, order: SubmitJob, terms: Terms) -> RunJob:
    return RunJob(
        worker=duty.worker,
        terms=terms,
        job=duty.job,
        assignment=duty.assignment,
        kind=order.kind,
        inputs=order.inputs,
        arguments=order.arguments,
    )
