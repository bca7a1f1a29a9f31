"""The one loop that orders work: the market is read, and then one order follows another.

A policy chooses each order. It is uploaded, signed and sent before the next is chosen.
"""

from collections import deque
from typing import Final

from compute.sdk.buying.core import confidential, pricing, public, results, trials
from compute.sdk.buying.core.messages import Market, ReadMarket, Sign, Upload, Uploaded
from compute.sdk.buying.core.state import OPEN_MAX, Buyer, Series
from compute.sdk.buying.prices import require_within
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import SubmitJob
from p2p_aios.units import Amount

ORDERING_S: Final = 2.0
"""After so long a series of uploads, the results are collected."""


def order_more(buyer: Buyer) -> None:
    """Read the market, if an order is due and nothing forbids it."""
    if buyer.refusal or buyer.is_waiting or not _list_due(buyer):
        return
    if buyer.now_s >= buyer.market_s:
        buyer.effects.append(ReadMarket())
    elif buyer.terms.confidential:
        begin_series(buyer, None)


def begin_series(buyer: Buyer, market: Market | None) -> None:
    """Begin to fill the free places. market: None to go by the last one."""
    if buyer.series or not (numbers := _list_due(buyer)):
        return
    if market and market.offers:
        try:
            least = pricing.least_payment(buyer, numbers[0])
            buyer.workers = pricing.find_workers(buyer, market.offers, least, buyer.account)
        except Invalid as fault:
            return buyer.give_up(fault)
        if buyer.terms.confidential:
            confidential.note_offers(buyer)
    buyer.series = Series(market, buyer.now_s + ORDERING_S, deque(numbers))
    order_next(buyer)


def order_next(buyer: Buyer) -> None:
    """Upload the next order of the series, if it has one."""
    if (series := buyer.series) is None or buyer.refusal or buyer.is_waiting:
        return
    try:
        if not series.uploads and buyer.now_s < series.end_s:
            series.uploads += _choose(buyer, series)
    except Invalid as fault:
        return buyer.give_up(fault)
    if not series.uploads:
        return
    upload = series.uploads.popleft()
    # The order may still lack its envelope, so only its payment is certain.
    if isinstance(upload.order, SubmitJob) and not _is_within(buyer, upload.order.payment):
        return
    series.payments.append(upload.order.payment)
    buyer.effects.append(upload)


def sign(buyer: Buyer, uploaded: Uploaded) -> None:
    """Have an order signed, now that the node has its inputs."""
    order, fee = uploaded.order, Amount(0)
    if isinstance(order, SubmitJob):
        fee = pricing.reserve_fees(buyer, order)
        if not _is_within(buyer, order.payment + fee):
            return
    buyer.effects.append(Sign(order, order.payment, fee, uploaded.number, uploaded.held_bytes))


def is_affordable(buyer: Buyer, order: SubmitJob) -> bool:
    """Tell whether the bound on cost covers an order. If not, the run orders no more."""
    return _is_within(buyer, order.payment + pricing.reserve_fees(buyer, order))


def _is_within(buyer: Buyer, more: int) -> bool:
    try:
        require_within(buyer.terms.max_cost, Amount(buyer.book.spent), more, "the next part")
    except Invalid as fault:
        buyer.refusal = buyer.refusal or fault
        return False
    return True


def _list_due(buyer: Buyer) -> list[int]:
    return trials.list_due(buyer) if buyer.trials else results.list_unordered(buyer, OPEN_MAX)


def _choose(buyer: Buyer, series: Series) -> list[Upload]:
    if buyer.trials:
        return trials.choose_orders(buyer, series)
    if buyer.terms.confidential:
        return confidential.choose_orders(buyer, series)
    return public.choose_orders(buyer, series)
