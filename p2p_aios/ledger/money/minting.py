"""Mints and burns, so that the supply follows the amount of dormant bitcoin (eq. 10).

Minted units go into the reserve, and burned ones come from it. So nobody's balance changes. At most
half of the reserve is burned at once. The rest is a debt: later mints pay it first, and then half
of each block reward.
"""

from dataclasses import dataclass, replace

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.history import record_step
from p2p_aios.ledger.money.records import SUPPLY, SUPPLY_PER_SATOSHI
from p2p_aios.ledger.money.supply import block_reward
from p2p_aios.units import Amount


@dataclass(frozen=True, slots=True)
class SupplyChange:
    """What an update did to the reserve."""

    minted: Amount
    burned: Amount
    burn_debt: Amount
    """What is still to be burned."""


def follow_dormant(env: Environment, dormant_sat: int) -> SupplyChange:
    """Let the supply follow a new amount, and set the block reward again.

    Runs at the start of an epoch, before the reward of the block.
    """
    params, supply = env.context.params, env.state.require(SUPPLY)
    growth = SUPPLY_PER_SATOSHI * (dormant_sat - supply.dormant_sat)
    settled = min(supply.burn_debt, max(0, growth))
    minted = max(0, growth) - settled
    burned = min(supply.reserve // 2, max(0, -growth))
    debt = Amount(supply.burn_debt - settled + max(0, -growth) - burned)
    reserve = Amount(supply.reserve + minted - burned)
    era_blocks = params.era_epochs * params.epoch_blocks
    blocks_left = era_blocks - (env.context.height - 1) % era_blocks
    env.state.put(
        SUPPLY,
        b"",
        replace(
            supply,
            dormant_sat=dormant_sat,
            reserve=reserve,
            burn_debt=debt,
            reward=block_reward(reserve, params, blocks_left),
        ),
    )
    change = SupplyChange(Amount(minted), Amount(burned), debt)
    record_step(env, change.minted, change.burned)
    return change
