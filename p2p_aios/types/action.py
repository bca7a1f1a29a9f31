"""Actions: what a transaction asks the ledger to do. Each chapter of the ledger defines its own
actions."""

from p2p_aios.codec.tagged import Tagged
from p2p_aios.units import Address


class Action(Tagged):
    """What a transaction asks for. The chapter that defines an action also has its rule."""

    __slots__ = ()

    def named_sites(self) -> tuple[Address, ...]:
        """The accounts whose data it asks for. On a private network, they need the role site."""
        return ()
