"""What the command and `p2p_aios.jobs` tell their users about confidential jobs."""

from typing import TYPE_CHECKING, Final

from p2p_aios.ledger.compute.parts import NOT_AUDITED, envelope_of
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.types.confidential import (
    CHECK_BLOCKS,
    NOT_CHECKED,
    OUTPUT_DOUBTED,
    OUTPUT_WITHHELD,
    OUTPUT_WRONG,
    CheckStage,
)

if TYPE_CHECKING:
    from compute.sdk.buying.quotes import BatchQuote

CHECKING_ADVICE: Final = (
    "Go on soon, with --confidential and the same options: "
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


def describe_readers(quote: "BatchQuote") -> tuple[str, ...]:
    """Say who can read what, and how a public batch that has not begun can have fewer readers."""
    if quote.confidential or quote.spent:
        return quote.readers
    return *quote.readers, "With --confidential, each part is encrypted for its worker."


def describe_check(job: JobView) -> str:
    """Say how the check of a confidential part stands or has ended. Empty if there is none."""
    if job.check:
        return f"{_STAGES[job.check.stage]}, until block {job.check.until}"
    has_ended = envelope_of(job.specification) and not job.state.is_open
    return _ENDS.get(job.code, "") if has_ended else ""
