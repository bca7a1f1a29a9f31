"""Leads to deals: from their owner, and from the name of their file.

The deals of each owner are a list. So owners find their files again with nothing but their key.


Slots are numbered from 1. If a deal leaves the list, the last one takes its slot.
"""

from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import (
    COPIES_MAX,
    DEAL_COUNTS,
    DEALS,
    FILE_DEALS,
    FILES,
    OWNED_DEALS,
    Deal,
    DealCount,
    FileDeal,
    OwnedDeal,
    StoredFile,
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


def show_deal(state: State, deal: Deal) -> None:
    """Lead readers to a deal with a stored column, too, if there is a place.

    Anybody can order storage for a file of others, also with wrong columns, and end it at any time.
    So the name leads to several deals of which a provider has stored a column. If there are more,
    those with the most stored columns count: only providers who help a liar store wrong ones. A
    deal gets its place when its next proof is asked for.
    """
    found = state.get(FILES, deal.map)
    deals = () if found is None else found.deals
    if deal.is_closing or deal.id in deals:
        return
    if len(deals) >= COPIES_MAX:
        least = min(deals, key=lambda id: _count_stored(state.require(DEALS, id)))
        if _count_stored(state.require(DEALS, least)) >= _count_stored(deal):
            return
        deals = tuple(id for id in deals if id != least)
    state.put(FILES, deal.map, StoredFile((*deals, deal.id)))


def _count_stored(deal: Deal) -> int:
    return sum(column.holder is not None for column in deal.columns)


def hide_deal(state: State, deal: Deal) -> None:
    """Lead nobody to this deal any more."""
    found = state.get(FILES, deal.map)
    if found is not None and deal.id in found.deals:
        left = tuple(id for id in found.deals if id != deal.id)
        state.put(FILES, deal.map, StoredFile(left) if left else None)
