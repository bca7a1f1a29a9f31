"""Says what a batch will cost before anything is sent, and refuses one that cannot be paid."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Final, NamedTuple

from compute.sdk.buying.confidential.batch import ConfidentialBatch
from compute.sdk.buying.confidential.terms import CheckEffort, ConfidentialQuote
from compute.sdk.buying.core import pricing
from compute.sdk.buying.core.results import count_unordered
from compute.sdk.buying.core.state import Buyer
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.parts import PartOrders
from compute.sdk.buying.prices import count_spent, require_within
from compute.sdk.buying.reading import require_funds
from p2p_aios.codec import cbor
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.ledger.compute.windows import is_large
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.units import ZERO_HASH, Address, Amount, Hash

_NOTHING: Final = Amount(0)
BatchOrders = PartOrders | ConfidentialBatch


@dataclass(frozen=True, slots=True)
class BatchQuote:
    """The price of a run: it adds `payment` and `fees` to `spent`, if no part is repeated."""

    rows: int
    bad_rows: int
    """Those that are not sent."""
    parts: int
    done_parts: int
    unpaid_parts: int
    """The next three fields are about these."""
    workers: int
    """Without those that are off, or have just missed."""
    payment: Amount
    fees: Amount
    """An estimate."""
    is_private: bool
    """Whether only members can read the network."""
    upload_bytes: int = 0
    """What is still to be sent to the node."""
    quota_wait_s: int = 0
    """How long the node's quota will hold that up."""
    batch: Hash = ZERO_HASH
    """The id that all its parts name on the chain."""
    spent: Amount = _NOTHING
    """By earlier runs, with their fees, and what is still in escrow."""
    confidential: ConfidentialQuote | None = None
    """None for a public batch."""
    readers: tuple[str, ...] = ()
    """Sentences that say who can read what."""
    check: CheckEffort | None = None
    """None for a public batch."""


class PartPrice(NamedTuple):
    """What one order of a part costs its buyer."""

    payment: int
    fee: int


async def quote_batch(
    orders: BatchOrders,
    account: Address,
    *,
    is_written: bool,
    warn: Callable[[str], None],
    price_only: bool = False,
) -> BatchQuote:
    """Price the parts that are left.

    Raises as `find_workers`, `write_order` and `check_limits`; and unless `price_only`, Invalid:
    `max_cost_exceeded`, `funds_insufficient`.
    """
    client, buyer, journal, terms = orders.client, orders.buyer, orders.journal, orders.terms
    parts, spool = journal.parts, orders.spool
    left = [] if is_written else [n for n, part in enumerate(parts) if not part.is_fetched]
    unpaid = {number: count for number in left if (count := _count_unpaid(buyer, number))}
    workers = []
    if unpaid:
        _check_time(orders, max(unpaid, key=lambda number: parts[number].work_ms), warn)
        highest = max(terms.payment(parts[number]) for number in unpaid)
        workers = await orders.driver.find_workers(highest, account)
    prices = price_parts(buyer, [*unpaid], workers)
    orders.driver.tell_notes()
    later = 0 if is_written else pricing.count_later_fees(buyer)
    payment = Amount(sum(unpaid[number] * price.payment for number, price in prices.items()))
    fees = Amount(later + sum(unpaid[number] * price.fee for number, price in prices.items()))
    cheapest = Amount(min((price.payment for price in prices.values()), default=0))
    present = len(find_takers(pricing.list_present(buyer, workers), cheapest))
    if unpaid and not present:
        warn("all workers for this model are off or have just missed, so parts may wait")
    if unpaid and (loss := orders.tariff.describe_loss(cheapest)):
        warn(f"on the smallest part, {loss}; raise --price or --part-rows")
    spent = count_spent(journal.cost())
    if not price_only:
        certain = sum(count_unordered(buyer, n) * sum(price) for n, price in prices.items())
        certain += later if certain else 0
        require_within(terms.max_cost, spent, certain, "the batch")
        await require_funds(client, account, payment + fees, "batch")
    forecast = await orders.check_limits(account, warn) if left else None
    is_private = (await client.read(list_members, NoParameters())).is_private
    return BatchQuote(
        rows=spool.input_rows,
        bad_rows=spool.input_rows - spool.count,
        parts=len(parts),
        done_parts=len(parts) - len(left),
        unpaid_parts=len(unpaid),
        workers=present,
        payment=payment,
        fees=fees,
        is_private=is_private,
        upload_bytes=forecast.upload_bytes if forecast else 0,
        quota_wait_s=forecast.quota_wait_s if forecast else 0,
        batch=buyer.work.id,
        spent=spent,
        confidential=orders.describe_secrecy() if isinstance(orders, ConfidentialBatch) else None,
        readers=orders.describe_readers(is_private=is_private),
        check=orders.estimate_check(left) if isinstance(orders, ConfidentialBatch) else None,
    )


def price_parts(
    buyer: Buyer, numbers: Sequence[int], workers: Sequence[BatchOffer]
) -> dict[int, PartPrice]:
    """Price parts by their numbers, without writing the order of each. Raises as `write_order`.

    Among orders of one size, the fee rises with the work, in steps. Parts between two with the
    same fee have that fee too, and get the same pay for it, as far as bonds cover that.
    """

    @cache
    def price(number: int) -> PartPrice:
        order = pricing.write_order(buyer, number, workers)
        return PartPrice(order.payment, pricing.highest_fee(buyer, order))

    parts = {number: buyer.book.parts[number] for number in numbers}
    least = {number: buyer.terms.payment(part) for number, part in parts.items()}
    if least:
        price(min(least, key=least.__getitem__))  # Workers may refuse the cheapest alone.
    alike = defaultdict(list)
    for number, part in sorted(parts.items(), key=lambda pair: pair[1].work_ms):
        alike[len(cbor.encode([part.rows, number + 1, least[number]]))].append(number)
    prices, spans = {}, list(alike.values())
    while spans:
        span = spans.pop()
        first, last = price(span[0]), price(span[-1])
        if first.fee == last.fee:
            added = first.payment - least[span[0]]
            for number in span:
                covered = min(least[number] + added, last.payment)
                prices[number] = PartPrice(max(least[number], covered), first.fee)
            if prices[span[-1]] == last:
                continue
        spans += span[: len(span) // 2], span[len(span) // 2 :]
    return prices


def _count_unpaid(buyer: Buyer, number: int) -> int:
    """Count the orders that a quote includes for a part without results."""
    if buyer.terms.confidential:
        return count_unordered(buyer, number)
    # A paid part whose result has not come yet is ordered again if that stays so.
    return int(not buyer.book.parts[number].signed)


def _check_time(orders: BatchOrders, number: int, warn: Callable[[str], None]) -> None:
    """Refuse a part that cannot be done and judged in time. Raises Invalid(`job_too_large`).

    Where the work is only roughly known, it warns.
    """
    task, buyer, part = orders.task, orders.buyer, orders.journal.parts[number]
    if not (task.knows_work or is_large(task.spec.base)):
        return
    needs = f"part {number + 1} can take a slow core {part.work_ms // 1000:,} s"
    if part.work_ms > (most_ms := buyer.tariff.most_work_ms(task.spec.base)):
        remedy = "lower --part-rows" if part.rows > 1 else "shorten the row or its `max_tokens`"
        why = (
            f"{needs}, but this chain gives workers and validators time for "
            f"{most_ms // 1000:,} s; {remedy}, or use --local (the part begins with valid "
            f"row {orders.journal.first_row(number) + 1:,})"
        )
        if task.knows_work:
            raise Invalid("job_too_large", why)
        warn(why)
    elif part.work_ms > 1000 * buyer.block_s * pricing.choose_window(buyer, number):
        warn(f"{needs}, which is more than --window allows")
