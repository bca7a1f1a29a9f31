"""Says why ordered work waits or has ended early, and what helps."""

from collections.abc import Sequence
from typing import Final

from compute.sdk.buying.confidential.terms import DisputeOutcome, PartDispute
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JOB_CANCELLED, JOB_DECLINED, JobDecline
from p2p_aios.ledger.compute.trainings.records import TrainingJob, TrainingStatus
from p2p_aios.params import Params
from p2p_aios.progress import ProgressEvent
from p2p_aios.types.compute import DeclineReason
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.units import Hash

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
_VERDICTS: Final = {
    DisputeOutcome.STRUCK: "has lost its bond, and its open parts are refunded",
    DisputeOutcome.REFUNDED: "keeps its bond, as too few validators agreed; the part is refunded",
    DisputeOutcome.PAID: "is paid, since no verdict went against it; its result is discarded",
    DisputeOutcome.WITHHELD: "has not given the validators its output; the part is refunded",
    DisputeOutcome.SERVED: "has handed over its output, and is paid",
}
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


def describe_verdict(dispute: PartDispute) -> str:
    """Say how a dispute has ended."""
    name = format_address(dispute.worker)
    return f"the dispute about part {dispute.part} has ended: {name} {_VERDICTS[dispute.outcome]}"


def name_trial(event: ProgressEvent, number: int, trials: int, id: Hash) -> ProgressEvent:
    """Add to an event which trial it is about. number: from 0."""
    text = f"trial {number + 1} of {trials}: {event.text}" if trials > 1 else event.text
    named = {"trial": number + 1, "trials": trials, "id": id.hex()}
    return ProgressEvent(event.event, text, {**named, **event.figures})


def name_public(*, is_private: bool) -> str:
    """Name those who can read a network, to begin a sentence."""
    return "All members of this private network" if is_private else "Everybody"
