"""Events: records of what a block did. Each kind has its own type, so clients can select them."""

from collections.abc import Iterable
from typing import Annotated

from p2p_aios.codec.limits import Size
from p2p_aios.codec.tagged import Tagged
from p2p_aios.units import Address

Code = Annotated[str, Size(1, 64)]
Payment = tuple[Address, int]
"""An account, and the units that it got. Negative if it gave them."""


class Event(Tagged):
    """Something that a chapter of the ledger did."""

    __slots__ = ()

    def payments(self) -> Iterable[Payment]:
        """All coins that this event moved into or out of accounts.

        Each rule that changes a balance must say so here. Then events and fees explain every
        balance, and the history of an account is complete (`rpc.accounts`).
        """
        return ()


EVENTS_MAX = 65_536
Events = Annotated[tuple[Event, ...], Size(0, EVENTS_MAX)]
