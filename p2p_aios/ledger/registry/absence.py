"""Validators whose nodes are off lose their seats, until they return.

Each member of a committee proposes blocks in its turns. If it has proposed none for an hour, its
node is probably off. Its influence then does not count for new committees, so that the others reach
a quorum more easily. But it keeps its influence, its bond and its place. When its node runs again,
the node says so with a free transaction, and gets the seat back two epochs later.

This applies to at most one third of all influence (`committees.ABSENT_DIVISOR`).
"""

from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import COMMITTEES, VALIDATORS, Validator, epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.types.registry import ReturnValidator, ValidatorAway, ValidatorReturned
from p2p_aios.units import Address

SILENT_EPOCHS_MIN: Final = 6
"""A validator is away after this number of epochs in a row without a block of its own."""
SILENT_TURNS_MIN: Final = 32
"""It must also have missed about so many turns. Otherwise one with a small weight could lose its
seat by chance."""


def note_absence(env: Environment) -> None:
    """In the last block of an epoch, find out which members of its committee are away."""
    members = env.state.require(COMMITTEES, epoch_key(env.context.epoch)).members
    total = sum(member.weight for member in members)
    for member in members:
        validator = env.state.require(VALIDATORS, member.address)
        if validator.proposed:
            _mark_present(env, validator)
            continue
        silent = validator.silent_epochs + 1
        turns = silent * env.context.params.epoch_blocks * member.weight // total
        is_away = silent >= SILENT_EPOCHS_MIN and turns >= SILENT_TURNS_MIN
        if is_away and not validator.is_away and validator.is_active:
            env.events.append(ValidatorAway(member.address))
        changed = replace(validator, silent_epochs=silent, is_away=validator.is_away or is_away)
        env.state.put(VALIDATORS, member.address, changed)


def check_return(state: State, sender: Address) -> Validator:
    """Raises Invalid(`validator_not_away`)."""
    validator = state.get(VALIDATORS, sender)
    if validator is None or not validator.is_active or not validator.is_away:
        raise Invalid("validator_not_away", "the sender is not a validator that has lost its seat")
    return validator


def return_validator(env: Environment, sender: Address, _: ReturnValidator) -> None:
    """Let its influence count again. Raises as `check_return`."""
    _mark_present(env, check_return(env.state, sender))


def _mark_present(env: Environment, validator: Validator) -> None:
    if validator.is_away and validator.is_active:
        env.events.append(ValidatorReturned(validator.address))
    if validator.is_away or validator.silent_epochs:
        present = replace(validator, silent_epochs=0, is_away=False)
        env.state.put(VALIDATORS, validator.address, present)
