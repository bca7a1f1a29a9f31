"""A private network fills the accounts of its members from the reserve, for fees and bonds."""

from typing import Final

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership.records import MEMBERS, is_private, membership_terms
from p2p_aios.ledger.money.accounts import account_of, credit
from p2p_aios.ledger.money.records import SUPPLY
from p2p_aios.ledger.money.supply import take
from p2p_aios.types.membership import AllowancePaid
from p2p_aios.units import Address, Amount

FILLED_PER_BLOCK: Final = 128
"""More only if an epoch would be too short for all members."""


def fill_due(env: Environment) -> None:
    """The first blocks of each epoch go through the members."""
    accounts, blocks = env.state.require(MEMBERS).accounts, env.context.params.epoch_blocks
    count = max(FILLED_PER_BLOCK, -(-len(accounts) // blocks))
    first = (env.context.height - 1) % blocks * count
    for account in accounts[first : first + count]:
        fill_account(env, account)


def fill_account(env: Environment, account: Address) -> None:
    """The reserve keeps what the remaining blocks of the era will take as their rewards."""
    state, params = env.state, env.context.params
    if not is_private(state):
        return
    supply = state.require(SUPPLY)
    blocks_left = -env.context.height % (params.era_epochs * params.epoch_blocks)
    missing = membership_terms(state).allowance - account_of(state, account).balance
    amount = min(missing, supply.reserve - supply.reward * blocks_left)
    if amount > 0:
        take(state, "reserve", amount)
        credit(state, account, amount)
        env.events.append(AllowancePaid(account, Amount(amount)))
