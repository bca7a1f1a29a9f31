"""Kinds of contribution, and the events about their rewards (paper §2.2, §2.3.2)."""

from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.params import KINDS_COUNT
from p2p_aios.types.event import Event, Payment
from p2p_aios.units import Address, Amount, Epoch, Sum


class Kind(IntEnum):
    """What somebody can contribute. Each kind has its own part of the rewards."""

    BLOCKS = 1
    """Proposed blocks."""
    DECISIONS = 2
    """Correct results of panels, which validators calculate."""
    COMPUTE = 3
    """Jobs, done by a worker that the chain has drawn."""
    UPDATES = 4
    """Updates of models, by their measured impact."""
    DATA = 5
    """Datasets on which models were trained, by the measured value of the updates."""
    STORAGE = 6
    """Files that were stored for others, and proven."""
    STANDING = 7
    """Jobs that the chain itself gives to each worker, once in an epoch."""


@dataclass(frozen=True, slots=True)
class KindPool:
    """What an epoch pays for one kind of contribution."""

    amount: Amount
    pash: Sum
    """Sum of P_i, eq. (4), over all contributors."""


Pools = Annotated[tuple[KindPool, ...], Size.exactly(KINDS_COUNT)]
"""In the order of `Kind`."""


@dataclass(frozen=True, slots=True)
class EpochClosed(Event, tag=2):
    """An epoch has ended. Its contributors are paid in the next blocks."""

    epoch: Epoch
    pool: Amount
    """Block rewards and fees of the epoch."""
    kinds: Pools
    treasury: Amount
    """Paid to the treasury."""


@dataclass(frozen=True, slots=True)
class RewardPaid(Event, tag=3):
    """The rewards of one contributor for an epoch."""

    epoch: Epoch
    contributor: Address
    recipient: Address
    """The contributor, or the owner of a validator."""
    amount: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.recipient, self.amount),)


@dataclass(frozen=True, slots=True)
class EpochPaid(Event, tag=13):
    """Everybody has the rewards of an epoch."""

    epoch: Epoch
    returned: Amount
    """What nobody has earned. It has gone back to the reserve."""
