"""How a call ends early: when its gas is used up, or by another trap."""

from dataclasses import dataclass

from p2p_aios.errors import Unavailable
from p2p_aios.vm.metering import STACK_ROOM


class Trapped(Exception):
    """A contract has failed. This is a result, and not an error of the node or of its state."""

    def __init__(self, cause: str, message: str = "") -> None:
        super().__init__(cause, message)
        self.cause = cause
        """One of `types.contracts.CAUSES`."""
        self.message = message
        """The contract's own words."""


class EngineFailed(Unavailable):
    """Wasmtime could not do what the rules allow. Another version or machine perhaps could, so this
    must never become a result: a node leaves the transaction out of its own block, and executes the
    block of another node again later."""


@dataclass(slots=True)
class Meter:
    """What a transaction has left. All contracts that it calls share it."""

    gas: int
    room: int = STACK_ROOM

    def charge(self, gas: int) -> None:
        """Raises Trapped(`out_of_gas`)."""
        self.gas -= gas
        if self.gas < 0:
            raise Trapped("out_of_gas")
