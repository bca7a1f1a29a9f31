"""Follows ordered work on the chain, and says why it waits or has ended early."""

from collections.abc import Sequence
from typing import Final, TypeVar

import trio

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.queries import GetJob, JobView, ListJobs
from p2p_aios.ledger.compute.records import JOB_CANCELLED, JOB_DECLINED, JobDecline
from p2p_aios.ledger.compute.trainings.progress import TrainingProgress, get_training_progress
from p2p_aios.ledger.compute.trainings.queries import get_training, list_trainings
from p2p_aios.ledger.compute.trainings.records import TrainingJob, TrainingStatus
from p2p_aios.params import Params
from p2p_aios.sdk.chapters import follows_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import DeclineReason
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.units import Hash

POLL_S: Final = 0.5
"""The interval between blocks: a job cannot change faster."""
_REMEDIES: Final = {
    "no_worker": "it found no two workers; see `aios worker list`",
    "deadline_missed": "too many of its workers were late or wrong; see `aios worker list`",
    "audit_undecided": (
        "the validators could not repeat a part, and their logs say why; if that happens again, "
        "begin anew with another --attempt, or use --local"
    ),
}
_DECLINES: Final = {
    DeclineReason.INPUTS_MISSING: (
        "cannot fetch the inputs",
        "upload them again, if need be to another node with --rpc",
    ),
    DeclineReason.NODE_UNREACHABLE: (
        "has a node that cannot reach yours, nor yours it",
        "use the --rpc of a node with an open port",
    ),
    DeclineReason.PRICE_TOO_LOW: ("asks for a higher payment", "raise {option}"),
    DeclineReason.CANNOT_RUN: (
        "cannot run these inputs or settings",
        "check them, or ask for the worker's log: it may lack the memory",
    ),
}
"""What a worker says with each reason, and what helps."""
FULL_STORE: Final = "the node's store has no room for more blobs"
FULL_QUEUE: Final = "all of the chain's places for jobs are taken"
_LIMITS: Final = {
    "upload_quota_used": "your account has used its quota of uploads at the node",
    "storage_full": FULL_STORE,
    "rate_limited": "the node limits the calls and downloads of your address",
    "overloaded": "the node or the chain is overloaded",
    "mempool_full": "the node has no room for more transactions",
    "account_busy": "too many other transactions of your account are under way",
    "too_many_jobs": FULL_QUEUE,
    "job_displaced": FULL_QUEUE,
}
"""By code, because receipts, refunds and the refusals of released nodes have no trait for this."""
_Work = TypeVar("_Work", JobView, TrainingJob)


async def find_training(client: Client, id: Hash) -> TrainingJob | None:
    """Read a training, or None if the chain has none with this id."""
    try:
        return await client.read(get_training, GetJob(id))
    except Invalid as fault:
        if fault.has(Trait.ABSENT) or not await follows_chapter(client, "compute", 4):
            return None
        raise


async def find_progress(client: Client, id: Hash) -> TrainingProgress | None:
    """Read for what a training waits, and who has declined it. None if the node is too old."""
    try:
        return await client.read(get_training_progress, GetJob(id))
    except Invalid as fault:
        if fault.has(Trait.ABSENT) or not await follows_chapter(client, "compute", 5):
            return None
        raise


async def find_open_trainings(client: Client, after: Hash | None) -> Sequence[TrainingJob]:
    """Read a page of the open trainings, by id."""
    if not await follows_chapter(client, "compute", 4):
        return ()
    return await client.read(list_trainings, ListJobs(after))


def is_open(work: JobView | TrainingJob) -> bool:
    """Tell whether a job or a training has not ended yet."""
    return (work.state if isinstance(work, JobView) else work.status).is_open


def goes_on(work: JobView | TrainingJob) -> bool:
    """Tell whether a job or a training is open, and not cancelled."""
    return is_open(work) and work.code != JOB_CANCELLED


def is_cancelled(job: JobView) -> bool:
    """Tell whether a job was cancelled, and has not been paid all the same."""
    return job.code == JOB_CANCELLED


def had_no_turn(job: JobView) -> bool:
    """Tell whether a job was refunded because it has waited too long for its first worker."""
    return job.code == "no_worker" and not (job.missed or job.struck or job.declined)


def describe_limit(code: str | None) -> str:
    """Name the limit behind a refusal or a refund. Empty if waiting does not help against it."""
    return _LIMITS.get(code or "", "")


async def read_again(client: Client, work: _Work) -> _Work:
    """Read the newest state of a job or a training."""
    if isinstance(work, JobView):
        return await client.job(work.id)
    return await client.read(get_training, GetJob(work.id))


async def await_ends(client: Client, ordered: Sequence[_Work], timeout_s: float) -> Sequence[_Work]:
    """Read jobs or trainings again until all have ended, or the time is over."""
    deadline_s = trio.current_time() + timeout_s
    while True:
        ordered = [await read_again(client, work) if is_open(work) else work for work in ordered]
        if not any(map(is_open, ordered)) or trio.current_time() >= deadline_s:
            return ordered
        await trio.sleep(POLL_S)


async def wait_for_training(client: Client, training: TrainingJob, timeout_s: float) -> TrainingJob:
    """Wait for its last part. Raises Unavailable(`job_pending`), and as `explain_refund`."""
    (training,) = await await_ends(client, [training], timeout_s)
    if training.status.is_open:
        raise Unavailable("job_pending", f"the training still runs after {timeout_s:g} s")
    if training.status is TrainingStatus.REFUNDED:
        progress = await find_progress(client, training.id)
        declined = progress.declined if progress else ()
        raise explain_refund(training, "the training", await client.params(), declined)
    return training


def explain_refund(
    training: TrainingJob, name: str, params: Params, declined: Sequence[JobDecline] = ()
) -> Invalid:
    """Say why a training has ended early, and what helps: `job_cancelled` or `job_refunded`."""
    if training.code == JOB_CANCELLED:
        return Invalid("job_cancelled", f"{name} was cancelled")
    remedy = _REMEDIES.get(training.code or "", f"{training.code}")
    longest = params.window_blocks_max
    if training.code == "deadline_missed" and training.order.window_blocks < longest:
        remedy += f", or use a longer --window, up to {longest}"
    if advice := advise_on_declines(declined, "--price"):
        remedy = advice if training.code == JOB_DECLINED else f"{remedy}; {advice}"
    return Invalid(
        "job_refunded",
        f"{name} ended after {training.part} of {training.order.work.parts} parts, and the payment "
        f"for the others came back: {remedy}",
    )


def describe_wait(training: TrainingJob) -> str:
    """Say for what a training waits. Empty while both workers calculate, and after the end."""
    start = f"part {training.part + 1} waits for"
    unsealed = [seat for seat in training.seats if seat.seal is None]
    if not training.status.is_open:
        return ""
    if training.status is TrainingStatus.SEALED:
        return f"{start} its workers to upload the state"
    if training.status is not TrainingStatus.CALCULATING:
        return f"{start} the validators to {'repeat' if training.is_disputed else 'check'} it"
    if len(training.seats) < TRAINING_SEATS:
        return f"{start} a worker that fits; see `aios worker list`"
    if any(seat.deadline is None for seat in unsealed):
        return f"{start} a busy worker"
    if len(unsealed) == 1:
        return f"{start} {format_address(unsealed[0].worker)}, until block {unsealed[0].deadline}"
    return ""


def describe_decline(decline: JobDecline, what: str) -> str:
    """Say who has handed back `what`, and why."""
    reason, _ = _DECLINES[decline.reason]
    return f"{format_address(decline.worker)} has handed back {what}: it {reason}"


def advise_on_declines(declined: Sequence[JobDecline], option: str) -> str:
    """Give each reason of these workers once, with its remedy. option: what sets the payment."""
    texts = dict.fromkeys(_DECLINES[decline.reason] for decline in declined)
    advice = (f"a worker {reason}, so {remedy}" for reason, remedy in texts)
    return "; ".join(advice).format(option=option)


def lacks_inputs(declined: Sequence[JobDecline]) -> bool:
    """Tell whether another upload may help the next worker."""
    return any(decline.reason is DeclineReason.INPUTS_MISSING for decline in declined)
