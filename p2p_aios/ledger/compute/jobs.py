"""Compute jobs: escrow, assignment to a worker, signed receipt, payment.

A job waits at least until the start of the next block. Then its worker is drawn with a mix that the
submitter could not know. If the worker misses the deadline, another worker is drawn. After the last
attempt, the escrow goes back to the submitter.
"""

from collections.abc import Sequence
from dataclasses import replace

from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of_digest, digest_of, is_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute.audits import AUDIT_INDEX, FRESH_MAX, await_audit
from p2p_aios.ledger.compute.confidential.orders import (
    assign_part,
    can_skip_queue,
    check_envelope,
    deliver_part,
)
from p2p_aios.ledger.compute.confidential.records import open_parts, open_parts_of
from p2p_aios.ledger.compute.engines import check_auditors
from p2p_aios.ledger.compute.escrow import WAIT_BLOCKS_MAX, await_worker, close_job, refund_job
from p2p_aios.ledger.compute.parts import (
    brought_mib_of,
    check_part,
    envelope_of,
    part_of,
    release_worker,
    take_back_part,
)
from p2p_aios.ledger.compute.presence import note_delivery
from p2p_aios.ledger.compute.records import (
    JOB_CANCELLED,
    JOB_INDEX,
    JOBS,
    JOBS_OPEN_MAX,
    ComputeJob,
    JobStatus,
)
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingJob
from p2p_aios.ledger.compute.windows import longest_window
from p2p_aios.ledger.compute.workers import change_duties, note_presence
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.schedule import least_offer
from p2p_aios.ledger.scores.formula import DEFAULT_WORK
from p2p_aios.ledger.scores.scoring import credit_work, judge_work
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.compute import (
    CancelJob,
    JobDelivered,
    JobId,
    JobKind,
    JobReceipt,
    JobSettled,
    JobSubmitted,
    StandingArguments,
    SubmitJob,
    SubmitReceipt,
    input_digest,
)
from p2p_aios.types.contribution import Kind
from p2p_aios.units import Address, Amount, Height, format_amount


def check_order(state: State, params: Params, order: SubmitJob) -> None:
    """Raises Invalid: `window_too_long`, `cid_malformed`, `arguments_malformed`,
    `surcharge_without_draw`, `kind_not_for_order`, and as `check_part`, `check_envelope` and
    `check_auditors`."""
    if order.kind is JobKind.STANDING:
        raise Invalid("kind_not_for_order", "only the chain itself gives out standing work")
    if order.surcharge and order.kind in (JobKind.TRAIN, JobKind.BATCH):
        raise Invalid(
            "surcharge_without_draw",
            "the submitter can choose who does this kind of job, so it earns no Pash",
        )
    if order.window_blocks > params.window_blocks_max:
        version = active_version(state, "compute") or 1
        base = part_of(order).spec.base if version >= 5 and order.kind is JobKind.BATCH else None
        if order.window_blocks > (longest := longest_window(params, version, base)):
            raise Invalid("window_too_long", f"at most {longest} blocks are allowed")
    if not all(is_cid(cid) for cid in order.inputs):
        raise Invalid("cid_malformed", "an input is not a raw or dag-cbor sha2-256 CIDv1")
    if order.kind is JobKind.BATCH:
        check_part(state, order)
        if (envelope := envelope_of(order)) is not None:
            check_envelope(state, order, envelope)
        elif brought_mib_of(order):
            check_auditors(state, params, part_of(order).spec)
    elif order.arguments:
        try:
            cbor.decode(order.arguments)
        except Invalid as error:
            # The code is in the receipt. So it must not depend on the version of the CBOR library.
            raise Invalid("arguments_malformed", error.message) from None


def escrow_of(order: SubmitJob) -> Amount:
    """What the submitter locks."""
    return Amount(order.payment + order.surcharge)


def submit_job(env: Environment, sender: Address, order: SubmitJob) -> None:
    """Move payment and surcharge to escrow. The next block draws a worker, unless one is named.

    Raises Invalid: those of `check_order`, `too_many_jobs`, `funds_insufficient`.
    """
    state, height, id = env.state, env.context.height, env.transaction
    check_order(state, env.context.params, order)
    escrow = escrow_of(order)
    envelope = envelope_of(order)
    taker = envelope.worker if envelope and can_skip_queue(state, envelope.worker) else None
    if taker is None:
        _make_room(env, escrow)
    debit(state, sender, escrow)
    job = ComputeJob(
        id,
        sender,
        submitted=height,
        order=order,
        status=JobStatus.QUEUED,
        nonce=0,
        worker=None,
        deadline=Height(height + WAIT_BLOCKS_MAX),
        escrow=escrow,
        receipt=None,
        code=None,
    )
    env.events.append(JobSubmitted(id, sender, escrow))
    if taker is None:
        await_worker(state, job)
    else:
        assign_part(env, job, taker)


def _make_room(env: Environment, payment: Amount) -> None:
    """If all places are taken, refund the job with the lowest payment.

    Raises Invalid(`too_many_jobs`) if the new payment is not higher.
    """
    index = env.state.require(JOB_INDEX)
    least = least_offer((*index.waiting, *index.assigned), JOBS_OPEN_MAX)
    if least is None:
        return
    if payment <= least.offer:
        raise Invalid(
            "too_many_jobs",
            f"all {JOBS_OPEN_MAX} places for jobs are taken; to replace the cheapest job, pay more "
            f"than {format_amount(least.offer)} AIOS",
        )
    job = env.state.require(JOBS, least.id)
    if job.status is JobStatus.ASSIGNED:
        release_worker(env, job)
    refund_job(env, job, "job_displaced")


def find_own_job(state: State, sender: Address, id: JobId) -> ComputeJob | TrainingJob:
    """Find what the sender has ordered. Raises Invalid: `unknown_job`, `not_submitter`."""
    job = state.get(JOBS, id) or state.get(TRAININGS, id)
    if job is None:
        raise Invalid("unknown_job", "the job does not exist at this height")
    if job.submitter != sender or (isinstance(job, ComputeJob) and job.is_standing):
        raise Invalid("not_submitter", "only the account that has ordered a job can cancel it")
    return job


def check_cancel(state: State, sender: Address, action: CancelJob) -> ComputeJob | TrainingJob:
    """Find the work that a cancellation ends. Raises `job_closed`, and as `find_own_job`."""
    job = find_own_job(state, sender, action.job)
    if not job.status.is_open or job.code == JOB_CANCELLED:
        raise Invalid("job_closed", "the job is already settled, refunded or cancelled")
    return job


def cancel_job(env: Environment, sender: Address, action: CancelJob) -> None:
    """Refund a waiting job. Raises as `check_cancel`.

    A worker keeps its job and its deadline. Its receipt names the output before it is in a block,
    so the submitter could otherwise fetch the result, and then cancel.
    """
    job = check_cancel(env.state, sender, action)
    if isinstance(job, TrainingJob):  # `trainings.seats` ends it
        env.state.put(TRAININGS, job.id, replace(job, code=JOB_CANCELLED))
    elif job.status is JobStatus.QUEUED:
        refund_job(env, job, JOB_CANCELLED)
    else:
        env.state.put(JOBS, job.id, replace(job, code=JOB_CANCELLED))


def check_assignment(job: ComputeJob | None, sender: Address, nonce: int) -> ComputeJob:
    """Check that the sender has this assignment of the job now, and return the job.

    Raises Invalid: `unknown_job`, `job_closed`, `receipt_late` (for an earlier assignment),
    `receipt_wrong_nonce`, `receipt_wrong_worker`.
    """
    if job is None:
        raise Invalid("unknown_job", "the job does not exist at this height")
    if job.status not in (JobStatus.QUEUED, JobStatus.ASSIGNED):
        raise Invalid("job_closed", "the job is already delivered, settled or refunded")
    if nonce < job.nonce:
        raise Invalid("receipt_late", "the deadline of that assignment has passed")
    if job.status is JobStatus.QUEUED or nonce > job.nonce:
        raise Invalid("receipt_wrong_nonce", f"assignment {nonce} has not been made")
    if sender != job.worker:
        raise Invalid("receipt_wrong_worker", "the job is assigned to another worker")
    return job


def check_receipt(job: ComputeJob | None, sender: Address, receipt: JobReceipt) -> ComputeJob:
    """Check a receipt, and return its job.

    Raises Invalid: `receipt_wrong_input`, `cid_malformed`, and as `check_assignment`.
    """
    job = check_assignment(job, sender, receipt.nonce)
    if receipt.input != input_digest(job.order.inputs, job.order.arguments):
        raise Invalid("receipt_wrong_input", "the input digest does not match the job")
    if not is_cid(receipt.output):
        raise Invalid("cid_malformed", "the output is not a raw or dag-cbor sha2-256 CIDv1")
    # Under another name for the same bytes, the buyer could neither show nor verify them.
    if receipt.output != cid_of_digest(digest_of(receipt.output)) and envelope_of(job.order):
        raise Invalid("cid_malformed", "a confidential output needs a raw sha2-256 CIDv1")
    return job


def submit_receipt(env: Environment, sender: Address, action: SubmitReceipt) -> None:
    """Pay the worker, or let its part wait for the audit. Raises Invalid as `check_receipt`."""
    state, receipt = env.state, action.receipt
    job = check_receipt(state.get(JOBS, receipt.job), sender, receipt)
    note_delivery(env, sender, job)
    if job.is_part:
        deliver = deliver_part if job.id in open_parts_of(state, sender) else _deliver
        deliver(env, job, sender, receipt)
        return
    payment, surcharge = job.order.payment, job.order.surcharge
    credit(state, sender, payment)
    add(state, "reserve", surcharge)
    if job.is_standing:
        _credit_standing(env, job, sender)
    elif surcharge:
        credit_work(env, sender, Kind.COMPUTE, surcharge)
        _judge_missed(env, job, sender)
    settled = replace(job, status=JobStatus.SETTLED, receipt=receipt, code=None)
    close_job(state, settled)
    # Before the worker can leave with its bond.
    await_audit(state, settled)
    change_duties(env, sender, jobs=-1)
    env.events.append(JobSettled(job.id, sender, receipt.output, payment, surcharge))


def _deliver(env: Environment, job: ComputeJob, worker: Address, receipt: JobReceipt) -> None:
    state = env.state
    if len(state.require(AUDIT_INDEX).fresh) >= FRESH_MAX:
        take_back_part(env, job)
        return
    state.put(JOB_INDEX, b"", state.require(JOB_INDEX).without(job.id))
    state.put(JOBS, job.id, replace(job, status=JobStatus.DELIVERED, receipt=receipt))
    await_audit(state, job)
    change_duties(env, worker, jobs=-1)
    env.events.append(JobDelivered(job.id, worker, receipt.output))


def _judge_missed(env: Environment, job: ComputeJob, worker: Address) -> None:
    """Lower the reputation of those who had the job before `worker` has delivered it.

    If nobody delivers, the submitter may be at fault: perhaps it does not serve the inputs. So
    nobody can harm a reputation without paying a surcharge.
    """
    amount = min(job.order.surcharge, DEFAULT_WORK)
    for missed in job.missed:
        if missed != worker:
            judge_work(env, missed, Kind.COMPUTE, amount, is_good=False)


def _credit_standing(env: Environment, job: ComputeJob, worker: Address) -> None:
    judge_work(env, worker, Kind.STANDING, DEFAULT_WORK, is_good=True)
    note_presence(env.state, worker, is_present=True)
    bond = schema.decode(StandingArguments, job.order.arguments).bond
    credit_work(env, worker, Kind.STANDING, bond)


def open_jobs(state: State) -> Sequence[ComputeJob]:
    """List the jobs of `JobIndex.open`, then the assigned and delivered confidential parts."""
    indexed = (due.id for due in state.require(JOB_INDEX).open)
    return [state.require(JOBS, id) for id in (*indexed, *open_parts(state))]
