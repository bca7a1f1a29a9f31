"""What an attacker knows when it makes an update."""

from collections.abc import Callable
from dataclasses import dataclass

import numpy as np

from compute.exact.quantize import Int32s
from compute.models.local_data import LocalData


@dataclass(frozen=True, slots=True)
class PublishedRound:
    """What everybody can see of a settled round. Vectors are int32 with 24 fractional bits."""

    base: Int32s
    model: Int32s
    updates: tuple[Int32s, ...]
    """Accepted updates, in the order of the seats."""
    impacts: tuple[int, ...]
    """What each of them was worth. See `compute.valuation.measure`."""


@dataclass(frozen=True, slots=True)
class AttackerView:
    """The knowledge of one identity of an attacker, in one round."""

    base: Int32s
    """Model from which this round starts."""
    history: tuple[PublishedRound, ...]
    """The rounds before this one, oldest first."""
    data: LocalData
    """The identity's own rows."""
    test: LocalData
    """Test rows, for attacks that have got hold of them."""
    train: Callable[[LocalData], Int32s]
    """Makes an update from rows, as honest contributors do."""
    seat: int
    """Place of the identity among the accepted updates of each round."""
    is_last: bool
    """Whether it is the last identity of the attacker."""
    random: np.random.Generator


UpdateAttack = Callable[[AttackerView], Int32s]
"""Makes the update that an identity of the attacker submits."""
