"""The one gate for all that spends, and the fate of each transaction that has passed it.

A signed transaction is sent only if it is still wanted and within the bound on cost, and only after
it is stored. Until its fate is known, only the same bytes are sent again.
"""

from compute.sdk.buying.core import following, ordering, results, settling, trials
from compute.sdk.buying.core.messages import Outcome, Restore, Seen, Sign, Signed, Submit
from compute.sdk.buying.core.records import NOBODY, Order, OrderEnd, PartEntry
from compute.sdk.buying.core.state import Buyer
from compute.sdk.buying.prices import require_within
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import DisputePart, PayParts
from p2p_aios.types.trainings import SubmitTraining
from p2p_aios.units import Amount, Hash

_WORKER_CHANGED = ("worker_unfit",)


def admit(buyer: Buyer, signed: Signed) -> None:
    """Store and submit a transaction that was just signed, or else drop it."""
    action = signed.sign.action
    if signed.id in buyer.signed:
        return
    buyer.signed.add(signed.id)
    try:
        if isinstance(action, SubmitJob):
            is_admitted = _admit_order(buyer, signed, action)
        elif isinstance(action, SubmitTraining):
            is_admitted = trials.admit(buyer, signed)
        else:
            is_admitted = _admit_settlement(buyer, signed, action)
    except Invalid as fault:
        return withhold(buyer, signed.sign, fault)
    if is_admitted:
        buyer.effects.append(Submit(signed.raw))


def withhold(buyer: Buyer, sign: Sign, fault: Invalid) -> None:
    """Go on after the bound on cost, or the caller, has refused a transaction."""
    if isinstance(sign.action, SubmitJob):
        buyer.refusal = buyer.refusal or fault
    elif not settling.has_open_dispute(buyer):  # Its refund may leave enough.
        buyer.finish(fault)


def note_sent(buyer: Buyer, id: Hash) -> None:
    """Go on after a node has taken a new transaction."""
    entry = buyer.book.pending.get(id)
    if entry is None and id not in buyer.book.active:
        return
    buyer.sent_s[id] = buyer.now_s
    action = entry.read_signed().action if entry else None
    if isinstance(action, DisputePart):
        settling.tell_dispute(buyer, action)
    elif not isinstance(action, PayParts):
        ordering.order_next(buyer)


def note_refused(buyer: Buyer, id: Hash, fault: Invalid | None) -> None:
    """Take back a transaction that no node has accepted."""
    order = buyer.book.active.get(id)
    if id in buyer.book.pending:
        _decide(buyer, id, Outcome(False, fault))
        if buyer.trials and fault and not buyer.excuses(fault):
            buyer.finish(fault)
    elif order is None or not order.is_open:
        return
    elif fault and not buyer.terms.confidential:
        buyer.finish(fault)  # The next run finds out whether the order can still become a job.
    elif fault and fault.code in _WORKER_CHANGED:
        following.close(buyer, id, OrderEnd.REFUNDED, fault.message, has_fee=False)
    else:
        following.close(buyer, id, OrderEnd.REFUNDED, has_fee=False)
        buyer.refusal = buyer.refusal or fault


def note_outcomes(buyer: Buyer, seen: Seen) -> None:
    """Count the payments, disputes and orders of trials that are decided."""
    for id, outcome in seen.outcomes.items():
        if id in buyer.book.pending:
            _decide(buyer, id, outcome)


def send_again(buyer: Buyer) -> None:
    """Repeat what the chain lacks, with its blobs, but no accusation that this run forbids."""
    book = buyer.book
    trials.restore_inputs(buyer)
    lacking = []
    for order in book.list_open():
        tracked = buyer.track(order.job)
        if order.signed and (tracked.is_lacking or (tracked.lacks_inputs and not buyer.is_waiting)):
            lacking.append(order)
    for order in sorted(lacking, key=lambda it: it.entry.read_signed().nonce):
        buyer.effects.append(Restore(order.job, order.number, order))
    for id, entry in sorted(book.pending.items(), key=lambda it: it[1].read_signed().nonce):
        action = entry.read_signed().action
        if not buyer.is_due_again(id):
            continue
        if isinstance(action, DisputePart) and action.accusation:
            if not buyer.choices.may_dispute:
                continue
            settling.show_again(buyer, book.orders[action.job])
        buyer.sent_s[id] = buyer.now_s
        buyer.effects.append(Submit(entry.signed))


def note_restored(buyer: Buyer, job: Hash) -> None:
    """Repeat an order that the chain lacks, now that the node has its inputs."""
    for trial in buyer.trials:
        if trial.id == job:
            trial.may_lack_inputs = False
    if (order := buyer.book.active.get(job)) and order.is_open:
        tracked = buyer.track(job)
        if tracked.is_lacking:
            buyer.sent_s[job] = buyer.now_s
            buyer.effects.append(Submit(order.signed))
        tracked.is_lacking = tracked.lacks_inputs = False


def _admit_order(buyer: Buyer, signed: Signed, action: SubmitJob) -> bool:
    book, number, envelope = buyer.book, signed.sign.number, envelope_of(action)
    worker = envelope.worker if envelope else NOBODY
    is_barred = worker in book.liars or any(it.worker == worker for it in book.list_copies(number))
    if buyer.refusal or is_barred or not results.count_unordered(buyer, number):
        return False
    if not ordering.is_affordable(buyer, action):
        return False
    book.add(Order(signed.id, number, worker, action.payment, signed.sign.held_bytes, signed.raw))
    buyer.track(signed.id).is_wanted = True
    buyer.crowded.discard(number)
    results.update(buyer, number)
    return True


def _admit_settlement(buyer: Buyer, signed: Signed, action: PayParts | DisputePart) -> bool:
    if not settling.is_due(buyer, action):
        return False
    fee = PartEntry(0, 0, 0, signed.id, signed.raw).read_signed().fee
    require_within(buyer.terms.max_cost, Amount(buyer.book.spent), fee, "the next part")
    buyer.book.add_settlement(signed.id, signed.raw)
    if isinstance(action, DisputePart):
        settling.note_dispute(buyer, action)
    return True


def _decide(buyer: Buyer, id: Hash, outcome: Outcome) -> None:
    buyer.sent_s.pop(id, None)
    if buyer.trials:
        trials.decide(buyer, id, outcome)
    else:
        settling.decide(buyer, id, outcome)
