"""What a part pays, which fees it causes, and how long it may take."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from compute.sdk.buying.confidential.terms import Confidentiality, Secrecy
from compute.sdk.buying.core.records import BatchCost, PartEntry
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.windows import CHECK_S_MAX, longest_window, panel_blocks
from p2p_aios.ledger.signing import UNWRITTEN_BYTES
from p2p_aios.params import Params
from p2p_aios.types.action import Action
from p2p_aios.types.activation import Edition
from p2p_aios.types.batches import PART_ROWS_MAX
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import DisputePart, PayParts
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import AIOS, ZERO_HASH, Amount, format_amount

PRICE_PER_S: Final = AIOS // 100
PAYMENT_MIN: Final = AIOS // 100
PAY_PER_FEE: Final = 10
"""By default a part pays for its work, and so many times the fees of its order and its receipt."""
PAUSE_BLOCKS_MAX: Final = 120
"""Pauses double up to this, if their end is unknown. So often a node frees its store."""
_ENVELOPE_BYTES: Final = 200
"""More than a transaction has beside its action."""
_START_S: Final = 60
"""A worker may have to start a process and to compile its kernels."""
_SLACK: Final = 9
"""A worker may have three parts for each core, and be three times as slow as we estimate."""
_DOWNLOADED_BYTES_PER_S: Final = 4_000_000
OnOrder = Callable[[Amount, Amount], None]
"""Gets the payment and the highest fee of a transaction, before that is stored or sent. It refuses
by raising Invalid."""


@dataclass(frozen=True, slots=True)
class BatchTerms:
    """How a batch is ordered. What is None follows from the estimated work."""

    price: Amount | None = None
    """For 1,000 rows."""
    part_rows: int | None = None
    window_blocks: int | None = None
    max_cost: Amount | None = None
    """The most that all its runs may spend together, with all fees. None sets no bound."""
    confidential: Secrecy = None
    """False makes the batch public. Otherwise each part is encrypted for its worker, unless the
    batch has begun in public. `BatchQuote.readers` says who reads what."""

    def __post_init__(self) -> None:
        if not (
            self.confidential is False or isinstance(self.confidential, Confidentiality | None)
        ):
            why = "confidential takes a `Confidentiality`, or False for a public job"
            raise Invalid("arguments_malformed", why)

    def check(self, params: Params, window_max: int | None = None) -> None:
        """Refuse terms that the chain forbids. Raises Invalid(`arguments_malformed`)."""
        longest = window_max or params.window_blocks_max
        for name, value, least, most in (
            ("--part-rows", self.part_rows, 1, PART_ROWS_MAX),
            ("--window", self.window_blocks, params.reveal_blocks_min, longest),
        ):
            if value is not None and not least <= value <= most:
                raise Invalid("arguments_malformed", f"{name} must be from {least} to {most}")
        if self.max_cost is not None and self.max_cost < 0:
            raise Invalid("arguments_malformed", "--max-cost must not be negative")

    def payment(self, part: PartEntry) -> Amount:
        """Price a part. Without a `price`, `JobTariff.usual_payment` adds to this."""
        if self.price is None:
            return Amount(max(PAYMENT_MIN, PRICE_PER_S * part.work_ms // 1000))
        return Amount(-(-self.price * part.rows // 1000))


@dataclass(frozen=True)
class JobTariff:
    """The fees of jobs under the rules that a chain follows."""

    params: Params
    editions: tuple[Edition, ...]

    @cached_property
    def version(self) -> int:
        """The version of the chapter `compute`."""
        return next(edition.version for edition in self.editions if edition.chapter == "compute")

    @cached_property
    def receipt_fee(self) -> Amount:
        """What a worker pays to deliver."""
        return Amount(RULEBOOK.fee_min(self.params, UNWRITTEN_BYTES))

    @cached_property
    def paying_fee(self) -> Amount:
        """What a buyer pays to settle one confidential order. Several together cost less."""
        return self.fee(PayParts((ZERO_HASH,)))

    @cached_property
    def demanding_fee(self) -> Amount:
        """What a buyer pays to demand the output of a confidential order."""
        return self.fee(DisputePart(ZERO_HASH, None))

    def fee(self, action: Action) -> Amount:
        """Estimate the fee of an action, as a close upper bound."""
        size = len(schema.encode(action)) + _ENVELOPE_BYTES
        return Amount(RULEBOOK.fee_min(self.params, size, action, self.editions))

    def usual_payment(self, order: SubmitJob, cover: Amount | None = None) -> Amount:
        """Add the pay for fees to an order that pays only for its work, up to a bond's `cover`."""
        wanted = order.payment + PAY_PER_FEE * (self.fee(order) + self.receipt_fee)
        return Amount(wanted if cover is None else max(order.payment, min(wanted, cover)))

    def usual_window(self, base: PretrainedBase | None, work_ms: int, fetching_s: int = 0) -> int:
        """Choose the window of a part that gets no more than the chain's usual limit."""
        needed = self.needed_blocks(2 * base.parameters if base else 0, work_ms, fetching_s)
        return min(needed, self.params.window_blocks_max)

    def needed_blocks(self, base_bytes: int, work_ms: int, fetching_s: int = 0) -> int:
        """Count the blocks that a slow worker needs for a part, with the download of its base."""
        download_s = base_bytes / _DOWNLOADED_BYTES_PER_S
        window_ms = 1000 * (_START_S + download_s + fetching_s) + _SLACK * work_ms
        blocks = math.ceil(window_ms / self.params.block_interval_ms)
        return max(self.params.reveal_blocks_min, blocks)

    def longest_window(self, base: PretrainedBase | None) -> int:
        """Count the blocks that the part of a batch may give its worker."""
        return longest_window(self.params, self.version, base)

    def most_work_ms(self, base: PretrainedBase | None) -> int:
        """Bound the work of a part that can be done and judged in time.

        A worker loads the model, and may have two parts before this one. A validator leaves a
        third of its time for the report, and may be twice as slow as we estimate.
        """
        block_ms = self.params.block_interval_ms
        judging_ms = min(1000 * CHECK_S_MAX, panel_blocks(self.params) * block_ms * 2 // 3)
        return min(self.longest_window(base) * block_ms // 4, judging_ms // 2)

    def describe_loss(self, payment: Amount) -> str:
        """Say that a payment does not exceed its worker's fee. Empty if the worker gains."""
        if payment > self.receipt_fee:
            return ""
        return (
            f"a worker gains nothing: it gets {format_amount(payment)} AIOS, and pays a fee of "
            f"{format_amount(self.receipt_fee)} to deliver"
        )


def approve_all(_payment: Amount, _fee: Amount) -> None:
    """Agree to every transaction: the default `OnOrder`."""


def count_spent(cost: BatchCost) -> Amount:
    """Add up what counts against `max_cost`. Escrow does, until it has come back."""
    return Amount(cost.paid + cost.fees + cost.locked)


def require_within(max_cost: Amount | None, spent: Amount, more: int, what: str) -> None:
    """Refuse to spend more than the bound of a job. Raises Invalid(`max_cost_exceeded`)."""
    if max_cost is None or not more or spent + more <= max_cost:
        return
    needs = f"{what} needs {format_amount(Amount(more))} AIOS with its fees"
    remedy = "nothing was paid"
    if spent:
        total = format_amount(Amount(spent + more))
        needs += f", which makes {total} with the {format_amount(spent)} spent so far"
        remedy = "paid work is kept"
    raise Invalid(
        "max_cost_exceeded",
        f"{needs}, but --max-cost is {format_amount(max_cost)}; raise it to go on ({remedy})",
    )


def pinned_s(params: Params) -> float:
    """Estimate for how long a node needs a blob after its last use."""
    return (params.challenge_blocks + PAUSE_BLOCKS_MAX) * params.block_interval_ms / 1000
