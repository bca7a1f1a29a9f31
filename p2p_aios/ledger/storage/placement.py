"""Finds providers for columns: for new files, after a loss, and when a provider leaves.

Deals with such columns wait for their turn (`ledger.storage.queues`). Each block
looks at some deals. A deal waits again until all its columns are stored. Orders that no provider
can or wants to take must not wait forever. So after an epoch without a provider, a deal ends if
nobody has any of its columns. Otherwise it leaves the queue until one of its columns is drawn for a
proof.
"""

from collections.abc import Sequence, Set
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.draw import draw_distinct, draw_seed, draw_weighted
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.columns import (
    assign_column,
    dismiss_heir,
    lose_column,
    release_column,
    store_column,
)
from p2p_aios.ledger.storage.deals import end_deal
from p2p_aios.ledger.storage.providers import bond_for
from p2p_aios.ledger.storage.queues import await_turn, enqueue, search, take_searching
from p2p_aios.ledger.storage.records import (
    CLOSING,
    DEALS,
    HOLDINGS,
    PROVIDER_INDEX,
    PROVIDERS,
    Deal,
    Provider,
    StoredColumn,
    place_key,
)
from p2p_aios.types.storage import ConfirmColumn
from p2p_aios.units import Address, Hash

SAMPLE: Final = 64
"""So many random providers are compared for the deals of a block. In a small network, these are
all."""
HANDED_PER_BLOCK: Final = 8
"""So many columns of one leaving provider are offered to others in each block."""
MISSES_MAX: Final = 3
"""A provider that has proven nothing so many times in a row has lost its columns."""
FAILURES_MAX: Final = 3
"""Each failure halves the chance of a provider to be drawn, up to so many. Not more, because
somebody can order files that only their own provider can fetch. Then all others fail."""


def find_providers(env: Environment) -> None:
    """Look at the first deals in the queues."""
    state = env.state
    deals = take_searching(state)
    if not deals:
        return
    active = [place.address for place in state.require(PROVIDER_INDEX).active]
    seed = draw_seed("storage-sample", state.require(CHAIN).mix, b"")
    sample = draw_distinct(seed, active, SAMPLE)
    for id in deals:
        _search(env, state.require(DEALS, id), sample)


def _search(env: Environment, deal: Deal, sample: Sequence[Address]) -> None:
    state = env.state
    if deal.is_closing:
        enqueue(state, CLOSING, deal.id)
        return
    deal = _dismiss_late(env, deal)
    if _is_in_vain(env, deal) and not any(column.holder for column in deal.columns):
        end_deal(env, deal)
        return
    deal = _draw_heirs(env, deal, sample)
    is_sought = is_open(state, deal) and not _is_in_vain(env, deal)
    if is_sought:
        await_turn(state, deal)
    state.put(DEALS, deal.id, replace(deal, is_waiting=is_sought))


def check_confirmation(state: State, sender: Address, action: ConfirmColumn) -> Deal:
    """Raises Unavailable(`unknown_deal`), Invalid(`not_drawn`)."""
    deal = state.get(DEALS, action.deal)
    if deal is None:
        raise Unavailable("unknown_deal", "the deal has ended, or does not exist yet", Trait.EARLY)
    if action.column >= len(deal.columns) or deal.columns[action.column].heir != sender:
        raise Invalid("not_drawn", "the sender was not drawn for this column, or is too late")
    return deal


def confirm_column(env: Environment, sender: Address, action: ConfirmColumn) -> None:
    """Raises as `check_confirmation`."""
    deal = check_confirmation(env.state, sender, action)
    env.state.put(DEALS, deal.id, store_column(env, deal, action.column))


def hand_over(env: Environment) -> None:
    """Let others take over columns of the first leaving provider. The next block goes on with the
    next provider.

    If it has lost its columns, they are taken from it. Otherwise it keeps each of them until its
    successor has it, or until its notice is over.
    """
    state = env.state
    handing = state.require(PROVIDER_INDEX).handing
    if not handing:
        return
    address = handing[0]
    for _ in range(HANDED_PER_BLOCK):
        provider = state.get(PROVIDERS, address)
        if provider is None or not provider.handed:
            break
        slot = provider.handed
        holding = state.require(HOLDINGS, place_key(address, slot))
        state.put(PROVIDERS, address, replace(provider, handed=slot - 1))
        deal = state.require(DEALS, holding.deal)
        if is_lost(provider):
            deal = lose_column(env, deal, holding.column)
        elif provider.notice < env.context.epoch:
            deal = release_column(env, deal, holding.column)
        state.put(DEALS, deal.id, search(state, deal))
    provider = state.get(PROVIDERS, address)
    again = () if provider is None or not provider.handed else (address,)
    index = state.require(PROVIDER_INDEX)
    others = tuple(each for each in index.handing if each != address)
    state.put(PROVIDER_INDEX, b"", replace(index, handing=(*others, *again)))


def is_lost(provider: Provider) -> bool:
    return provider.misses >= MISSES_MAX


def is_open(state: State, deal: Deal) -> bool:
    """Whether a column has no provider that stays."""
    return any(column.heir is not None or _needs_heir(state, column) for column in deal.columns)


def _needs_heir(state: State, column: StoredColumn) -> bool:
    if column.heir is not None:
        return False
    return column.holder is None or state.require(PROVIDERS, column.holder).is_leaving


def _dismiss_late(env: Environment, deal: Deal) -> Deal:
    for number, column in enumerate(deal.columns):
        if column.heir is None:
            continue
        is_late = column.deadline < env.context.height
        if is_late or env.state.require(PROVIDERS, column.heir).is_leaving:
            deal = dismiss_heir(env, deal, number, missed=is_late)
    return deal


def _is_in_vain(env: Environment, deal: Deal) -> bool:
    """Whether providers had a whole epoch to take a column, and none is fetching one."""
    is_fetched = any(column.heir for column in deal.columns)
    return not is_fetched and deal.sought is not None and env.context.epoch > deal.sought + 1


def _draw_heirs(env: Environment, deal: Deal, sample: Sequence[Address]) -> Deal:
    """Draw a provider for each column that needs one, in proportion to their free room.

    Providers that have just lost a column come last. They may be dead, or refuse reads.
    """
    state = env.state
    if deal.sought is None:
        deal = replace(deal, sought=env.context.epoch)
    numbers = [i for i, column in enumerate(deal.columns) if _needs_heir(state, column)]
    if not numbers:
        return deal
    seed = draw_seed("storage-provider", state.require(CHAIN).mix, deal.id)
    providers = [state.require(PROVIDERS, address) for address in sample]
    named = {each for column in deal.columns for each in (column.holder, column.heir) if each}
    owners = {state.require(PROVIDERS, address).offer.owner for address in named}
    eligible = [each for each in providers if _fits(env, each, deal, named)]
    losers = {column.lost_by for column in deal.columns}
    others = [each for each in eligible if each.address not in losers]
    heirs = _choose(seed, others, owners, len(numbers))
    heirs += [each for each in eligible if each.address in losers]
    for number, heir in zip(numbers, heirs, strict=False):
        deal = assign_column(env, deal, number, heir.address)
    return deal


def _choose(
    seed: Hash, eligible: Sequence[Provider], owners: Set[Address], count: int
) -> list[Provider]:
    """Random providers. The first ones all have different owners, who are not in `owners`."""
    chances = list(map(_chance, eligible))
    drawn: Sequence[Provider] = ()
    others: list[Provider] = []
    # Mostly a few draws are enough. They are the first ones of all.
    for most in (2 * count, len(eligible)):
        drawn = draw_weighted(seed, eligible, chances, most)
        first: dict[Address, Provider] = {}
        for each in drawn:
            first.setdefault(each.offer.owner, each)
        others = [each for owner, each in first.items() if owner not in owners]
        if len(others) >= count:
            break
    return [*others, *(each for each in drawn if each not in others)][:count]


def _fits(env: Environment, provider: Provider, deal: Deal, named: Set[Address]) -> bool:
    used = provider.used + deal.leaves
    is_able = provider.address not in named and not is_lost(provider)
    # Who has lost half of the bond has little more to lose.
    is_covered = 2 * provider.bond >= bond_for(env.context.params, used)
    has_room = used <= provider.offer.room
    return is_able and is_covered and has_room and provider.offer.price <= deal.price


def _chance(provider: Provider) -> int:
    """In proportion to the free room, and less after each failure."""
    room = provider.offer.room - provider.used
    return max(1, room >> min(provider.failures, FAILURES_MAX))
