"""Who votes with whose influence.

A validator votes with its own influence and with that of its backers. Each influence counts once:
an active validator counts for itself, and everybody else for the one validator that it backs.
`Validator.influence` is the sum. Each change of an influence changes it, too, so that the end of an
epoch has to read only the validators.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import VALIDATOR_INDEX, VALIDATORS, Validator
from p2p_aios.ledger.shares.influence import comparable, rebase_influence, units_of
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, Contribution
from p2p_aios.ledger.shares.units import REBASE_HALVINGS
from p2p_aios.ledger.state import State
from p2p_aios.types.registry import BackValidator, ValidatorBacked
from p2p_aios.units import Address, Sum

NOTHING: Final = Contribution(Sum(0), Sum(0))
RECOUNTED_MAX: Final = 4096
"""Most participants that `recount_backers` reads, because it must fit into one block."""


def contribution_of(state: State, address: Address) -> Contribution:
    """The record of an address. It is empty if the address has never contributed."""
    return state.get(CONTRIBUTIONS, address) or NOTHING


def influence_of(state: State, address: Address) -> int:
    """The address's own influence, in the units of `Validator.influence`."""
    return comparable(state, address, contribution_of(state, address).influence)


def strengthen(state: State, gains: Mapping[Address, int]) -> None:
    """Let new influence count for those who vote with it.

    gains: by validator, in the units of `Validator.influence`. Others and inactive ones get none.
    """
    for address, influence in gains.items():
        validator = state.get(VALIDATORS, address)
        if validator is not None and validator.is_active:
            _shift(state, validator, influence)


def forfeit_influence(state: State, address: Address) -> None:
    """Take all influence that an address has earned."""
    _set_influence(state, address, Sum(0))


def raise_influence(state: State, address: Address, least: int) -> None:
    """least: in the units of `Validator.influence`."""
    if influence_of(state, address) < least:
        _set_influence(state, address, Sum(least // comparable(state, address, Sum(1))))


def represented_by(state: State, address: Address) -> Validator | None:
    """The active validator for which the influence of an address counts."""
    own = state.get(VALIDATORS, address)
    if own is not None and own.is_active:
        return own
    chosen = contribution_of(state, address).backed
    backed = None if chosen is None else state.get(VALIDATORS, chosen)
    return backed if backed is not None and backed.is_active else None


def check_backing(state: State, sender: Address, action: BackValidator) -> None:
    """Raises Invalid: `backer_is_validator`, `unknown_validator`, `backing_unchanged`."""
    own = state.get(VALIDATORS, sender)
    if own is not None and own.is_active:
        raise Invalid("backer_is_validator", "the influence of a validator counts for itself")
    if action.validator is not None:
        chosen = state.get(VALIDATORS, action.validator)
        if chosen is None or not chosen.is_active:
            raise Invalid("unknown_validator", "this is not the address of an active validator")
    current = represented_by(state, sender)
    if action.validator == (None if current is None else current.address):
        raise Invalid("backing_unchanged", "the sender's influence already counts like this")


def back_validator(env: Environment, sender: Address, action: BackValidator) -> None:
    """Raises as `check_backing`."""
    state = env.state
    check_backing(state, sender, action)
    influence = influence_of(state, sender)
    _shift(state, represented_by(state, sender), -influence)
    _set_backed(state, sender, action.validator)
    _shift(state, represented_by(state, sender), influence)
    env.events.append(ValidatorBacked(sender, action.validator))


def begin_term(state: State, validator: Validator) -> None:
    """Store a new active validator. Its own influence now counts for itself."""
    address = validator.address
    influence = influence_of(state, address)
    _shift(state, represented_by(state, address), -influence)
    state.put(VALIDATORS, address, replace(validator, influence=Sum(influence)))


def end_term(state: State, validator: Validator) -> None:
    """Store a validator that gets no new seats. Its backers can choose another one.

    From version 2 of `registry` on, it backs nobody afterwards. Version 1 revives the backing from
    before its term, without the influence that `begin_term` has taken from it.
    """
    ended = replace(validator, is_active=False, influence=Sum(0))
    state.put(VALIDATORS, validator.address, ended)
    backed = contribution_of(state, validator.address).backed
    if backed is not None and active_version(state, "registry") != 1:
        _set_backed(state, validator.address, None)


def recount_backers(env: Environment) -> None:
    """Give each validator the influence of those that it represents, which version 1 can lose."""
    state, participants = env.state, env.shares.after(None, RECOUNTED_MAX + 1)
    if len(participants) > RECOUNTED_MAX:
        return
    sums = dict.fromkeys(state.require(VALIDATOR_INDEX).addresses, 0)
    for address in participants:
        if (validator := represented_by(state, address)) is not None:
            sums[validator.address] += influence_of(state, address)
    for address, influence in sums.items():
        validator = state.require(VALIDATORS, address)
        _shift(state, validator, influence - validator.influence)


def follow_rebase(env: Environment) -> None:
    """At the start of a block, continue a rebase. At its end, validators get the new units, too."""
    state, base = env.state, units_of(env.state).base
    rebase_influence(env)
    if units_of(state).base == base:
        return
    for address in state.require(VALIDATOR_INDEX).addresses:
        validator = state.require(VALIDATORS, address)
        influence = Sum(validator.influence >> REBASE_HALVINGS)
        state.put(VALIDATORS, address, replace(validator, influence=influence))


def _set_backed(state: State, address: Address, validator: Address | None) -> None:
    contribution = replace(contribution_of(state, address), backed=validator)
    state.put(CONTRIBUTIONS, address, None if contribution == NOTHING else contribution)


def _set_influence(state: State, address: Address, influence: Sum) -> None:
    before = influence_of(state, address)
    contribution = replace(contribution_of(state, address), influence=influence)
    state.put(CONTRIBUTIONS, address, contribution)
    _shift(state, represented_by(state, address), influence_of(state, address) - before)


def _shift(state: State, validator: Validator | None, influence: int) -> None:
    if validator is not None and influence:
        # During a rebase, rounding can make the sum a little smaller than its parts.
        changed = replace(validator, influence=Sum(max(0, validator.influence + influence)))
        state.put(VALIDATORS, validator.address, changed)
