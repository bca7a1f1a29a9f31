"""Validators register with a bond, and get it back some time after they have left.

A validator that leaves keeps the seats that are already fixed. Evidence of what it did there is
accepted for `evidence_epochs`, and costs the bond. So the bond is returned only after that.

A key can register once. Its record stays, so that a validator that has contradicted itself never
returns, and because the secrets of its beacon chain are known.

The number of places is limited. If all are taken, a higher bond gets the place of a validator
without influence. So nobody can keep others out by filling the places.
"""

from bisect import insort
from dataclasses import replace
from typing import Final

from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.registry.backing import begin_term, end_term
from p2p_aios.ledger.registry.committees import kept_epochs
from p2p_aios.ledger.registry.records import (
    DEPARTURES,
    DEPARTURES_MAX,
    PEER_CLAIMS,
    VALIDATOR_INDEX,
    VALIDATORS,
    VALIDATORS_MAX,
    Departures,
    PeerClaim,
    Validator,
    ValidatorIndex,
    epoch_key,
    new_validator,
)
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.registry import (
    RegisterValidator,
    RetireValidator,
    ValidatorLeft,
    ValidatorRegistered,
    ValidatorRetired,
    peer_claim,
)
from p2p_aios.units import Address, Amount, Epoch, Hash, PublicKey, format_amount

PEER_ID_HEAD: Final = bytes.fromhex("002508021221")
"""A peer id contains the public key itself, encoded as libp2p does it."""
PEER_ID_BYTES: Final = len(PEER_ID_HEAD) + 33
FIXED_EPOCHS: Final = 1
"""The committees of the current epoch and of this many later ones are fixed already."""


def check_registration(
    state: State, params: Params, chain_id: Hash, sender: Address, action: RegisterValidator
) -> None:
    """Raises Invalid: `key_mismatch`, `validator_key_used`, `validator_peer_malformed`,
    `peer_id_taken`, `peer_proof_wrong`, `bond_too_low`, `validator_places_taken`."""
    if address_of(action.public_key) != sender:
        raise Invalid("key_mismatch", "sign the registration with the key of the validator")
    if state.get(VALIDATORS, sender) is not None:
        raise Invalid(
            "validator_key_used",
            "this key is or was a validator; make a new key to register again",
            Trait.PAST,
        )
    peer_key = key_of_peer(action.peer_id)
    if state.get(PEER_CLAIMS, action.peer_id) is not None:
        raise Invalid("peer_id_taken", "another validator has this peer id; make a new peer key")
    if not is_signed(peer_key, peer_claim(chain_id, sender), action.peer_proof):
        raise Invalid("peer_proof_wrong", "the key of this peer id has not signed for the sender")
    if action.bond < params.validator_bond_min:
        raise Invalid(
            "bond_too_low",
            f"a validator must lock at least {format_amount(params.validator_bond_min)} AIOS; its "
            "owner gets them back after it has left",
        )
    _place_to_take(state, action.bond)


def key_of_peer(peer_id: bytes) -> PublicKey:
    if len(peer_id) != PEER_ID_BYTES or not peer_id.startswith(PEER_ID_HEAD):
        raise Invalid("validator_peer_malformed", "this is not the peer id of a secp256k1 key")
    return PublicKey(peer_id.removeprefix(PEER_ID_HEAD))


def register_validator(env: Environment, sender: Address, action: RegisterValidator) -> None:
    """Give the sender a place.

    Raises as `check_registration`, and Invalid(`funds_insufficient`).
    """
    state = env.state
    check_registration(state, env.context.params, env.context.chain_id, sender, action)
    least = _place_to_take(state, action.bond)
    if least is not None:
        _depart(env, least)
    debit(state, sender, action.bond)
    validator = new_validator(
        action.public_key, action.owner, action.peer_id, action.anchor, action.bond
    )
    state.put(PEER_CLAIMS, action.peer_id, PeerClaim(sender))
    begin_term(state, validator)
    addresses = list(state.require(VALIDATOR_INDEX).addresses)
    insort(addresses, sender)
    state.put(VALIDATOR_INDEX, b"", ValidatorIndex(tuple(addresses)))
    env.events.append(ValidatorRegistered(sender, action.owner, action.bond))


def check_retirement(state: State, sender: Address) -> Validator:
    """Raises Invalid: `not_a_validator`, `last_validator`."""
    validator = state.get(VALIDATORS, sender)
    if validator is None or not validator.is_active:
        raise Invalid("not_a_validator", "the sender is not an active validator")
    if len(state.require(VALIDATOR_INDEX).addresses) == 1:
        raise Invalid("last_validator", "the last validator cannot leave: the chain would stop")
    return validator


def retire_validator(env: Environment, sender: Address, _: RetireValidator) -> None:
    """Raises as `check_retirement`, and Unavailable(`too_many_departures`)."""
    _depart(env, check_retirement(env.state, sender))


def withdraw_place(state: State, validator: Validator) -> None:
    """Let the validator get no new seat. Its record and its bond stay."""
    end_term(state, validator)
    left = tuple(a for a in state.require(VALIDATOR_INDEX).addresses if a != validator.address)
    if left:
        state.put(VALIDATOR_INDEX, b"", ValidatorIndex(left))


def return_bonds(env: Environment) -> None:
    """At the end of an epoch, return the bonds of validators that have left long enough ago."""
    state, key = env.state, epoch_key(env.context.epoch)
    due = state.get(DEPARTURES, key)
    for address in due.addresses if due else ():
        validator = state.require(VALIDATORS, address)
        if validator.bond:
            state.put(VALIDATORS, address, replace(validator, bond=Amount(0)))
            credit(state, validator.owner, validator.bond)
            env.events.append(ValidatorLeft(address, validator.owner, validator.bond))
    if due:
        state.put(DEPARTURES, key, None)


def _depart(env: Environment, validator: Validator) -> None:
    state = env.state
    last_seat = env.context.epoch + FIXED_EPOCHS
    release = Epoch(last_seat + kept_epochs(env.context.params))
    departures = state.get(DEPARTURES, epoch_key(release))
    others = departures.addresses if departures else ()
    if len(others) == DEPARTURES_MAX:
        raise Unavailable(
            "too_many_departures", "too many validators leave in this epoch; try the next one"
        )
    withdraw_place(state, validator)
    state.put(DEPARTURES, epoch_key(release), Departures((*others, validator.address)))
    env.events.append(ValidatorRetired(validator.address, release))


def _place_to_take(state: State, bond: Amount) -> Validator | None:
    """The validator whose place a new one would take. None if there is a free place.

    Raises Invalid(`validator_places_taken`) if the bond is not high enough.
    """
    addresses = state.require(VALIDATOR_INDEX).addresses
    if len(addresses) < VALIDATORS_MAX:
        return None
    validators = [state.require(VALIDATORS, address) for address in addresses]
    least = min(validators, key=lambda each: (each.influence, each.bond, each.address))
    if least.influence or bond <= least.bond:
        raise Invalid(
            "validator_places_taken",
            f"all {VALIDATORS_MAX} places for validators are taken; a bond above "
            f"{format_amount(least.bond)} AIOS gets the place of one without influence",
        )
    return least
