"""What happens to a column: a provider is drawn for it, stores it, hands it over or loses it.

This is the only module that changes the holder of a column. So the records of the deal and of the
provider always agree.

The functions take a deal and return the changed one, and the caller stores it. They also store the
providers.

A provider is paid for a column from the epoch after it has stored it. So no epoch of a column is
paid twice, also if the column moves.

If a provider does not store a column in time, nobody can know whose fault it is: perhaps the owner
has never uploaded it. So the provider loses nothing, and the owner pays for the room.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.storage.directory import show_deal
from p2p_aios.ledger.storage.holdings import append_holding, remove_holding
from p2p_aios.ledger.storage.providers import keep_bond, keep_provider
from p2p_aios.ledger.storage.records import PROVIDERS, Deal, Holding, Provider, StoredColumn
from p2p_aios.types.storage import ColumnAssigned, ColumnLost, ColumnStored
from p2p_aios.units import Address, Amount, Height

LOSS_EPOCHS: Final = 144
"""Whoever loses a column pays its price for so many epochs, from the bond."""
FETCH_BLOCKS: Final = 240
"""How long a provider has to fetch a column, besides the time for its bytes."""
FETCH_LEAVES: Final = 2048
"""How many leaves it must be able to fetch in one block."""


def assign_column(env: Environment, deal: Deal, number: int, heir: Address) -> Deal:
    """Let a provider fetch the column."""
    state, leaves = env.state, deal.leaves
    provider = state.require(PROVIDERS, heir)
    fetching = replace(provider, used=provider.used + leaves, fetching=provider.fetching + 1)
    state.put(PROVIDERS, heir, fetching)
    deadline = Height(env.context.height + FETCH_BLOCKS + leaves // FETCH_LEAVES)
    env.events.append(ColumnAssigned(deal.id, number, heir, deadline))
    column = deal.columns[number]
    since = env.context.epoch if column.holder is None else column.since
    return _changed(deal, number, heir=heir, deadline=deadline, since=since)


def dismiss_heir(env: Environment, deal: Deal, number: int, *, missed: bool) -> Deal:
    """The provider that was drawn does not get the column. missed: because it did not store it."""
    column = deal.columns[number]
    heir = column.heir
    assert heir is not None
    provider = env.state.require(PROVIDERS, heir)
    freed = replace(
        provider,
        used=provider.used - deal.leaves,
        fetching=provider.fetching - 1,
        failures=provider.failures + missed,
    )
    keep_provider(env, freed)
    # If the column has a holder, its owner pays for these epochs already.
    kept = 0 if column.holder else max(0, min(env.context.epoch, deal.end) - column.since)
    return replace(_changed(deal, number, heir=None), wasted=deal.wasted + kept)


def store_column(env: Environment, deal: Deal, number: int) -> Deal:
    """The heir has stored the column, and now holds it instead of the former holder."""
    state, epoch = env.state, env.context.epoch
    heir = deal.columns[number].heir
    assert heir is not None
    if deal.columns[number].holder is not None:
        deal = release_column(env, deal, number)
    provider = state.require(PROVIDERS, heir)
    slot = append_holding(state, heir, provider.columns, Holding(deal.id, number))
    is_first = provider.fresh != epoch
    fresh_rate = 0 if is_first else provider.fresh_rate
    fresh_surcharge = 0 if is_first else provider.fresh_surcharge
    holding = replace(
        provider,
        columns=provider.columns + 1,
        fetching=provider.fetching - 1,
        failures=0,
        rate=Amount(provider.rate + deal.rate),
        rate_surcharge=Amount(provider.rate_surcharge + deal.rate_surcharge),
        fresh=epoch,
        fresh_rate=Amount(fresh_rate + deal.rate),
        fresh_surcharge=Amount(fresh_surcharge + deal.rate_surcharge),
    )
    state.put(PROVIDERS, heir, holding)
    env.events.append(ColumnStored(deal.id, number, heir))
    deal = _changed(deal, number, holder=heir, slot=slot, since=epoch, heir=None, lost_by=None)
    if deal.completed is None and all(column.holder for column in deal.columns):
        deal = replace(deal, completed=epoch)
    show_deal(state, deal)
    return deal


def release_column(env: Environment, deal: Deal, number: int) -> Deal:
    """The holder no longer has to keep the column."""
    state, column = env.state, deal.columns[number]
    assert column.holder is not None
    provider = state.require(PROVIDERS, column.holder)
    remove_holding(state, provider.address, provider.columns, column.slot)
    keep_provider(env, _without(provider, deal, column))
    paid = column.paid + max(0, provider.settled - column.since)
    return _changed(deal, number, holder=None, since=env.context.epoch, paid=paid)


def lose_column(env: Environment, deal: Deal, number: int) -> Deal:
    """The holder does not have the column any more, and pays for it from its bond."""
    holder = deal.columns[number].holder
    assert holder is not None
    provider = env.state.require(PROVIDERS, holder)
    lost = Amount(min(provider.bond, LOSS_EPOCHS * deal.rate))
    add(env.state, "reserve", lost)
    keep_bond(env.state, provider, Amount(provider.bond - lost))
    env.events.append(ColumnLost(deal.id, number, holder, lost))
    return _changed(release_column(env, deal, number), number, lost_by=holder)


def _without(provider: Provider, deal: Deal, column: StoredColumn) -> Provider:
    is_fresh = column.since == provider.fresh
    return replace(
        provider,
        used=provider.used - deal.leaves,
        columns=provider.columns - 1,
        handed=min(provider.handed, provider.columns - 1),
        rate=Amount(provider.rate - deal.rate),
        rate_surcharge=Amount(provider.rate_surcharge - deal.rate_surcharge),
        fresh_rate=Amount(provider.fresh_rate - (deal.rate if is_fresh else 0)),
        fresh_surcharge=Amount(provider.fresh_surcharge - (deal.rate_surcharge if is_fresh else 0)),
    )


def _changed(deal: Deal, number: int, **changes: object) -> Deal:
    columns = list(deal.columns)
    columns[number] = replace(columns[number], **changes)  # type: ignore[arg-type]
    return replace(deal, columns=tuple(columns))
