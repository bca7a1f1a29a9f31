"""Says what a batch will cost before anything is sent, and refuses one that cannot be paid."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Final, NamedTuple

from compute.sdk.buying.confidential.terms import ConfidentialQuote
from compute.sdk.buying.journal import PartEntry, PartJournal
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.orders import BatchOrders
from compute.sdk.buying.prices import BatchTerms, count_spent, require_funds, require_within
from compute.sdk.buying.rows import RowSpool
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.client import Client
from p2p_aios.units import ZERO_HASH, Address, Amount, Hash

_NOTHING: Final = Amount(0)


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


class PartPrice(NamedTuple):
    """What one order of a part costs its buyer."""

    payment: int
    fee: int


async def quote_batch(
    client: Client,
    account: Address,
    orders: BatchOrders,
    journal: PartJournal,
    spool: RowSpool,
    terms: BatchTerms,
    *,
    rows: int,
    is_written: bool,
    warn: Callable[[str], None],
    price_only: bool = False,
) -> BatchQuote:
    """Price the parts that are left. rows: of the input, with those that are not sent.

    Raises as `find_workers`, `write_order` and `check_limits`; and unless `price_only`, Invalid:
    `max_cost_exceeded`, `funds_insufficient`.
    """
    parts = journal.parts
    left = [] if is_written else [n for n, part in enumerate(parts) if not part.is_fetched]
    unpaid = {number: parts[number] for number in left if orders.count_unpaid(number)}
    workers = []
    if unpaid:
        orders.check_time(max(unpaid, key=lambda number: parts[number].work_ms), warn)
        workers = await orders.find_workers(max(map(terms.payment, unpaid.values())), account)
    prices = price_parts(orders, unpaid, terms, workers)
    later = 0 if is_written else await orders.read_later_fees()
    payment = Amount(sum(orders.count_unpaid(n) * price.payment for n, price in prices.items()))
    fees = Amount(later + sum(orders.count_unpaid(n) * price.fee for n, price in prices.items()))
    cheapest = Amount(min((price.payment for price in prices.values()), default=0))
    present = len(find_takers(orders.present(workers), cheapest))
    if unpaid and not present:
        warn("all workers for this model are off or have just missed, so parts may wait")
    if unpaid and (loss := orders.tariff.describe_loss(cheapest)):
        warn(f"on the smallest part, {loss}; raise --price or --part-rows")
    spent = count_spent(journal.cost())
    if not price_only:
        certain = sum(orders.count_unordered(n) * sum(price) for n, price in prices.items())
        certain += later if certain else 0
        require_within(terms.max_cost, spent, certain, "the batch")
        await require_funds(client, account, payment + fees, "batch")
    forecast = await orders.check_limits(account, warn) if left else None
    is_private = (await client.read(list_members, NoParameters())).is_private
    return BatchQuote(
        rows=rows,
        bad_rows=rows - spool.count,
        parts=len(parts),
        done_parts=len(parts) - len(left),
        unpaid_parts=len(unpaid),
        workers=present,
        payment=payment,
        fees=fees,
        is_private=is_private,
        upload_bytes=forecast.upload_bytes if forecast else 0,
        quota_wait_s=forecast.quota_wait_s if forecast else 0,
        batch=Hash(journal.read("fact", "identity")),
        spent=spent,
        confidential=orders.describe_secrecy(),
        readers=orders.describe_readers(is_private=is_private),
    )


def price_parts(
    orders: BatchOrders,
    parts: dict[int, PartEntry],
    terms: BatchTerms,
    workers: Sequence[BatchOffer],
) -> dict[int, PartPrice]:
    """Price parts by their numbers, without writing the order of each. Raises as `write_order`.

    Among orders of one size, the fee rises with the work, in steps. Parts between two with the
    same fee have that fee too, and get the same pay for it, as far as bonds cover that.
    """

    @cache
    def price(number: int) -> PartPrice:
        order = orders.write_order(number, cid_of(b""), workers)
        return PartPrice(order.payment, orders.highest_fee(order))

    least = {number: terms.payment(part) for number, part in parts.items()}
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
