"""Walks through the history of an account, page by page."""

import sys
from collections.abc import AsyncGenerator

from p2p_aios.sdk.client import Client
from p2p_aios.types.history import HistoryEntry
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Address


async def walk_history(
    client: Client, address: Address, entries_max: int = sys.maxsize
) -> AsyncGenerator[HistoryEntry, None]:
    """Its entries, newest first. Raises as `Client.history`."""
    before = None
    while entries_max > 0:
        limit = min(PAGE_MAX, entries_max)
        page = (await client.history(address, before, limit)).entries
        for entry in page:
            yield entry
        if len(page) < limit:
            return
        before, entries_max = page[-1].place, entries_max - limit
