"""Leads from the name of a file to its providers, for those who know only this name.

Anybody can order storage for a file of others, also with wrong columns, and end it at any time. So
the name leads to several deals of which a provider has stored a column. If there are more, those
with the most stored columns count: only providers who help a liar store wrong ones. A deal gets its
place when its next proof is asked for.
"""

from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import COPIES_MAX, DEALS, FILES, Deal, StoredFile


def show_deal(state: State, deal: Deal) -> None:
    """Lead readers to a deal with a stored column, too, if there is a place."""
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
