"""How rules change influence, and compare it. `shares.units` explains its units."""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.shares.records import (
    CONTRIBUTIONS,
    FIRST_UNITS,
    INFLUENCE_UNITS,
    InfluenceUnits,
)
from p2p_aios.ledger.shares.units import (
    GROWTH_BITS,
    REBASE_EPOCHS,
    REBASE_HALVINGS,
    growth,
    has_new_units,
)
from p2p_aios.ledger.state import State
from p2p_aios.units import Address, Epoch, Sum

REBASE_BLOCK_MAX: Final = 1000
"""Largest number of participants that a rebase changes in one block."""


def grown(env: Environment, address: Address, influence: Sum, pay: int) -> Sum:
    """The influence of a participant after it has earned `pay` units in this epoch."""
    epochs = _epochs_since_base(env.state, address, env.context.epoch)
    return Sum(influence + (pay * growth(epochs) >> GROWTH_BITS))


def common_growth(env: Environment) -> int | None:
    """How much influence a unit of pay adds in this epoch, with `units.GROWTH_BITS` fractional
    bits. None during a rebase: then it is not the same for everybody."""
    units = units_of(env.state)
    return growth(env.context.epoch - units.base) if units.cursor is None else None


def comparable(state: State, address: Address, influence: Sum) -> int:
    """The influence in units that are the same for all participants of this block."""
    return influence << REBASE_HALVINGS if has_new_units(units_of(state), address) else influence


def decayed(state: State, epoch: Epoch, address: Address, influence: Sum) -> int:
    """The influence in units of pay: pay from four weeks ago counts half. Rounded down."""
    return (influence << GROWTH_BITS) // growth(_epochs_since_base(state, address, epoch))


def units_of(state: State) -> InfluenceUnits:
    return state.get(INFLUENCE_UNITS) or FIRST_UNITS


def rebase_influence(env: Environment) -> None:
    """Start or continue a rebase, if one is due.

    This must be the first thing in a block that reads or writes participants.
    """
    state, units = env.state, units_of(env.state)
    if units.cursor is None and env.context.epoch < units.base + REBASE_EPOCHS:
        return
    addresses = env.shares.after(units.cursor, REBASE_BLOCK_MAX)
    for address in addresses:
        found = state.require(CONTRIBUTIONS, address)
        influence = Sum(found.influence >> REBASE_HALVINGS)
        state.put(CONTRIBUTIONS, address, replace(found, influence=influence))
    if len(addresses) == REBASE_BLOCK_MAX:
        units = replace(units, cursor=addresses[-1])
    else:
        units = replace(units, base=Epoch(units.base + REBASE_EPOCHS), cursor=None)
    state.put(INFLUENCE_UNITS, b"", units)


def _epochs_since_base(state: State, address: Address, epoch: Epoch) -> int:
    units = units_of(state)
    return epoch - units.base - (REBASE_EPOCHS if has_new_units(units, address) else 0)
