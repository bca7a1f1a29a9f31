"""Queues of deals in the state. Each step reads and writes only a few records.

Deals that need a provider wait for their turn. Anybody can have thousands of accounts and order
thousands of files. So each deal locks a pledge until it has ended: to delay others by one block, an
attacker must lock one AIOS.

Files that were complete and have lost a part wait in another queue. Each of the two gets half of a
block, and what the other one leaves. So a crowd of new files cannot delay repairs.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import (
    DEALS,
    QUEUES,
    REPAIRING,
    SEARCHING,
    WAITING,
    Deal,
    DealQueue,
    Waiting,
)
from p2p_aios.types.storage import DealId
from p2p_aios.units import AIOS, Amount

SEARCHED_COLUMNS: Final = 256
"""A block looks at deals with so many columns."""
LOOKED_COLUMNS: Final = 8
"""A deal counts as at least so many."""


def size_of(columns: int) -> int:
    """How much of a block it takes to look for providers of so many columns."""
    return max(LOOKED_COLUMNS, columns)


def pledge_of(columns: int) -> Amount:
    """What a deal with so many columns locks until it has ended: one AIOS fills one block."""
    return Amount(size_of(columns) * AIOS // SEARCHED_COLUMNS)


def queue_length(state: State, name: bytes) -> int:
    queue = state.get(QUEUES, name)
    return 0 if queue is None else queue.end - queue.first


def enqueue(state: State, name: bytes, id: DealId, columns: int = 0) -> None:
    """Add a deal at the end."""
    queue = state.get(QUEUES, name) or DealQueue(0, 0)
    state.put(WAITING, _place(name, queue.end), Waiting(id))
    state.put(QUEUES, name, DealQueue(queue.first, queue.end + 1, queue.columns + columns))


def dequeue(state: State, name: bytes) -> DealId:
    """Remove the first entry. The queue must have one."""
    queue = state.require(QUEUES, name)
    place = _place(name, queue.first)
    id = state.require(WAITING, place).id
    state.put(WAITING, place, None)
    is_empty = queue.first + 1 == queue.end
    state.put(QUEUES, name, None if is_empty else replace(queue, first=queue.first + 1))
    return id


def give_up_places(state: State, name: bytes, columns: int) -> None:
    """A deal with so many columns will not end in this queue. It is only passed over there, and
    counts as one column."""
    queue = state.get(QUEUES, name)
    if queue is not None:
        state.put(QUEUES, name, replace(queue, columns=queue.columns - columns + 1))


def search(state: State, deal: Deal) -> Deal:
    """Let the next blocks look for providers. Returns the changed deal, which the caller stores."""
    if deal.is_waiting:
        return deal
    await_turn(state, deal)
    return replace(deal, is_waiting=True, sought=None)


def await_turn(state: State, deal: Deal) -> None:
    """Put the deal at the end of its queue."""
    enqueue(state, SEARCHING if deal.completed is None else REPAIRING, deal.id)


def take_searching(state: State) -> list[DealId]:
    """Remove the deals that a block looks at: first repairs, then new files.

    A deal that has ended may still have a place. It counts as one column.
    """
    repairs, left = _take(state, REPAIRING, SEARCHED_COLUMNS // 2)
    fresh, left = _take(state, SEARCHING, SEARCHED_COLUMNS // 2 + left)
    return [*repairs, *fresh, *_take(state, REPAIRING, left)[0]]


def list_searching_deals(state: State) -> Iterator[DealId]:
    """The deals that need a provider: first repairs, then new files, both in the order in which the
    blocks look at them."""
    for name in (REPAIRING, SEARCHING):
        queue = state.get(QUEUES, name) or DealQueue(0, 0)
        for number in range(queue.first, queue.end):
            yield state.require(WAITING, _place(name, number)).id


def _take(state: State, name: bytes, columns: int) -> tuple[list[DealId], int]:
    """Deals with about so many columns, and how many columns are left."""
    taken: list[DealId] = []
    while columns > 0 and queue_length(state, name):
        id = dequeue(state, name)
        deal = state.get(DEALS, id)
        columns -= 1 if deal is None else size_of(len(deal.columns))
        taken += [] if deal is None else [id]
    return taken, max(0, columns)


def _place(name: bytes, number: int) -> bytes:
    return name + number.to_bytes(8, "big")
