"""The interface between a simulated validator and its world: clock, random numbers and network.

`validator` and the villains use this interface, and `world` implements it.
"""

import random
from collections.abc import Callable
from typing import Protocol

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.params import Params
from p2p_aios.types.message import CommitteeMessage
from p2p_aios.units import Address
from testnet.lab.simulate.application import Ledger
from testnet.lab.simulate.conditions import Conditions
from testnet.lab.simulate.invariants import Invariants


class Surroundings(Protocol):
    """The world, as its validators see it. All times are virtual milliseconds."""

    conditions: Conditions
    params: Params
    keys: list[KeyPair]
    """Keys of all validators, by index."""
    invariants: Invariants
    dice: random.Random
    now_ms: int

    @property
    def is_healed(self) -> bool:
        """Whether the time of faults and lost messages is over."""

    def wall_ms(self) -> int:
        """The time of a correct clock."""

    def draw(self, bounds: tuple[int, int]) -> int:
        """A random number from the first to the second bound, including both."""

    def later(self, delay_ms: int, action: Callable[[], None]) -> None:
        """Call `action` after a delay."""

    def send(
        self, sender: Address, recipients: tuple[Address, ...], message: CommitteeMessage
    ) -> None:
        """Send a message to each recipient. The network may delay or lose it."""

    def tell_peers(self, of: Address, is_up: bool) -> None:
        """Report to the others that a validator has connected or disconnected."""

    def answering(self, asker: Address, peer: Address) -> Ledger | None:
        """The ledger from which `asker` can fetch missing blocks, or None.

        It is the longest one of all reachable honest validators. If several have the same length,
        that of `peer` is preferred.
        """
