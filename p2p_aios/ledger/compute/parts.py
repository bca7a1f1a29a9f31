"""The parts of a batch: jobs that are paid only after their audit (docs/concepts/batches.md)."""

from dataclasses import replace
from functools import partial
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.codec.remembering import remember_decoded
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute import legacy_parts
from p2p_aios.ledger.compute.engines import check_engines
from p2p_aios.ledger.compute.escrow import close_job, queue_again, refund_job
from p2p_aios.ledger.compute.records import (
    JOB_INDEX,
    JOBS_OPEN_MAX,
    REASSIGNMENTS_MAX,
    STRUCK_MAX,
    WORKERS,
    ComputeJob,
    JobStatus,
    PartNeeds,
)
from p2p_aios.ledger.compute.workers import change_duties
from p2p_aios.ledger.draw import draw_distinct
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.state import State
from p2p_aios.types.batches import audited_rows
from p2p_aios.types.compute import JobKind, JobSettled, SubmitJob
from p2p_aios.types.confidential import Envelope
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.pretrained import check_pretrained
from p2p_aios.units import Address, Amount, Hash

NOT_AUDITED: Final = "not_audited"
"""The code of a part that was paid without a verdict."""
DECODED_PARTS_MAX: Final = JOBS_OPEN_MAX
"""So many stay in memory: several rules read one order, and each block reads the waiting ones."""


def encode_part(part: EnginePart) -> bytes:
    """Encode the arguments of a part.

    A batch that has begun with an engine of AIOS 0.13 keeps the form of that release, which its
    chain and its workers take. New batches have later engines.
    """
    return legacy_parts.encode_part(part) or schema.encode(part)


@partial(remember_decoded, count_max=DECODED_PARTS_MAX)
def decode_part(arguments: bytes) -> EnginePart:
    """Decode the arguments of a part, in either form. Raises Invalid(`arguments_malformed`)."""
    if not _names_engine(arguments):
        return legacy_parts.decode_part(arguments)
    try:
        return schema.decode(EnginePart, arguments)
    except Invalid as fault:
        raise Invalid("arguments_malformed", fault.message) from None


def part_of(order: SubmitJob) -> EnginePart:
    """Read the part that a BATCH job orders. Raises as `decode_part`."""
    return decode_part(order.arguments)


def envelope_of(order: SubmitJob) -> Envelope | None:
    """Read what makes a job confidential. None for all others. Raises as `decode_part`."""
    has_engine = order.kind is JobKind.BATCH and _names_engine(order.arguments)
    return part_of(order).envelope if has_engine else None


def needs_of(order: SubmitJob) -> PartNeeds:
    """Read what a part asks of its worker. Raises as `decode_part`."""
    if not _names_engine(order.arguments):
        return legacy_parts.needs_of(order.arguments)
    part = part_of(order)
    named = None if part.envelope is None else part.envelope.worker
    spec = part.spec
    return PartNeeds(
        spec.fetched_base, part.avoided, spec.engine, worker=named, brought_mib=spec.brought_mib
    )


def brought_mib_of(order: SubmitJob) -> int:
    """Read the stated size of a job's brought model, or 0. Raises as `decode_part`."""
    has_engine = order.kind is JobKind.BATCH and _names_engine(order.arguments)
    return part_of(order).spec.brought_mib if has_engine else 0


def drawn_rows(seed: Hash, rows: int) -> tuple[int, ...]:
    """The rows of a part that validators repeat, ascending from 0."""
    return tuple(sorted(draw_distinct(seed, range(rows), audited_rows(rows))))


def check_part(state: State, order: SubmitJob) -> None:
    """Check the form of a part. Only its engine can tell whether the settings make sense.

    Raises Invalid: `arguments_malformed`, `engine_malformed`, `model_malformed`, `job_inputs`, and
    as `legacy_parts.check_part`.
    """
    if (active_version(state, "compute") or 1) < 5 or not _names_engine(order.arguments):
        legacy_parts.check_part(state, order)
        return
    spec = part_of(order).spec
    check_engines((spec.engine,))
    if spec.engine.is_brought != bool(spec.brought_mib):
        raise Invalid("model_malformed", "a brought model must state its size, and no other may")
    if spec.base is not None:
        check_pretrained(spec.base, may_be_gguf=True)
    if not order.inputs or order.inputs[1:] != spec.blobs:
        raise Invalid("job_inputs", "a part needs its rows, and then the blobs of its model")


def _names_engine(arguments: bytes) -> bool:
    """Both forms begin with two short CBOR arrays. A third is an `EngineId`; the released form has
    a number there."""
    return b"\x80" <= arguments[2:3] <= b"\x97"


def pay_part(env: Environment, job: ComputeJob, code: str | None = None) -> None:
    """Settle a delivered part."""
    assert job.receipt is not None
    worker = release_worker(env, job)
    credit(env.state, worker, job.escrow)
    close_job(env.state, replace(job, status=JobStatus.SETTLED, code=code))
    env.events.append(JobSettled(job.id, worker, job.receipt.output, job.escrow, Amount(0)))


def take_back_part(env: Environment, job: ComputeJob, *, is_struck: bool = False) -> None:
    """Take an assigned or delivered part from its worker without pay, and find another worker."""
    worker, job = release_worker(env, job), replace(job, receipt=None)
    others = env.state.require(JOB_INDEX).without(job.id)
    if is_struck:
        job = replace(job, struck=(*job.struck, worker))
    elif len(job.missed) < REASSIGNMENTS_MAX:
        job = replace(job, missed=(*job.missed, worker))
    else:
        refund_job(env, job, "deadline_missed")
        return
    if len(job.struck) == STRUCK_MAX:
        refund_job(env, job, "no_worker")
    elif len(others.waiting) + len(others.assigned) >= JOBS_OPEN_MAX:
        refund_job(env, job, "job_displaced")
    else:
        queue_again(env, job)


def release_worker(env: Environment, job: ComputeJob) -> Address:
    """Free the place that an assigned or delivered job takes at its worker."""
    assert job.worker is not None
    if job.is_part:
        worker = env.state.require(WORKERS, job.worker)
        parts = tuple(id for id in worker.parts if id != job.id)
        env.state.put(WORKERS, job.worker, replace(worker, parts=parts))
    if job.status is JobStatus.DELIVERED:
        change_duties(env, job.worker, audits=-1)
    else:
        change_duties(env, job.worker, jobs=-1)
    return job.worker
