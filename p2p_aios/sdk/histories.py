"""Walks through the history of an account, page by page."""

import sys
from collections.abc import AsyncGenerator, Iterator
from typing import NamedTuple

from p2p_aios.sdk.client import Client
from p2p_aios.types.contribution import RewardPaid
from p2p_aios.types.history import HistoryEntry
from p2p_aios.types.views import PAGE_MAX, BlockView
from p2p_aios.units import Address, Height, Millis


class PastReward(NamedTuple):
    event: RewardPaid
    height: Height
    timestamp_ms: Millis


async def walk_history(
    client: Client, address: Address, entries_max: int = sys.maxsize
) -> AsyncGenerator[HistoryEntry]:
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


async def read_rewards(client: Client, address: Address, count: int) -> list[PastReward]:
    """Its latest rewards, from the blocks in which it has received something."""
    found: list[PastReward] = []
    seen = None
    async for entry in walk_history(client, address):
        height = entry.place.height
        if entry.received and height != seen:
            seen = height
            block = await client.block(height, has_outcome=True)
            found += [
                PastReward(event, height, entry.timestamp_ms)
                for event in _rewards_in(block)
                if event.recipient == address
            ]
        if len(found) >= count:
            break
    return found[:count]


def _rewards_in(block: BlockView) -> Iterator[RewardPaid]:
    """Rewards are paid by a block itself, or when a contributor does new work."""
    if block.outcome is None:
        return
    for events in (block.outcome.events, *(each.events for each in block.outcome.receipts)):
        yield from (event for event in events if isinstance(event, RewardPaid))
