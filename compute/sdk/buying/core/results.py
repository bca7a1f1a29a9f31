"""Decides which outputs are checked, and which results count.

A part has results in the journal exactly while an accepted order vouches for them: one whose worker
has not been found lying, or whose rows the buyer has all calculated itself.
"""

from itertools import islice

from compute.sdk.buying.core import seats
from compute.sdk.buying.core.course import Course
from compute.sdk.buying.core.messages import Check, Checked
from compute.sdk.buying.core.records import (
    NOBODY,
    Judgement,
    Order,
    PartEntry,
    PartStart,
    PutState,
)
from compute.sdk.buying.core.state import Buyer, Goal
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import require
from p2p_aios.units import ZERO_HASH, Address, Cid


def count_unordered(buyer: Buyer, number: int) -> int:
    """Count the orders that a part certainly still needs."""
    if buyer.book.parts[number].is_fetched or (buyer.course and number not in buyer.course.current):
        return 0
    return max(0, buyer.copies - len(buyer.book.list_copies(number)))


def list_unordered(buyer: Buyer, most: int) -> list[int]:
    """List the first parts that need another order."""
    if buyer.course:
        current = sorted(number for number in buyer.course.current if number is not None)
        return [number for number in current if count_unordered(buyer, number)][:most]
    later = range(buyer.ordered, len(buyer.book.parts))
    numbers = [*islice((number for number in later if count_unordered(buyer, number)), most)]
    buyer.ordered = numbers[0] if numbers else later.stop
    return numbers


def count_failure(buyer: Buyer, order: Order, cause: str) -> None:
    """Note that an order has brought no result, and avoid its worker for a while."""
    if order.worker != NOBODY:
        buyer.missed_s[order.worker] = buyer.now_s
    buyer.failures[order.number] += 1
    buyer.causes[order.number] = cause
    if count_unordered(buyer, order.number):
        buyer.tell(f"part {order.number + 1} must be ordered again ({cause})")


def wants_evidence(buyer: Buyer, order: Order) -> bool:
    """Tell whether a wrong row of this order would lead to an accusation."""
    is_first = order.worker not in buyer.book.accusations and not any(
        other.worker == order.worker and other.judgement is Judgement.WRONG
        for other in buyer.book.list_open()
    )
    return buyer.choices.may_dispute and order.is_open and is_first


def resume(buyer: Buyer) -> None:
    """Drop what an earlier release may have kept against these rules."""
    for liar in sorted(buyer.book.liars):
        _drop_liar(buyer, liar)
    if course := buyer.course:
        seats.resume(buyer, course)
        for trial in range(len(course.current)):
            _drop_unusable(buyer, course, trial)


def check_more(buyer: Buyer) -> None:
    """Begin the check of the next part whose copies are there, unless one is under way."""
    if not buyer.terms.confidential or buyer.goal is Goal.LOOK:
        return
    book = buyer.book
    while buyer.check is None and (orders := _find_checkable(buyer)):
        first, entry = orders[0], book.parts[orders[0].number]
        is_liar = first.worker in book.liars
        if is_liar and not wants_evidence(buyer, first):
            book.change(first.job, judgement=Judgement.DISCARDED)
            continue
        sample = _count_sample(buyer, first.number)
        if len(orders) < buyer.copies and not (entry.is_fetched or is_liar):
            sample = entry.rows
            why = "cannot wait for a second worker; it is calculated here"
            buyer.tell(f"part {first.number + 1} {why}")
            for late in book.list_copies(first.number):
                if not late.output:
                    seats.note_busy(buyer, late)
        elif is_liar:  # Only a wrong row of an open order lets the buyer accuse it.
            sample = max(1, sample)
        buyer.check = Check(first.number, orders, entry.is_fetched, sample)
        buyer.effects.append(buyer.check)


def judge(buyer: Buyer, checked: Checked) -> None:
    """Enter what a check has found, and begin the next."""
    book, check, wrong = buyer.book, checked.check, checked.wrong
    if check != buyer.check:
        return
    buyer.check = None
    if ZERO_HASH in wrong:  # The sample of an earlier copy has missed that row.
        for order in book.list_accepted(check.number):
            book.change(order.job, judgement=Judgement.WRONG, wrong_row=wrong[ZERO_HASH])
    is_outdated = check.has_results and not (wrong or book.parts[check.number].is_fetched)
    if is_outdated:  # The results that stood for a second copy were a liar's.
        return check_more(buyer)
    is_compared = len(check.orders) + check.has_results > 1 and not wrong
    for order in check.orders:
        if not book.orders[order.job].is_unchecked:
            continue  # Meanwhile the chain has refunded it.
        if order.job in wrong:
            book.change(order.job, judgement=Judgement.WRONG, wrong_row=wrong[order.job])
        elif checked.results:
            proofs = {"checked_rows": checked.checked_rows, "is_compared": is_compared}
            book.change(order.job, judgement=Judgement.ACCEPTED, **proofs)
    if buyer.course:
        _take_state(buyer, buyer.course, checked)
    else:
        update(buyer, check.number, checked.results)
    check_more(buyer)


def update(buyer: Buyer, number: int, results: bytes = b"") -> None:
    """Bring the parts into line with the orders, after an order of this part has changed."""
    _update_part(buyer, number, results)
    for liar in sorted(buyer.book.liars - buyer.known_liars):
        note = f"a worker of part {number + 1} has cheated; others repeat its parts"
        if buyer.terms.confidential:
            note = (
                f"{format_address(liar)}, a worker of part {number + 1}, has cheated; others "
                "repeat all its parts that no second calculation has confirmed"
            )
        buyer.tell(note)
        _drop_liar(buyer, liar)


def _drop_liar(buyer: Buyer, liar: Address) -> None:
    buyer.known_liars.add(liar)
    for number in sorted({it.number for it in buyer.book.orders.values() if it.worker == liar}):
        _update_part(buyer, number)


def _update_part(buyer: Buyer, number: int, results: bytes = b"") -> None:
    book, entry = buyer.book, buyer.book.parts[number]
    buyer.ordered = min(buyer.ordered, number)
    accepted = book.list_accepted(number)
    vouching = [order for order in accepted if order.worker not in book.liars]
    vouching = vouching or [order for order in accepted if order.checked_rows == entry.rows]
    if entry.is_fetched and any(order.job == entry.job for order in vouching):
        return
    if vouching and (results or entry.is_fetched):
        book.change_part(number, results or None, job=vouching[0].job, worker=vouching[0].worker)
        if buyer.course and results:
            buyer.course.states[number] = Cid(results)
        return
    for order in accepted:
        book.change(order.job, judgement=Judgement.DISCARDED)
    job = next((order.job for order in book.list_copies(number)), None)
    if entry.is_fetched or job != entry.job:
        lost = entry.lost if job else entry.paid
        book.change_part(number, b"", job=job, worker=None, lost=lost)
    if buyer.course and buyer.course.states.pop(number, None):
        buyer.course.follow(buyer.course.starts[number].trial)
    dropped = book.orders.get(entry.job or ZERO_HASH)
    if dropped and dropped.worker in book.liars and not buyer.terms.confidential:
        # The chain draws the next worker, and cannot avoid any number of liars.
        book.change(dropped.job, judgement=Judgement.DISCARDED)
        count_failure(buyer, dropped, "its worker has cheated")


def _find_checkable(buyer: Buyer) -> list[Order]:
    """Find fetched copies of one part that should be checked now."""
    book = buyer.book
    for order in book.active.values():
        if not (order.is_unchecked and order.output):
            continue
        if order.worker in book.liars or book.parts[order.number].is_fetched:
            return [order]
        fetched = [copy for copy in book.list_copies(order.number) if copy.output]
        if len(fetched) >= buyer.copies or _cannot_wait(buyer, order):
            return fetched
    return []


def _cannot_wait(buyer: Buyer, order: Order) -> bool:
    """Tell whether the time of a single copy runs out, or no second one will come."""
    if buyer.goal is Goal.COLLECT:
        others = (it for it in buyer.book.list_copies(order.number) if not it.output)
        return not any(
            buyer.track(it.job).refetch_s < 0 and buyer.stage_of(it.job) for it in others
        )
    is_aside = buyer.course is not None and order.number not in buyer.course.current
    is_alone = len(buyer.book.list_copies(order.number)) < buyer.copies
    return (is_alone and (is_aside or buyer.refusal is not None)) or buyer.is_urgent(order.job)


def _count_sample(buyer: Buyer, number: int) -> int:
    if not buyer.course:
        return require(buyer.encryption, "the run has begun").sample_rows[number]
    # A state of this part may have been accepted on trust, and then thrown away.
    orders = buyer.book.of_part(number)
    is_doubted = any(it.is_compared and it.judgement is not Judgement.ACCEPTED for it in orders)
    return int(is_doubted or buyer.draw.chance() < buyer.choices.part_share)


def _take_state(buyer: Buyer, course: Course, checked: Checked) -> None:
    """The result of a part of a training is the CID of its state, with which the next begins."""
    book, number = buyer.book, checked.check.number
    start, cid = course.starts[number], cid_of(checked.results) if checked.results else None
    update(buyer, number, cid or b"")
    if cid and cid == course.states.get(number):
        book.writes.append(PutState(cid, checked.results))
        if checked.is_unusable:
            course.unusable.add(cid)
        if not (checked.is_last or course.has_part_after(number)):
            course.add(after := PartStart(len(book.parts), start.trial, start.part + 1, cid))
            book.add_part(PartEntry(0, 1, book.parts[number].work_ms))
            book.writes.append(after)
    course.follow(start.trial)
    _drop_unusable(buyer, course, start.trial)


def _drop_unusable(buyer: Buyer, course: Course, trial: int) -> None:
    """Go back if a trial has ended with an unsound state, or could not use the one before.

    Two workers have then agreed on a false one. The latest that the buyer has not calculated
    is ordered again.
    """
    passed = course.passed[trial]
    if course.current[trial] is not None or course.states[passed[-1]] not in course.unusable:
        return
    for number in reversed(passed):
        accepted = buyer.book.list_accepted(number)
        if not any(order.checked_rows for order in accepted):
            buyer.tell(f"the workers of part {number + 1} may have agreed on a false state")
            for order in accepted:
                # An open one still has its output, and can be accused.
                judgement = Judgement.UNCHECKED if order.is_open else Judgement.DISCARDED
                buyer.book.change(order.job, judgement=judgement)
            update(buyer, number)
            return
