"""Storage providers: their offers, their places, and how they leave.

A provider locks a bond that grows with the room that it offers. So nobody can attract many columns
by offering room that does not exist. The number of places is limited. If all are taken, a higher
bond replaces the lowest one.

A provider that leaves keeps its columns, and is paid for them, until others have stored them. After
a day it may go in any case. Otherwise an owner with a low price could hold its bond for years.
"""

from bisect import insort
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid, Trait, Unavailable, invariant
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.marks import keep_marks, take_marks
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import (
    FAILED_BEFORE,
    LEAVING_MAX,
    PROVIDER_INDEX,
    PROVIDERS,
    PROVIDERS_MAX,
    Provider,
    ProviderIndex,
    ProviderPlace,
)
from p2p_aios.params import Params
from p2p_aios.types.storage import (
    PRICED_LEAVES,
    OfferStorage,
    ProviderLeft,
    StorageOffered,
    StorageWithdrawn,
    WithdrawStorage,
)
from p2p_aios.units import AIOS, Address, Amount, Epoch, format_amount

BOND_PER_GIB: Final = Amount(AIOS // 10)
NOTICE_EPOCHS: Final = 144
"""For so many epochs, a leaving provider must keep columns that nobody takes over."""


def bond_for(params: Params, room: int) -> Amount:
    """The bond for so many leaves."""
    return Amount(max(params.worker_bond_min, -(-room * BOND_PER_GIB // PRICED_LEAVES)))


def check_storage_offer(
    state: State, params: Params, sender: Address, offer: OfferStorage
) -> Provider | None:
    """Returns the provider that loses its place to the sender, if there is one.

    Raises Invalid: `bond_too_low`, `provider_leaving`, `room_in_use`, `too_many_providers`;
    Unavailable(`too_many_departures`)."""
    least = bond_for(params, offer.room)
    if offer.bond < least:
        raise Invalid(
            "bond_too_low",
            f"this much room needs a bond of {format_amount(least)} AIOS; the owner gets it back "
            "after the provider has left",
        )
    known = state.get(PROVIDERS, sender)
    if known is not None and known.is_leaving:
        raise Invalid(
            "provider_leaving",
            "others are still taking over the sender's files; offer room again when they have "
            "finished",
            Trait.LATER,
        )
    if known is not None and offer.room < known.used:
        raise Invalid(
            "room_in_use", f"{known.used} KiB are in use; offer at least as much, or withdraw"
        )
    return _place_to_take(state, sender, offer.bond)


def offer_storage(env: Environment, sender: Address, offer: OfferStorage) -> None:
    """Make the sender a provider, or change its offer.

    Raises as `check_storage_offer`, and Invalid(`funds_insufficient`).
    """
    state = env.state
    least = check_storage_offer(state, env.context.params, sender, offer)
    if least is not None:
        begin_to_leave(env, least, "provider_displaced")
    known = state.get(PROVIDERS, sender)
    held = 0 if known is None else known.bond
    if offer.bond > held:
        debit(state, sender, offer.bond - held)
    else:
        credit(state, sender, held - offer.bond)
    if known is None:
        known = _newcomer(sender, offer, take_marks(state, FAILED_BEFORE, sender))
    provider = replace(known, offer=offer)
    keep_bond(state, provider, offer.bond)
    env.events.append(StorageOffered(sender, offer.owner, offer.bond, Amount(held)))


def keep_bond(state: State, provider: Provider, bond: Amount) -> None:
    """Store the provider with another bond. If it is new, it also gets a place."""
    state.put(PROVIDERS, provider.address, replace(provider, bond=bond))
    index = state.require(PROVIDER_INDEX)
    if not provider.is_leaving and bond != provider.bond:
        place = ProviderPlace(provider.address, bond)
        state.put(PROVIDER_INDEX, b"", replace(index, active=_with_place(index.active, place)))


def check_storage_withdrawal(state: State, sender: Address) -> Provider:
    """Raises Invalid(`not_a_provider`), Unavailable(`too_many_departures`)."""
    provider = state.get(PROVIDERS, sender)
    if provider is None or provider.is_leaving:
        raise Invalid("not_a_provider", "the sender offers no storage")
    _check_exit(state)
    return provider


def withdraw_storage(env: Environment, sender: Address, _: WithdrawStorage) -> None:
    """Raises as `check_storage_withdrawal`."""
    begin_to_leave(env, check_storage_withdrawal(env.state, sender), "withdrawn")


def begin_to_leave(env: Environment, provider: Provider, code: str) -> None:
    """Give the provider no new columns, and let others take over those that it has."""
    state, address = env.state, provider.address
    index = state.require(PROVIDER_INDEX)
    active = tuple(place for place in index.active if place.address != address)
    handing = (*index.handing, address) if provider.columns else index.handing
    state.put(PROVIDER_INDEX, b"", ProviderIndex(active, _with(index.leaving, address), handing))
    env.events.append(StorageWithdrawn(address, code))
    notice = Epoch(env.context.epoch + NOTICE_EPOCHS)
    leaving = replace(provider, is_leaving=True, handed=provider.columns, notice=notice)
    keep_provider(env, leaving)


def hand_again(state: State, provider: Provider) -> Provider:
    """Go through the columns of a leaving provider once more. The caller stores it."""
    index = state.require(PROVIDER_INDEX)
    if provider.handed or not provider.columns:
        return provider
    state.put(PROVIDER_INDEX, b"", replace(index, handing=(*index.handing, provider.address)))
    return replace(provider, handed=provider.columns)


def can_leave(state: State) -> bool:
    """Whether another provider can begin to leave."""
    return len(state.require(PROVIDER_INDEX).leaving) < LEAVING_MAX


def keep_provider(env: Environment, provider: Provider) -> None:
    """Store the provider. If it is leaving and has nothing to do any more, return its bond."""
    state, address = env.state, provider.address
    is_busy = provider.columns or provider.fetching or provider.challenge is not None
    if not provider.is_leaving or is_busy:
        state.put(PROVIDERS, address, provider)
        return
    state.put(PROVIDERS, address, None)
    keep_marks(state, FAILED_BEFORE, address, provider.failures)
    index = state.require(PROVIDER_INDEX)
    leaving = tuple(each for each in index.leaving if each != address)
    handing = tuple(each for each in index.handing if each != address)
    state.put(PROVIDER_INDEX, b"", replace(index, leaving=leaving, handing=handing))
    credit(state, provider.offer.owner, provider.bond)
    env.events.append(ProviderLeft(address, provider.offer.owner, provider.bond))


def _place_to_take(state: State, sender: Address, bond: Amount) -> Provider | None:
    """The provider whose place the sender would take. None if there is a free place, or if the
    sender already has one."""
    known = state.get(PROVIDERS, sender)
    active = state.require(PROVIDER_INDEX).active
    if len(active) < PROVIDERS_MAX or (known is not None and not known.is_leaving):
        return None
    # Only the index is read: anybody can make offers that fail.
    least = min(active, key=lambda place: (place.bond, place.address))
    if bond <= least.bond:
        raise Invalid(
            "too_many_providers",
            f"all {PROVIDERS_MAX} places for storage providers are taken; to replace the one with "
            f"the lowest bond, lock more than {format_amount(least.bond)} AIOS",
        )
    _check_exit(state)
    return state.require(PROVIDERS, least.address)


def _check_exit(state: State) -> None:
    if not can_leave(state):
        raise Unavailable(
            "too_many_departures", "too many providers are leaving; try again in some hours"
        )


def _newcomer(address: Address, offer: OfferStorage, failures: int) -> Provider:
    nothing, never = Amount(0), Epoch(0)
    return Provider(
        address,
        offer,
        bond=nothing,
        is_leaving=False,
        used=0,
        columns=0,
        fetching=0,
        rate=nothing,
        rate_surcharge=nothing,
        fresh=never,
        fresh_rate=nothing,
        fresh_surcharge=nothing,
        settled=never,
        misses=0,
        failures=failures,
        challenge=None,
        handed=0,
        notice=never,
    )


def _with(addresses: tuple[Address, ...], address: Address) -> tuple[Address, ...]:
    invariant(address not in addresses, "an address is listed once")
    longer = list(addresses)
    insort(longer, address)
    return tuple(longer)


def _with_place(
    places: tuple[ProviderPlace, ...], changed: ProviderPlace
) -> tuple[ProviderPlace, ...]:
    """Add the place, or replace the one with its address."""
    kept = [place for place in places if place.address != changed.address]
    insort(kept, changed, key=lambda place: place.address)
    return tuple(kept)
