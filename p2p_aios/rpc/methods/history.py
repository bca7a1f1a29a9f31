"""`account.history`: what happened to an account, from the node's own index."""

from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.types.history import AccountHistory, HistoryPlace
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Address


@dataclass(frozen=True, slots=True)
class ReadHistory:
    address: Address
    before: HistoryPlace | None = None
    """Place of the last entry of the previous page. None: begin with the newest entry."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


@method("account.history", ReadHistory, AccountHistory)
async def read_history(service: Service, asked: ReadHistory) -> AccountHistory:
    """Final transactions and payments that concern an account, newest first."""
    return await service.backend.history(asked.address, asked.before, asked.limit)


METHODS: Final = (read_history,)
