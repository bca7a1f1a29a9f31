"""The parts of a batch: jobs that are paid only after their audit (docs/concepts/batches.md)."""

from dataclasses import replace
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute.escrow import close_job, queue_again, refund_job
from p2p_aios.ledger.compute.records import (
    JOB_INDEX,
    JOBS_OPEN_MAX,
    REASSIGNMENTS_MAX,
    STRUCK_MAX,
    WORKERS,
    ComputeJob,
    JobStatus,
)
from p2p_aios.ledger.compute.workers import change_duties
from p2p_aios.ledger.draw import draw_distinct
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.state import State
from p2p_aios.types.batches import (
    FIRST_ANSWERS,
    NEWEST_ANSWERS,
    BatchArguments,
    BatchModel,
    BatchTask,
    audited_rows,
)
from p2p_aios.types.compute import JobSettled, SubmitJob
from p2p_aios.types.model import check_model, is_exact
from p2p_aios.types.pretrained import check_pretrained
from p2p_aios.types.workload import check_evaluation
from p2p_aios.units import Address, Amount, Hash

CHATS_MAX: Final = 1024
"""Of one part."""
NOT_AUDITED: Final = "not_audited"
"""The code of a part that was paid without a verdict."""


def part_of(order: SubmitJob) -> BatchArguments:
    """Raises Invalid(`arguments_malformed`)."""
    try:
        return schema.decode(BatchArguments, order.arguments)
    except Invalid as fault:
        raise Invalid("arguments_malformed", fault.message) from None


def drawn_rows(seed: Hash, rows: int) -> tuple[int, ...]:
    """The rows of a part that validators repeat, ascending from 0."""
    return tuple(sorted(draw_distinct(seed, range(rows), audited_rows(rows))))


def check_part(state: State, order: SubmitJob) -> None:
    """Raises Invalid: `arguments_malformed`, `model_malformed`, `model_too_large`, `job_inputs`,
    `part_too_large`."""
    part = part_of(order)
    model = part.model
    _check_versions(state, model)
    _check_model(model)
    if not order.inputs or order.inputs[1:] != model.blobs:
        raise Invalid("job_inputs", "a part needs its rows, and then the blobs of its model")
    if model.task is BatchTask.CHAT and part.rows > CHATS_MAX:
        raise Invalid("part_too_large", f"a part may have at most {CHATS_MAX} chats")
    if model.trained is not None:
        try:
            check_evaluation(model.trained.spec, part.rows)
        except Invalid:
            why = f"{part.rows} rows of this model are too much work for one part"
            raise Invalid("part_too_large", why) from None


def _check_versions(state: State, model: BatchModel) -> None:
    """Arguments are bytes, so no schema keeps additions out. Older programs cannot decode them,
    and their receipts have this code."""
    has_additions = (active_version(state, "compute") or 1) >= 4
    if model.arithmetic > (2 if has_additions else 1):
        why = f"this chain has no batches with version {model.arithmetic} of the exact pass"
    elif model.answers > (NEWEST_ANSWERS if has_additions else FIRST_ANSWERS):
        why = f"this chain has no batches with version {model.answers} of answers"
    elif model.task is BatchTask.RERANK and model.answers == FIRST_ANSWERS:
        why = "reranking needs version 3 of answers"
    else:
        return
    raise Invalid("arguments_malformed", why)


def _check_model(model: BatchModel) -> None:
    if model.trained is not None:
        check_model(model.trained.spec)
    if model.pretrained is not None:
        check_pretrained(model.pretrained)
    if (model.pretrained is None) == (model.trained is None):
        why = "a batch has either a pretrained or a trained model"
    elif (model.embedding is None) == (model.task is BatchTask.EMBED):
        why = "embeddings need a rule for pooling, and other tasks have none"
    elif model.uses_head and model.answers == FIRST_ANSWERS:
        why = "predictions need a trained model, or version 3 of answers"
    elif model.task is not BatchTask.PREDICT and model.base is None:
        why = "only predictions need no pretrained base"
    elif model.task is BatchTask.RERANK and model.trained is not None:
        why = "reranking needs a pretrained model"
    elif model.pretrained is not None and model.arithmetic < model.worker_arithmetic:
        why = "a pretrained model has version 3 of answers only in version 2 of the exact pass"
    elif model.trained is not None and not is_exact(model.trained.spec):
        why = "a batch needs a model whose outputs have the same bits on every machine"
    else:
        return
    raise Invalid("model_malformed", why)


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
