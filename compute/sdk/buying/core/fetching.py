"""Fetches the outputs of delivered orders, and decides when one will not come."""

import math
from typing import Final

from compute.sdk.buying.core import results
from compute.sdk.buying.core.messages import Fetch, Fetched
from compute.sdk.buying.core.records import Judgement, Order, PutOutput
from compute.sdk.buying.core.state import PATIENCE_S, RESENDING_BLOCKS, Buyer, Goal
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.types.confidential import CheckStage
from p2p_aios.units import Cid, Hash

FETCHES_MAX: Final = 8
WORKER_FETCHES_MAX: Final = 2
"""So that a node which does not answer holds up no other."""
UNSERVED_S: Final = 60.0
"""A demand can fine a worker, so its node first gets the time for a restart."""


def fetch_more(buyer: Buyer) -> None:
    """Ask for the outputs that are wanted, as far as there are places for that."""
    if buyer.terms.confidential and buyer.goal is Goal.LOOK:
        return
    awaited = _list_awaited(buyer)
    for order, output in sorted(
        awaited, key=lambda it: buyer.track(it[0].job).failing_s < math.inf
    ):
        tracked = buyer.track(order.job)
        tracked.awaited_s = min(tracked.awaited_s, buyer.now_s)
        # Behind slow fetches, an output may never get the turn to fail before the chain pays.
        if buyer.now_s >= tracked.awaited_s + UNSERVED_S and buyer.is_urgent(order.job, 1 / 2):
            tracked.is_withheld = True
        is_ready = buyer.now_s >= tracked.refetch_s and order.job not in buyer.fetching
        if is_ready and _has_turn(buyer, order):
            buyer.fetching[order.job] = order.worker
            buyer.effects.append(Fetch(order, output))


def note_fetched(buyer: Buyer, fetched: Fetched) -> None:
    """Take an output. A public one counts at once, and a confidential one after its check."""
    book, order = buyer.book, buyer.book.orders[fetched.job]
    is_wanted = order.is_unchecked and not order.output
    if is_wanted and buyer.terms.confidential and not order.admits(fetched.output, fetched.blob):
        # A node may serve it, but it could not be shown in a dispute.
        fault = Unavailable("blob_absent", "an output is larger than a part's", Trait.UNSERVED)
        return note_unfetched(buyer, order.job, fault)
    buyer.fetching.pop(order.job, None)
    if is_wanted and buyer.terms.confidential:
        buyer.track(order.job).is_withheld = False
        book.writes.append(PutOutput(order.job, fetched.blob))
        book.change(order.job, output=fetched.output)
        results.check_more(buyer)
    elif is_wanted and fetched.is_readable:
        book.change(order.job, judgement=Judgement.ACCEPTED)
        results.update(buyer, order.number, fetched.blob)
    elif is_wanted:
        book.strike(order.number, [order.worker])
        results.update(buyer, order.number)
    if buyer.terms.confidential:
        fetch_more(buyer)


def note_unfetched(buyer: Buyer, job: Hash, fault: Unavailable) -> None:
    """Try again later, demand the output, or give it up. A fault of our own node ends the run."""
    order, tracked = buyer.book.orders[job], buyer.track(job)
    if buyer.fetching.pop(job, None) is None or not order.is_unchecked or order.output:
        return
    tracked.refetch_s = buyer.now_s + RESENDING_BLOCKS * buyer.block_s
    if buyer.goal is not Goal.BUY:
        _skip(buyer, order, fault)
    elif buyer.excuses(fault):
        tracked.failing_s = math.inf
    elif tracked.view and buyer.stage_of(job) is not CheckStage.DEMANDED:
        tracked.failing_s = min(tracked.failing_s, buyer.now_s)
        is_deleted = not order.is_open and fault.has(Trait.GONE)
        if is_deleted or fault.has(Trait.UNSERVED):
            _note_unserved(buyer, order, fault, is_deleted=is_deleted)
        elif buyer.now_s >= tracked.failing_s + PATIENCE_S:
            buyer.finish(fault)
    if buyer.terms.confidential:
        fetch_more(buyer)


def _has_turn(buyer: Buyer, order: Order) -> bool:
    """Public outputs come one after the other from our own node, so they need no places."""
    if not buyer.terms.confidential:
        return True
    busy = [*buyer.fetching.values()]
    has_place = len(busy) < FETCHES_MAX and busy.count(order.worker) < WORKER_FETCHES_MAX
    return has_place and buyer.stage_of(order.job) is not CheckStage.DEMANDED


def _list_awaited(buyer: Buyer) -> list[tuple[Order, Cid]]:
    """A public output is taken only after the validators have had their say."""
    awaited = []
    for order in buyer.book.active.values():
        view = buyer.track(order.job).view
        is_final = bool(buyer.terms.confidential) or not order.is_open
        if view and view.receipt and is_final and order.is_unchecked and not order.output:
            awaited.append((order, view.receipt.output))
    return awaited


def _skip(buyer: Buyer, order: Order, fault: Unavailable) -> None:
    """A run that does not buy asks once. If a worker fails, it still gets the other outputs."""
    buyer.track(order.job).refetch_s = math.inf
    if not buyer.terms.confidential and not fault.has(Trait.UNSERVED):
        buyer.finish(fault)
    elif buyer.terms.confidential:
        buyer.skipped = fault
        for other in buyer.book.active.values():
            if other.worker == order.worker:
                buyer.track(other.job).refetch_s = math.inf


def _note_unserved(buyer: Buyer, order: Order, fault: Unavailable, *, is_deleted: bool) -> None:
    tracked, name = buyer.track(order.job), format_address(order.worker)
    is_unreachable = fault.has(Trait.UNSERVED) and fault.has(Trait.SLOW)
    if is_unreachable or order.is_open:
        why = f"the node of {name} lacks an output that it owes"
        if is_unreachable:
            why = f"your node and that of {name} cannot reach each other"
        buyer.missed_s[order.worker] = buyer.now_s
        buyer.tell(f"{why}; further parts go to other workers, if there are any")
    has_waited = buyer.now_s >= tracked.failing_s + UNSERVED_S
    if not (has_waited or is_deleted or buyer.is_urgent(order.job)):
        return
    if buyer.stage_of(order.job) is CheckStage.CHECKING:
        tracked.is_withheld = True
        return
    if order.is_open:
        why = "its output does not come, but the validators have granted no refund"
    elif buyer.terms.confidential:
        why = "the chain has paid it unchecked, and its output is no longer to be had"
    else:
        why = "the node cannot get its paid output"
    buyer.book.change(order.job, judgement=Judgement.DISCARDED)
    results.update(buyer, order.number)
    if order.worker not in buyer.book.liars:
        results.count_failure(buyer, order, why)
