"""The columns of a provider, as a list with sums, so that a random one is found quickly.

The weight of a column is what its owner pays for it to the reserve. So a provider cannot attract
the challenges to worthless files of its own, to hide that it has lost those of others. The size
would be a bad weight, because data that a program can calculate again needs no disk. So would the
price, because an owner who is also the provider gets it back.

The sums form a Fenwick tree: the node at slot i contains the weight of the last `i & -i` columns up
to i. Adding, removing and finding a column needs a number of steps that grows with the logarithm of
their number. Slots are numbered from 1. If a column is removed, the last one takes its slot.
"""

from collections.abc import Iterator
from dataclasses import replace

from p2p_aios.errors import invariant
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import (
    DEALS,
    HOLDINGS,
    WEIGHT_SUMS,
    Holding,
    WeightSum,
    place_key,
)
from p2p_aios.units import Address


def append_holding(state: State, provider: Address, count: int, holding: Holding) -> int:
    """Add a column to the `count` columns of a provider. Returns its slot."""
    slot = count + 1
    state.put(HOLDINGS, place_key(provider, slot), holding)
    # The new node covers columns that are already there.
    below, covered = slot - 1, slot - (slot & -slot)
    weight = _weight(state, holding)
    while below > covered:
        weight += _sum(state, provider, below)
        below -= below & -below
    state.put(WEIGHT_SUMS, place_key(provider, slot), WeightSum(weight))
    return slot


def remove_holding(state: State, provider: Address, count: int, slot: int) -> None:
    """Remove the column at `slot` from the `count` columns of a provider."""
    gone = state.require(HOLDINGS, place_key(provider, slot))
    last = state.require(HOLDINGS, place_key(provider, count))
    if slot != count:
        _add(state, provider, count, slot, _weight(state, last) - _weight(state, gone))
        state.put(HOLDINGS, place_key(provider, slot), last)
        _renumber(state, last, slot)
    # No other node covers the last slot, because nodes only look back.
    state.put(HOLDINGS, place_key(provider, count), None)
    state.put(WEIGHT_SUMS, place_key(provider, count), None)


def total_weight(state: State, provider: Address, count: int) -> int:
    """Weight of all `count` columns of a provider."""
    weight = 0
    while count:
        weight += _sum(state, provider, count)
        count -= count & -count
    return weight


def find_holding(state: State, provider: Address, count: int, point: int) -> Holding:
    """The column at this point, if all columns of a provider lie side by side, each as wide as its
    weight."""
    slot, step = 0, 1 << count.bit_length()
    while step := step >> 1:
        if slot + step <= count:
            weight = _sum(state, provider, slot + step)
            if weight <= point:
                slot, point = slot + step, point - weight
    invariant(slot < count, "the point is below the weight of all columns")
    return state.require(HOLDINGS, place_key(provider, slot + 1))


def list_holdings(state: State, provider: Address, count: int) -> Iterator[Holding]:
    """All `count` columns of a provider."""
    for slot in range(1, count + 1):
        yield state.require(HOLDINGS, place_key(provider, slot))


def _add(state: State, provider: Address, count: int, slot: int, weight: int) -> None:
    while slot <= count:
        changed = WeightSum(_sum(state, provider, slot) + weight)
        state.put(WEIGHT_SUMS, place_key(provider, slot), changed)
        slot += slot & -slot


def _sum(state: State, provider: Address, slot: int) -> int:
    return state.require(WEIGHT_SUMS, place_key(provider, slot)).weight


def _weight(state: State, holding: Holding) -> int:
    return state.require(DEALS, holding.deal).rate_surcharge


def _renumber(state: State, holding: Holding, slot: int) -> None:
    deal = state.require(DEALS, holding.deal)
    columns = list(deal.columns)
    columns[holding.column] = replace(columns[holding.column], slot=slot)
    state.put(DEALS, deal.id, replace(deal, columns=tuple(columns)))
