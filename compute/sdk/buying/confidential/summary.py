"""Reads from the journal what a finished confidential batch has come to."""

from dataclasses import replace

from compute.batch.api import KEY_SUFFIX, RecordedPart
from compute.sdk.buying.core.records import Judgement, OrderEnd
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.output import BatchSummary
from p2p_aios.errors import require
from p2p_aios.units import Amount


def record_parts(journal: PartJournal) -> tuple[RecordedPart, ...]:
    """Name the paid jobs whose results the output has."""
    book, parts = journal.read_book(), []
    for number, part in enumerate(journal.parts):
        others = (it.job for it in book.list_accepted(number) if it.worker != part.worker)
        parts.append(RecordedPart(require(part.job, "settled"), part.rows, next(others, None)))
    return tuple(parts)


def add_orders(summary: BatchSummary, journal: PartJournal) -> BatchSummary:
    """Complete a summary with what the orders tell."""
    book, checked, compared = journal.read_book(), 0, 0
    for number, part in enumerate(journal.parts):
        accepted = book.list_accepted(number)
        checked += max(order.checked_rows for order in accepted)
        compared += part.rows if any(order.is_compared for order in accepted) else 0
    paid = [order for order in book.orders.values() if order.end is OrderEnd.PAID]
    lost = [order for order in paid if order.judgement is not Judgement.ACCEPTED]
    return replace(
        summary,
        unaudited_parts=0,
        repeated_parts=len({order.number for order in lost}),
        workers=tuple(sorted({it.worker for it in paid if it.judgement is Judgement.ACCEPTED})),
        struck=tuple(sorted(book.liars)),
        paid=journal.cost().paid,
        repeated_cost=Amount(sum(order.payment for order in lost)),
        key_file=summary.out + KEY_SUFFIX,
        checked_rows=checked,
        compared_rows=compared,
        disputes=book.list_disputes(),
    )
