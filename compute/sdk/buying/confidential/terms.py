"""What the buyer of a confidential job chooses, and what it is told before and after."""

import math
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final, Literal

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.audits import AUDITED_ONE_OF
from p2p_aios.types.batches import AUDITED_ONE_ROW_OF
from p2p_aios.units import Address, Hash

OR_PUBLIC: Final = "if everybody may read the rows, give --public"
"""The end of a refusal that a public job would not get."""
PROGRAM_BYTES: Final = 400 << 20
"""The memory of a buyer beside its model: for Python, the compiler of kernels, and some rows."""


@dataclass(frozen=True, slots=True)
class Confidentiality:
    """Who may read the rows, and how sure the buyer is. Raises Invalid(`arguments_malformed`)."""

    workers: tuple[Address, ...] = ()
    """Only these get parts. By default any worker does, and anybody can become one."""
    check: float | None = None
    """The share that the buyer calculates again, from 0 to 1: of all rows of a batch, rounded
    up, or of the parts of a training. By default, as much as validators repeat of public work."""
    twice: bool = False
    """Whether a second worker calculates every row. A training always has two."""
    may_dispute: bool = True
    """Whether validators may be shown a row whose result is wrong. Of a training, that is all."""

    def __post_init__(self) -> None:
        named = tuple(self.workers)
        if not (named or self.workers == ()):  # An empty list, or a used-up iterator.
            raise Invalid("arguments_malformed", "workers is empty; leave it out to allow anybody")
        if not all(isinstance(worker, bytes) for worker in named):
            raise Invalid("arguments_malformed", "workers are addresses, as from `parse_address`")
        object.__setattr__(self, "workers", tuple(dict.fromkeys(named)))
        if not all(isinstance(flag, bool) for flag in (self.twice, self.may_dispute)):
            raise Invalid("arguments_malformed", "twice and may_dispute are True or False")
        share = self.row_share
        if isinstance(share, bool) or not (isinstance(share, int | float) and 0 <= share <= 1):
            raise Invalid("arguments_malformed", "--check must be a share from 0 to 1")
        if self.twice and len(self.workers) == 1:
            raise Invalid("arguments_malformed", "--twice needs a second --worker")
        if not (self.may_dispute or self.workers):
            why = "--no-dispute needs --worker, because strangers could then cheat for free"
            raise Invalid("arguments_malformed", why)

    @property
    def copies(self) -> int:
        """How many workers calculate each row."""
        return 2 if self.twice else 1

    @property
    def row_share(self) -> float:
        """The share of a batch's rows that the buyer repeats."""
        return 1 / AUDITED_ONE_ROW_OF if self.check is None else self.check

    @property
    def part_share(self) -> float:
        """The chance that the buyer repeats a part on which the workers of a training agree."""
        return 1 / AUDITED_ONE_OF if self.check is None else self.check

    def for_training(self) -> "Confidentiality":
        """Add the second worker. Raises Invalid(`arguments_malformed`)."""
        if len(self.workers) == 1:
            why = "a training has two workers, so name a second --worker"
            raise Invalid("arguments_malformed", why)
        return replace(self, twice=True)

    def count_sample(self, rows: int) -> int:
        """Count the rows that the buyer draws from a batch of this size."""
        return max(self.row_share > 0, math.ceil(round(self.row_share * rows, 6)))


Secrecy = Confidentiality | Literal[False] | None
"""The choices of a confidential job, or False for a public one. With None, a job that has begun in
public goes on so, and every other one is confidential."""


@dataclass(frozen=True, slots=True)
class CheckEffort:
    """An estimate of what the buyer's own machine needs to check the parts that are left."""

    work_s: float
    """The time of one core, if no worker cheats."""
    memory_bytes: int
    """With the program itself."""


@dataclass(frozen=True, slots=True)
class ConfidentialQuote:
    """What a quote adds for a confidential batch."""

    group_rows: int
    """So many rows are shown to the validators in a dispute."""
    checked_rows: int
    """The size of the buyer's secret sample, over all parts."""
    copies: int
    """How many workers calculate each row. The price includes them all."""
    may_dispute: bool
    workers: tuple[Address, ...]
    """The named ones."""


class DisputeOutcome(StrEnum):
    """How a complaint about a delivered part has ended."""

    STRUCK = "struck"
    """The result is wrong. The worker has lost its bond, and the payment has come back."""
    REFUNDED = "refunded"
    """The payment has come back, but too few validators agreed to take the bond."""
    PAID = "paid"
    """No verdict went against the worker, so it was paid. Its results were discarded."""
    WITHHELD = "withheld"
    """The validators did not get the output either, and the payment has come back."""
    SERVED = "served"
    """The output was demanded, and the validators did not find it withheld."""


@dataclass(frozen=True, slots=True)
class PartDispute:
    """An accusation or a demand that has reached the chain."""

    part: int
    """From 1."""
    job: Hash
    worker: Address
    shown_rows: int
    """How many rows the validators could read. 0 for a demand."""
    outcome: DisputeOutcome
