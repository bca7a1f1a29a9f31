"""What the command and `p2p_aios.jobs` tell their users about confidential jobs."""

from typing import Final

from compute.sdk.buying.confidential.terms import CheckEffort
from compute.sdk.buying.pacing import describe_bytes
from p2p_aios.ledger.compute.parts import NOT_AUDITED, envelope_of
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.progress import describe_duration
from p2p_aios.types.confidential import (
    CHECK_BLOCKS,
    NOT_CHECKED,
    OUTPUT_DOUBTED,
    OUTPUT_WITHHELD,
    OUTPUT_WRONG,
    CheckStage,
)

CHECKING_ADVICE: Final = (
    "Go on soon, with the same options: "
    f"{CHECK_BLOCKS:,} blocks after its delivery, a part is paid without your check, and "
    "its results can be lost."
)
_STAGES: Final = {
    CheckStage.CHECKING: "it waits for its buyer's check",
    CheckStage.DEMANDED: "validators fetch its encrypted output for the buyer",
    CheckStage.SERVED: "its output was not found withheld, and waits for the buyer's check",
    CheckStage.ACCUSED: "validators repeat a row that the buyer says is wrong",
}
_ENDS: Final = {
    None: "it was paid by its buyer, or after a dispute that its worker won",
    NOT_CHECKED: "it was paid because its buyer's time to check ran out",
    NOT_AUDITED: "it was paid because its dispute had no verdict",
    OUTPUT_WRONG: "it was refunded because its worker has lost its bond",
    OUTPUT_DOUBTED: "it was refunded because some validators found a row wrong",
    OUTPUT_WITHHELD: "it was refunded because its worker has withheld an output",
}


def describe_effort(effort: CheckEffort | None) -> tuple[str, ...]:
    """Give a quote's sentence about the buyer's own check, if it has one."""
    if effort is None:
        return ()
    time, memory = describe_duration(max(1, effort.work_s)), describe_bytes(effort.memory_bytes)
    return (f"The buyer's own check takes about {time} of one core, and {memory} of memory.",)


def describe_check(job: JobView) -> str:
    """Say how the check of a confidential part stands or has ended. Empty if there is none."""
    if job.check:
        return f"{_STAGES[job.check.stage]}, until block {job.check.until}"
    has_ended = envelope_of(job.specification) and not job.state.is_open
    return _ENDS.get(job.code, "") if has_ended else ""
