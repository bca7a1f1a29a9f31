"""The policy of a public batch: the chain draws its workers, so it only fills their places."""

from collections.abc import Sequence

from compute.sdk.buying.core import pricing, results
from compute.sdk.buying.core.messages import Upload
from compute.sdk.buying.core.state import OPEN_MAX, ORDERS_MAX, RESENDING_BLOCKS, Buyer, Series
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.outcomes import FULL_QUEUE
from p2p_aios.errors import require
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.ledger.compute.records import JOBS_OPEN_MAX, JobStatus


def choose_orders(buyer: Buyer, series: Series) -> list[Upload]:
    """Choose the next part, if there is a place for it. Raises as `write_order`; `job_refunded`."""
    if not series.numbers or not results.count_unordered(buyer, number := series.numbers.popleft()):
        return []
    order = pricing.write_order(buyer, number, buyer.workers)
    if not _has_place(buyer, number, find_takers(buyer.workers, order.payment)):
        buyer.market_s = buyer.now_s + RESENDING_BLOCKS * buyer.block_s
        return []
    if buyer.failures[number] >= ORDERS_MAX:
        raise pricing.explain_failures(buyer, number)
    queue = *require(series.market, "it is read for each series").queue, *series.payments
    if sum(payment >= order.payment for payment in queue) >= JOBS_OPEN_MAX:
        buyer.pause(FULL_QUEUE)  # The order would fail, and still cost its fee.
        return []
    return [Upload(number, order)]


def _has_place(buyer: Buyer, number: int, takers: Sequence[BatchOffer]) -> bool:
    """If other jobs take all places, one part waits on the chain for its turn. When its time
    there is over, it waits here, which costs no fees."""
    present = pricing.list_present(buyer, takers) or takers
    free = sum(max(0, offer.capacity - offer.held) for offer in present)
    if not free and number in buyer.crowded:
        buyer.failures[number] = min(buyer.failures[number], ORDERS_MAX - 1)
        buyer.pause("all workers for this model are busy")
        return False
    views = [buyer.track(order.job).view for order in buyer.book.list_open()]
    unplaced = sum(view is None or view.state is JobStatus.QUEUED for view in views)
    return len(buyer.book.active) < OPEN_MAX and (not views or unplaced < free)
