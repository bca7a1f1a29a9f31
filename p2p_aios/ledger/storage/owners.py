"""The deals of each owner, as a list. So owners find their files again with nothing but their key.

Slots are numbered from 1. If a deal leaves the list, the last one takes its slot.
"""

from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import (
    DEAL_COUNTS,
    DEALS,
    FILE_DEALS,
    OWNED_DEALS,
    Deal,
    DealCount,
    FileDeal,
    OwnedDeal,
    file_key,
    place_key,
)
from p2p_aios.types.storage import DealId
from p2p_aios.units import Address, Cid


def count_deals(state: State, owner: Address) -> int:
    found = state.get(DEAL_COUNTS, owner)
    return 0 if found is None else found.deals


def list_deal(state: State, deal: Deal) -> Deal:
    """Add the deal to the list of its owner. Returns the changed deal, which the caller stores."""
    slot = count_deals(state, deal.owner) + 1
    state.put(OWNED_DEALS, place_key(deal.owner, slot), OwnedDeal(deal.id))
    state.put(DEAL_COUNTS, deal.owner, DealCount(slot))
    state.put(FILE_DEALS, file_key(deal.owner, deal.map), FileDeal(deal.id))
    return replace(deal, slot=slot)


def unlist_deal(state: State, deal: Deal) -> None:
    """Remove the deal from the list of its owner."""
    count = count_deals(state, deal.owner)
    if deal.slot != count:
        last = state.require(OWNED_DEALS, place_key(deal.owner, count))
        state.put(OWNED_DEALS, place_key(deal.owner, deal.slot), last)
        state.put(DEALS, last.deal, replace(state.require(DEALS, last.deal), slot=deal.slot))
    state.put(OWNED_DEALS, place_key(deal.owner, count), None)
    state.put(DEAL_COUNTS, deal.owner, DealCount(count - 1) if count > 1 else None)
    state.put(FILE_DEALS, file_key(deal.owner, deal.map), None)


def find_deal_of(state: State, owner: Address, file: Cid) -> DealId | None:
    """The deal of an owner for a file."""
    found = state.get(FILE_DEALS, file_key(owner, file))
    return None if found is None else found.deal


def deals_of(state: State, owner: Address, after: int, limit: int) -> list[DealId]:
    """The deals in the slots `after` + 1 to `after` + `limit`."""
    last = min(count_deals(state, owner), after + limit)
    slots = range(after + 1, last + 1)
    return [state.require(OWNED_DEALS, place_key(owner, slot)).deal for slot in slots]


def open_deal(state: State, id: DealId) -> Deal:
    """A deal that its owner has not ended. Raises Invalid(`unknown_deal`)."""
    deal = state.get(DEALS, id)
    if deal is None or deal.is_closing:
        raise Invalid("unknown_deal", "there is no such deal, or it has ended")
    return deal
