"""Chooses which work is worth cancelling. That must not cost more than finishing.

Since version 5 of `compute`, cancelling is free. In version 4 it has a fee, which a batch pays only
out of what its unordered parts save, and other work only if more than the fee is due to come back.
"""

from collections.abc import Sequence

from compute.sdk.buying.core.records import PartEntry
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.types.trainings import TRAINING_SEATS


def choose_parts(
    jobs: Sequence[JobView], fee: int, parts: Sequence[PartEntry], spent_fees: int, left: int | None
) -> list[JobView]:
    """Choose so few jobs of a batch that it gains, and keeps its bound, even if all are delivered.

    fee: that of one cancellation. spent_fees: those of earlier ones. left: what the bound allows.
    """
    if not fee:
        return list(jobs)
    # The fee of an order alone is higher than that of a cancellation.
    room = fee * sum(not part.job for part in parts) - spent_fees
    if left is not None:
        room = min(room, left)
    undelivered = [job for job in jobs if job.state is not JobStatus.DELIVERED]
    return sorted(undelivered, key=_expect_refund, reverse=True)[: max(0, room // fee)]


def choose_gainful[Work: (JobView, TrainingJob)](ordered: Sequence[Work], fee: int) -> list[Work]:
    """Leave out the jobs or trainings that would return no more than the fee."""
    return [work for work in ordered if not fee or _expect_refund(work) > fee]


def _expect_refund(work: JobView | TrainingJob) -> int:
    """Count what a cancellation returns now, if workers finish what they have begun."""
    if isinstance(work, JobView):
        order = work.specification
        return order.payment + order.surcharge if work.state is JobStatus.QUEUED else 0
    is_begun = sum(seat.deadline is not None for seat in work.seats) == TRAINING_SEATS
    return work.escrow - (TRAINING_SEATS * work.order.payment if is_begun else 0)
