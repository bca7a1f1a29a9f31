"""Finds the workers of a part, and writes its order with its payment, its window and its fees.

Quotes use the same functions as runs, so that a run costs what its quote has said.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from compute.sdk.buying.core import readers
from compute.sdk.buying.core.course import Course
from compute.sdk.buying.core.records import Judgement, Order
from compute.sdk.buying.core.state import AVOIDING_S, ORDERS_MAX, Buyer
from compute.sdk.buying.offers import (
    DRAWN,
    advise_price,
    asked_price,
    choose_payment,
    find_takers,
    list_covers,
    require_workers,
)
from compute.sdk.buying.outcomes import advise_on_declines
from compute.sdk.buying.prices import PAY_PER_FEE, PAYMENT_MIN, JobTariff
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.types.batches import AVOIDED_MAX, PART_ROWS_MAX
from p2p_aios.types.compute import JobKind, SubmitJob, WorkerCondition
from p2p_aios.types.confidential import (
    GROUP_ROWS_MAX,
    SALT_BYTES,
    Accusation,
    DisputePart,
    Envelope,
    PayParts,
)
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import ZERO_HASH, Address, Amount, Epoch, format_amount

ANY_BLOB: Final = cid_of(b"")
"""Stands for an input of an order that is not uploaded yet."""
_LONGEST_NODE: Final = "/" * 160
_LARGEST: Final = Envelope(
    Address(bytes(20)), bytes(SALT_BYTES), bytes(81), _LONGEST_NODE, GROUP_ROWS_MAX
)
"""Confidential orders are priced with it, before their workers are drawn."""


def find_workers(
    buyer: Buyer, offers: BatchOffers, payment: int = 0, account: Address | None = None
) -> list[BatchOffer]:
    """List the workers that can take the parts, with the prices that they ask of `account`.

    payment: one of their bonds must cover it. Raises Invalid: `no_worker`, `base_not_accepted`,
    `model_not_accepted`.
    """
    buyer.offers = offers
    if buyer.terms.confidential:
        workers = readers.find_readers(buyer, offers, payment)
    else:
        workers = require_workers(buyer.work, offers, buyer.book.liars, payment)
    fee = buyer.tariff.receipt_fee
    return [replace(offer, price_min=asked_price(offer, fee, account)) for offer in workers]


def list_present(buyer: Buyer, workers: Sequence[BatchOffer]) -> list[BatchOffer]:
    """Keep the workers that are not off, and have not just missed.

    A training also keeps those that have missed the work of others, since anybody can cause that.
    """
    conditions = DRAWN if buyer.course else (WorkerCondition.READY,)
    since_s = buyer.now_s - AVOIDING_S
    running = (offer for offer in workers if offer.condition in conditions)
    return [it for it in running if buyer.missed_s.get(it.address, since_s) <= since_s]


def list_affordable(buyer: Buyer, workers: Sequence[BatchOffer]) -> list[BatchOffer]:
    """Keep the workers that take any default payment, or else the cheapest ones.

    This is for choices that are made before the payments are known.
    """
    cheapest = min((offer.price_min for offer in workers), default=0)
    limit = max(cheapest, PAYMENT_MIN + PAY_PER_FEE * buyer.tariff.receipt_fee)
    cheap = [offer for offer in workers if offer.price_min <= limit]
    return cheap if len(cheap) >= buyer.copies else list(workers)


def least_payment(buyer: Buyer, number: int) -> int:
    """Give what the bond of a part's worker must cover in any case."""
    # For a training, `choose_payment` explains a price that no two bonds cover.
    return 0 if buyer.course else buyer.terms.payment(buyer.book.parts[number])


def write_order(buyer: Buyer, number: int, workers: Sequence[BatchOffer]) -> SubmitJob:
    """Choose the payment, the window and the layout of a part.

    workers: from `find_workers`. Raises Invalid: `price_too_low`, `no_worker`.
    """
    if buyer.course:
        return _write_training_part(buyer, buyer.course, number, workers)
    part = EnginePart(buyer.work.spec, buyer.book.parts[number].rows, buyer.work.id, number + 1)
    if buyer.terms.confidential:
        spec = require(buyer.encryption, "the run has begun").spec
        part = replace(part, spec=spec, envelope=_LARGEST, in_columns=buyer.work.has_columns)
    order = _price(buyer, number, part, workers)
    takers = find_takers(workers, order.payment)
    if buyer.terms.confidential:
        asks = "asks for a higher --price than a part pays"
        dear = {offer.address: asks for offer in workers if offer.price_min > order.payment}
        readers.require_enough(buyer, len(takers), dear)
        return order
    avoided, in_columns = _list_avoided(buyer, number, takers), takes_columns(buyer, takers)
    part = replace(part, avoided=avoided, in_columns=in_columns)
    return replace(order, arguments=encode_part(part))


def choose_window(buyer: Buyer, number: int, doublings: int = 0) -> int:
    """Count the blocks that the worker of a batch's part gets."""
    work, tariff = buyer.work, buyer.tariff
    if buyer.terms.window_blocks:
        return buyer.terms.window_blocks
    if work.window_blocks:
        return min(work.window_blocks << doublings, tariff.longest_window(work.spec.base))
    usual = tariff.usual_window(work.spec.base, work.slowness * buyer.book.parts[number].work_ms)
    return min(usual << doublings, tariff.params.window_blocks_max)


def takes_columns(buyer: Buyer, takers: Sequence[BatchOffer]) -> bool:
    """Tell whether public rows can travel in columns without shutting out one of these workers."""
    if not (buyer.offers and buyer.work.has_columns):
        return False
    present, engine = list_present(buyer, takers) or takers, buyer.work.spec.engine
    lists = (buyer.offers.engines, *(offer.engines for offer in present))
    return all(any(listed.covers(engine) for listed in engines) for engines in lists)


def highest_fee(buyer: Buyer, order: SubmitJob) -> Amount:
    """Bound the fees that an order from `write_order` causes, for a quote.

    A bound that admits a confidential order must admit its defence: a demand, then an accusation.
    """
    tariff = buyer.tariff
    if buyer.terms.confidential:
        return Amount(tariff.fee(order) + tariff.paying_fee + _defending_fee(buyer, None))
    if buyer.work.has_columns:  # Workers come and go after a quote, and the layout with them.
        order = replace(order, arguments=encode_part(replace(part_of(order), in_columns=True)))
    return tariff.fee(order)


def count_later_fees(buyer: Buyer) -> int:
    """Bound the fees that the open confidential orders can still cause."""
    if not (buyer.terms.confidential and (orders := buyer.book.list_open())):
        return 0
    actions = (entry.read_signed().action for entry in buyer.book.pending.values())
    paying = {job for action in actions if isinstance(action, PayParts) for job in action.jobs}
    unpaid = sum(order.job not in paying for order in orders)
    return unpaid * buyer.tariff.paying_fee + sum(_defending_fee(buyer, it) for it in orders)


def reserve_fees(buyer: Buyer, order: SubmitJob) -> Amount:
    """Bound all fees that are still to come, if this order is sent."""
    if not buyer.terms.confidential:
        return buyer.tariff.fee(order)
    return Amount(highest_fee(buyer, order) + count_later_fees(buyer))


def price_accusation(tariff: JobTariff, epoch: Epoch, seats: int) -> Amount:
    """Find the fee of an accusation, which has a key for each member of the committee."""
    accusation = Accusation(PART_ROWS_MAX - 1, epoch, (bytes(145),) * seats, _LONGEST_NODE)
    return tariff.fee(DisputePart(ZERO_HASH, accusation))


def explain_failures(buyer: Buyer, number: int) -> Invalid:
    """End a run whose part has failed too often."""
    remedy = advise_on_declines(buyer.declined.get(number, ()), "--price")
    return Invalid(
        "job_refunded",
        f"part {number + 1} was ordered {ORDERS_MAX} times in vain ({buyer.causes[number]}); "
        + (remedy or "see `aios worker list`, or use a longer --window"),
    )


def _price(buyer: Buyer, number: int, part: EnginePart, workers: Sequence[BatchOffer]) -> SubmitJob:
    """Write an order that enough bonds cover. Raises Invalid(`price_too_low`)."""
    tariff, payment = buyer.tariff, buyer.terms.payment(buyer.book.parts[number])
    inputs, window = (ANY_BLOB, *part.spec.blobs), choose_window(buyer, number)
    first = SubmitJob(JobKind.BATCH, inputs, encode_part(part), payment, window)
    # The price follows from a first attempt, so that it stays as it was quoted.
    if buyer.terms.price is None:
        able = [offer for offer in workers if offer.cover >= payment]
        wanted = tariff.usual_payment(first)
        if len(covers := list_covers(list_present(buyer, able), wanted)) < buyer.copies:
            covers = list_covers(able, wanted)
        payment = tariff.usual_payment(first, min(sorted(covers)[-buyer.copies :], default=None))
    if not find_takers(workers, payment):
        advice = advise_price(buyer.book.parts, list_present(buyer, workers) or workers)
        raise Invalid(
            "price_too_low",
            f"part {number + 1} would pay {format_amount(payment)} AIOS, and all workers whose "
            f"bonds cover that ask for more; {advice}",
        )
    window = choose_window(buyer, number, buyer.doublings)
    return replace(first, payment=payment, window_blocks=window)


def _write_training_part(
    buyer: Buyer, course: Course, number: int, workers: Sequence[BatchOffer]
) -> SubmitJob:
    """`ANY_BLOB` also stands for a state, so that no later part of a trial has a higher fee."""
    trial, work_ms = course.starts[number].trial, buyer.book.parts[number].work_ms
    seating, spec = buyer.seatings[trial], require(buyer.encryption, "the run has begun").spec
    price = buyer.terms.price if seating.payment is None else seating.payment
    seating.payment = choose_payment(work_ms, price, buyer.tariff, workers)
    spec = replace(spec, blobs=(*spec.blobs, ANY_BLOB))
    part = EnginePart(spec, 1, course.id_of(trial), number + 1, envelope=_LARGEST)
    inputs, window = (ANY_BLOB, *spec.blobs), buyer.terms.window_blocks or seating.window_blocks
    return SubmitJob(JobKind.BATCH, inputs, encode_part(part), seating.payment, window)


def _list_avoided(buyer: Buyer, number: int, workers: Sequence[BatchOffer]) -> tuple[Address, ...]:
    """Where the chain avoids a worker, the order does not: the worker may return meanwhile."""
    wanted = {offer.address for offer in list_present(buyer, workers) or workers}
    missed = (offer.address for offer in workers if offer.address in buyer.missed_s)
    absent = [address for address in missed if address not in wanted]
    # Declining is free, so a few workers could otherwise use up all orders of a part.
    decliners = wanted & {decline.worker for decline in buyer.declined.get(number, ())}
    unwilling = sorted(decliners) if decliners != wanted else []
    return (*sorted(buyer.book.liars), *unwilling, *absent)[:AVOIDED_MAX]


def _defending_fee(buyer: Buyer, order: Order | None) -> int:
    """Add up the fees of the disputes that an order can still need. None for a new one."""
    accusing = require(buyer.encryption, "the run has begun").accusing_fee
    if order is None:
        return accusing + buyer.tariff.demanding_fee
    if order.shown_rows or order.judgement not in (Judgement.UNCHECKED, Judgement.WRONG):
        return 0
    return accusing + (0 if order.is_demanded else buyer.tariff.demanding_fee)
