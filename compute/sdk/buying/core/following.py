"""Follows each order on the chain, and counts its end."""

import math
from typing import Final

from compute.sdk.buying.core import results, seats
from compute.sdk.buying.core.book import dispute_of
from compute.sdk.buying.core.messages import Look, Outcome, Seen
from compute.sdk.buying.core.records import NOBODY, Order, OrderEnd
from compute.sdk.buying.core.state import OPEN_MAX, Buyer, Goal, cancelled_batch
from compute.sdk.buying.outcomes import (
    describe_decline,
    describe_limit,
    describe_verdict,
    had_no_turn,
    is_cancelled,
    lacks_inputs,
)
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.types.confidential import NOT_CHECKED, OUTPUT_DOUBTED, OUTPUT_WITHHELD
from p2p_aios.units import Address, Hash

_REFUNDS: Final = {OUTPUT_DOUBTED: OrderEnd.FOUND_WRONG, OUTPUT_WITHHELD: OrderEnd.WITHHELD}


def look(buyer: Buyer) -> None:
    """Ask for all that is undecided. Many confidential orders take turns."""
    book = buyer.book
    for job in [job for job in buyer.tracked if job not in book.active]:
        del buyer.tracked[job]
        buyer.sent_s.pop(job, None)
    orders = [*book.active.values()]
    if buyer.terms.confidential and buyer.goal is Goal.BUY:
        orders = sorted(orders, key=lambda order: buyer.track(order.job).looked_s)[:OPEN_MAX]
    for order in orders:
        buyer.track(order.job).looked_s = buyer.now_s
    overdue = frozenset(it.job for it in orders if it.is_open and buyer.is_due_again(it.job))
    trainings = {trial.id: trial.training for trial in buyer.trials if not trial.is_over}
    buyer.effects.append(Look(dict(book.pending), orders, overdue, trainings))


def follow(buyer: Buyer, seen: Seen) -> None:
    """Take in what the chain shows of the active orders."""
    active, buyer.height = buyer.book.active, seen.height
    for view in seen.jobs:
        if view.id in active:
            _follow_job(buyer, active[view.id], view)
    for job in seen.lacking:
        buyer.track(job).is_lacking = True
    for job, outcome in seen.outcomes.items():
        if job in active and active[job].is_open:
            _close_void(buyer, job, outcome)


def close(
    buyer: Buyer, job: Hash, end: OrderEnd, failure: str = "", *, has_fee: bool = True
) -> None:
    """Count the end of an open order. failure: why it has no result, if its part is to blame."""
    buyer.book.close(job, end, has_fee=has_fee)
    order = buyer.book.orders[job]
    results.update(buyer, order.number)
    if failure and order.worker not in buyer.book.liars:
        results.count_failure(buyer, order, failure)
    if not buyer.terms.confidential:
        buyer.market_s = -math.inf  # A place has become free.


def _follow_job(buyer: Buyer, order: Order, view: JobView) -> None:
    tracked = buyer.track(order.job)
    if tracked.view and tracked.view.check != view.check:
        tracked.failing_s = math.inf
    tracked.view, tracked.is_lacking = view, False
    if not order.is_open:
        return
    _note_workers(buyer, order, view)
    if not view.state.is_open:
        _close_job(buyer, order, view)
    if not is_cancelled(view):
        tracked.is_wanted = True
    elif tracked.is_wanted and buyer.goal is Goal.BUY:
        buyer.give_up(cancelled_batch())


def _note_workers(buyer: Buyer, order: Order, view: JobView) -> None:
    """Tell each late worker, and each reason of each decline, once in a run."""
    tracked, number, name = buyer.track(order.job), order.number, f"part {order.number + 1}"
    for worker in _list_late(order, view):
        if worker not in buyer.known_faults:
            buyer.known_faults.add(worker)
            buyer.tell(f"{format_address(worker)} has not delivered {name} in time")
    for decline in (declines := view.declined[tracked.declines :]):
        if decline not in buyer.known_faults:
            buyer.known_faults.add(decline)
            buyer.tell(describe_decline(decline, name))
        buyer.declined.setdefault(number, []).append(decline)
    tracked.declines += len(declines)
    tracked.lacks_inputs |= lacks_inputs(declines)
    if view.struck and not buyer.terms.confidential:
        buyer.book.strike(number, view.struck)
        results.update(buyer, number)


def _list_late(order: Order, view: JobView) -> tuple[Address, ...]:
    is_own_late = order.worker != NOBODY and view.code == "deadline_missed"
    return (order.worker,) if is_own_late else view.missed


def _close_job(buyer: Buyer, order: Order, view: JobView) -> None:
    book, job, number, limit = buyer.book, order.job, order.number, describe_limit(view.code)
    if view.state is JobStatus.SETTLED:
        book.change(job, worker=view.worker or order.worker, is_overdue=view.code == NOT_CHECKED)
        if not buyer.terms.confidential:
            book.change_part(number, is_audited=not view.code)
        close(buyer, job, OrderEnd.PAID)
    else:
        end = OrderEnd.REFUNDED
        if buyer.terms.confidential:
            end = OrderEnd.STRUCK if view.struck else _REFUNDS.get(view.code or "", end)
        close(buyer, job, end, "" if limit or is_cancelled(view) else f"refunded with {view.code}")
        if _list_late(order, view):
            buyer.doublings = max(buyer.doublings, buyer.failures[number])
    if had_no_turn(view):
        buyer.crowded.add(number)
        seats.note_busy(buyer, order)
    if limit:
        buyer.pause(limit)
    else:
        buyer.pause_blocks = 1
        if buyer.terms.confidential:  # The node now has room for another part.
            buyer.resume_s = -math.inf
    _tell_end(buyer, book.orders[job])


def _tell_end(buyer: Buyer, order: Order) -> None:
    if dispute := dispute_of(order):
        buyer.tell(describe_verdict(dispute))
    elif order.end is OrderEnd.PAID and order.worker in buyer.book.liars:
        name = format_address(order.worker)
        buyer.tell(f"{name} is paid although it has cheated, since it has no verdict")


def _close_void(buyer: Buyer, job: Hash, outcome: Outcome) -> None:
    failure, limit = "", "an order has got into no block"
    if outcome.failure:
        limit = describe_limit(outcome.failure.code)
        failure = "" if limit else f"its order has failed with {outcome.failure.code}"
    close(buyer, job, OrderEnd.REFUNDED, failure, has_fee=outcome.is_included)
    if limit:
        buyer.pause(limit)
