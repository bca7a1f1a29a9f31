"""Ends delivered confidential orders: pays for them, demands their outputs, or accuses a worker.

An order has at most one such transaction under way.
"""

import math
from typing import Final

from compute.sdk.buying.core import results
from compute.sdk.buying.core.confidential import measure_load
from compute.sdk.buying.core.messages import Outcome, PrepareAccusation, ShowEvidence, Sign
from compute.sdk.buying.core.records import Judgement, Order, PartEntry
from compute.sdk.buying.core.state import Buyer
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, require
from p2p_aios.types.confidential import PAID_TOGETHER_MAX, CheckStage, DisputePart, PayParts
from p2p_aios.units import Amount, Hash

GATHERING_BLOCKS: Final = 40
"""So long a payment may wait for others, to share its fee."""
SHOWING_BLOCKS: Final = 20
"""So often the evidence of an accusation is offered again, since a node may lose it."""
FAILURES_MAX: Final = 3
"""So many transactions about one order may fail in one run. Then a payment ends the run, and a
dispute is tried only once in `SHOWING_BLOCKS`."""
_OUR_TURN: Final = (CheckStage.CHECKING, CheckStage.SERVED)


def settle(buyer: Buyer) -> None:
    """Send what follows from the judgements in the book."""
    busy = _list_busy(buyer)
    unsettled = [order for order in buyer.book.list_open() if order.job not in busy]
    _pay(buyer, unsettled)
    accused = set()
    for order in unsettled:
        tracked, stage = buyer.track(order.job), buyer.stage_of(order.job)
        if buyer.now_s < tracked.redispute_s:
            continue
        if stage is CheckStage.ACCUSED:
            show_again(buyer, order)
        elif stage in _OUR_TURN and _is_accusable(buyer, order) and order.worker not in accused:
            accused.add(order.worker)
            buyer.effects.append(PrepareAccusation(order))
        elif stage is CheckStage.CHECKING and order.is_unchecked and tracked.is_withheld:
            demand(buyer, order.job)


def demand(buyer: Buyer, job: Hash) -> None:
    """Ask the validators to fetch the output of an order from its worker."""
    _sign(buyer, DisputePart(job, None))


def accuse(buyer: Buyer, action: DisputePart) -> None:
    """Ask the validators to repeat a wrong row, whose evidence the node has."""
    buyer.track(action.job).shown_s = buyer.now_s
    _sign(buyer, action)


def show_again(buyer: Buyer, order: Order) -> None:
    """Offer the evidence of an accusation again, if that is due."""
    due_s = buyer.track(order.job).shown_s + SHOWING_BLOCKS * buyer.block_s
    if order.is_open and order.output and buyer.now_s >= due_s:
        buyer.effects.append(ShowEvidence(order))


def is_due(buyer: Buyer, action: PayParts | DisputePart) -> bool:
    """Tell whether a payment or a dispute is still wanted, now that it is signed."""
    book, jobs = buyer.book, _jobs_of(action)
    if not _list_busy(buyer).isdisjoint(jobs):
        return False
    if any(not book.orders[job].is_open or buyer.stage_of(job) not in _OUR_TURN for job in jobs):
        return False
    if isinstance(action, PayParts):
        return len(_list_payable(buyer, [book.orders[job] for job in jobs])) == len(jobs)
    order = book.orders[action.job]
    if action.accusation:
        return _is_accusable(buyer, order)
    return buyer.stage_of(order.job) is CheckStage.CHECKING and (
        _is_accusable(buyer, order) or (order.is_unchecked and not order.output)
    )


def note_dispute(buyer: Buyer, action: DisputePart) -> None:
    """Enter a signed dispute in its order."""
    if action.accusation is None:
        return buyer.book.change(action.job, is_demanded=True)
    part = buyer.book.orders[action.job].part
    size = require(part.envelope, "it is confidential").group_rows
    first = action.accusation.row // size * size
    buyer.book.change(action.job, shown_rows=min(size, part.rows - first))


def tell_dispute(buyer: Buyer, action: DisputePart) -> None:
    """Say that a dispute was sent, and what it shows."""
    order = buyer.book.orders[action.job]
    if action.accusation is None:
        return buyer.tell(f"the validators are asked for the output of part {order.number + 1}")
    rows = "one row" if order.shown_rows == 1 else f"{order.shown_rows} rows"
    rows = "all rows" if buyer.course else f"{rows} of part {order.number + 1}"
    buyer.tell(f"{format_address(order.worker)} is accused, which shows the validators {rows}")


def decide(buyer: Buyer, id: Hash, outcome: Outcome) -> None:
    """Count a decided payment or dispute. Its jobs must be seen again before the next one."""
    action = _action_of(buyer.book.pending[id])
    is_payment = isinstance(action, PayParts)
    buyer.book.drop_settlement(id, is_included=outcome.is_included)
    for job in _jobs_of(action):
        tracked = buyer.track(job)
        tracked.view, tracked.looked_s, tracked.failing_s = None, -math.inf, math.inf
        tracked.is_paid = is_payment and outcome.is_included and not outcome.failure
    if outcome.failure:
        count_failure(buyer, _jobs_of(action)[0], outcome.failure, is_payment=is_payment)


def count_failure(buyer: Buyer, job: Hash, fault: Invalid, *, is_payment: bool) -> None:
    """Count a refused payment or dispute.

    A payment fails only because of the account. A dispute concerns its order alone.
    """
    tracked = buyer.track(job)
    tracked.failed_settlements += 1
    if tracked.failed_settlements < FAILURES_MAX:
        return
    if is_payment:
        return buyer.finish(fault)
    tracked.redispute_s = buyer.now_s + SHOWING_BLOCKS * buyer.block_s
    part = buyer.book.orders[job].number + 1
    buyer.tell(f"part {part} cannot be disputed now, and may be paid unchecked: {fault.message}")


def has_open_dispute(buyer: Buyer) -> bool:
    """Tell whether a verdict is awaited, or a dispute is on its way."""
    disputed = (it for it in buyer.book.list_open() if it.is_demanded or it.shown_rows)
    busy = _list_busy(buyer)
    return any(it.job in busy or buyer.stage_of(it.job) not in _OUR_TURN for it in disputed)


def _pay(buyer: Buyer, unsettled: list[Order]) -> None:
    due = _list_payable(buyer, unsettled)
    buyer.gathering_s = min(buyer.gathering_s, buyer.now_s) if due else math.inf
    is_early = buyer.now_s < buyer.gathering_s + GATHERING_BLOCKS * buyer.block_s
    if not due or (is_early and len(due) < PAID_TOGETHER_MAX // 4 and _may_gather(buyer)):
        return
    buyer.gathering_s = math.inf
    for start in range(0, len(due), PAID_TOGETHER_MAX):
        jobs = sorted(order.job for order in due[start : start + PAID_TOGETHER_MAX])
        _sign(buyer, PayParts(tuple(jobs)))


def _list_payable(buyer: Buyer, orders: list[Order]) -> list[Order]:
    """A liar's parts wait for its verdict. Without one, the chain would pay them anyway."""
    suspects = {
        order.worker
        for order in buyer.book.list_open()
        if order.worker in buyer.book.liars
        and (
            _is_accusable(buyer, order)
            or (order.is_unchecked and results.wants_evidence(buyer, order))
        )
    }
    return [
        order
        for order in orders
        if not (order.is_unchecked or order.worker in suspects or buyer.track(order.job).is_paid)
        and buyer.stage_of(order.job) in _OUR_TURN
    ]


def _may_gather(buyer: Buyer) -> bool:
    """Tell whether more payments will follow, and no order waits for their room."""
    is_more = any(order.is_unchecked for order in buyer.book.active.values())
    is_more = is_more or bool(results.list_unordered(buyer, 1) and not buyer.refusal)
    return is_more and measure_load(buyer) < 1 / 2 and not buyer.is_waiting


def _is_accusable(buyer: Buyer, order: Order) -> bool:
    is_only = buyer.book.accusations.get(order.worker, order.job) == order.job
    return buyer.choices.may_dispute and order.judgement is Judgement.WRONG and is_only


def _sign(buyer: Buyer, action: PayParts | DisputePart) -> None:
    buyer.effects.append(Sign(action, Amount(0), buyer.tariff.fee(action)))


def _list_busy(buyer: Buyer) -> set[Hash]:
    entries = () if buyer.trials else buyer.book.pending.values()
    return {job for entry in entries for job in _jobs_of(_action_of(entry))}


def _action_of(entry: PartEntry) -> PayParts | DisputePart:
    action = entry.read_signed().action
    assert isinstance(action, PayParts | DisputePart)
    return action


def _jobs_of(action: PayParts | DisputePart) -> tuple[Hash, ...]:
    return action.jobs if isinstance(action, PayParts) else (action.job,)
