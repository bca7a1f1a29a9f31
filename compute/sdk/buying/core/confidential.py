"""The policy of a confidential job: the buyer draws each worker, and keeps all of them busy."""

from collections import Counter
from typing import Final

from compute.sdk.buying.core import pricing, results, seats, state
from compute.sdk.buying.core.messages import Upload
from compute.sdk.buying.core.state import OPEN_MAX, ORDERS_MAX, Buyer, Series
from compute.sdk.buying.offers import find_takers
from p2p_aios.errors import require
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.types.compute import WorkerCondition
from p2p_aios.types.transit import HELD_BYTES_MAX
from p2p_aios.units import Address

ACTIVE_MAX: Final = 4 * OPEN_MAX
UNCONFIRMED_MAX: Final = 48
"""Orders that are in no block yet. They leave room at the node for payments and disputes."""
TRANSIT_BYTES: Final = HELD_BYTES_MAX * 3 // 4
"""For the model, the rows and the outputs of all open orders. A brought model comes on top."""
OFFERS_PER_S: Final = 100
"""With more workers, their offers are read less often."""
_UNDELIVERED: Final = (None, JobStatus.QUEUED, JobStatus.ASSIGNED)


def note_offers(buyer: Buyer) -> None:
    """Remember which of our orders the offers that were just read count already."""
    buyer.draw.update(
        _count_open(buyer, JobStatus.ASSIGNED), _count_open(buyer, JobStatus.DELIVERED)
    )
    buyer.market_s = buyer.now_s + len(buyer.workers) / OFFERS_PER_S


def choose_orders(buyer: Buyer, series: Series) -> list[Upload]:
    """Choose the copies of the next part. Raises as `write_order`, and `job_refunded`."""
    draw = buyer.draw
    draw.undelivered = _count_open(buyer, *_UNDELIVERED)
    draw.unpaid = _count_open(buyer, *_UNDELIVERED, JobStatus.DELIVERED)
    if _count_open(buyer, None).total() >= UNCONFIRMED_MAX:
        return []
    is_full = measure_load(buyer) >= 1
    while series.numbers and any(map(draw.has_place, buyer.workers)):
        number = series.numbers.popleft()
        # A copy is paid, and so makes room, only after the other one.
        if is_full and not buyer.book.list_copies(number):
            continue
        if uploads := _choose_copies(buyer, number, may_queue=False):
            return uploads
        if not buyer.choices.twice:
            break
    if not (buyer.is_idle and series.market and (first := results.list_unordered(buyer, 1))):
        return []
    # The chain's queue would otherwise take every place that becomes free.
    if not (uploads := _choose_copies(buyer, first[0], may_queue=first[0] not in buyer.crowded)):
        buyer.tell("the job waits, because its workers are busy or have stopped")
    return uploads


def measure_load(buyer: Buyer) -> float:
    """Measure the open orders against the tightest of their limits. 1 is full."""
    if not (orders := buyer.book.list_open()):
        return 0
    encryption = require(buyer.encryption, "the run has begun")
    held = sum(order.held_bytes for order in orders)
    if not encryption.spec.brought_mib:
        held += encryption.model_bytes
    checking_ms = 0.0
    for number in sorted({order.number for order in orders if order.is_unchecked}):
        part = buyer.book.parts[number]
        # By the usual share, so that the pace does not tell which parts are checked.
        share = buyer.choices.part_share if buyer.course else buyer.choices.row_share
        checking_ms += share * part.work_ms
    return max(
        len(orders) / ACTIVE_MAX,
        held / TRANSIT_BYTES,
        checking_ms / (1000 * buyer.block_s * state.HURRY_BLOCKS / 2),
    )


def _choose_copies(buyer: Buyer, number: int, *, may_queue: bool) -> list[Upload]:
    """Draw the workers that a part lacks. Empty while it has to wait."""
    book, count = buyer.book, results.count_unordered(buyer, number)
    order = pricing.write_order(buyer, number, buyer.workers)
    barred = book.liars | {copy.worker for copy in book.list_copies(number)}
    fitting = [
        offer
        for offer in find_takers(buyer.workers, order.payment)
        if offer.condition is not WorkerCondition.STOPPED and offer.address not in barred
    ]
    if not 0 < count <= len(fitting):
        return []  # The next offers tell whether enough are left.
    present = pricing.list_present(buyer, fitting)
    if buyer.failures[number] >= ORDERS_MAX * (3 if len(present) >= count else 1):
        raise pricing.explain_failures(buyer, number)
    fitting = present if len(present) >= count else fitting
    if buyer.course:
        drawn = seats.draw_seats(buyer, buyer.course, number, fitting, may_queue=may_queue)
    elif buyer.choices.twice or may_queue:
        drawn = buyer.draw.draw_blindly(number, fitting, count, buyer.now_s, may_queue=may_queue)
    else:
        drawn = buyer.draw.draw_free(fitting)
    return [Upload(number, order, offer) for offer in drawn]


def _count_open(buyer: Buyer, *states: JobStatus | None) -> Counter[Address]:
    """Count the open orders in these states by worker. None: not yet on the chain."""
    counts = Counter[Address]()
    for order in buyer.book.list_open():
        view = buyer.track(order.job).view
        if (view and view.state) in states:
            counts[order.worker] += 1
    return counts
