"""Supply, block reward and settlement (paper §7)."""

import itertools
from dataclasses import replace

import pytest

from p2p_aios.errors import Corrupt, InvariantBroken
from p2p_aios.ledger.audit import audit_supply
from p2p_aios.ledger.money.records import ACCOUNTS, SUPPLY, Account, account_key
from p2p_aios.ledger.money.supply import block_reward, move
from p2p_aios.ledger.state import State
from p2p_aios.params import MAINNET
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount, Fixed
from tests.ledger.world import (
    ALICE,
    BOB,
    DORMANT_SAT,
    FEE,
    FUNDS,
    PARAMS,
    World,
)

ERA_BLOCKS = PARAMS.epoch_blocks * PARAMS.era_epochs


def test_equation_10_fixes_the_supply_at_1000_per_dormant_bitcoin() -> None:
    """Eq. (10): mintAIOS = DormantBTC × 1000, in units of 10^-8 on both sides."""
    supply = World().supply
    assert supply.target == 1000 * DORMANT_SAT
    assert supply.held_by(ACCOUNTS) == 5 * FUNDS
    bonds = 4 * PARAMS.validator_bond_min
    assert supply.reserve == 1000 * DORMANT_SAT - 5 * FUNDS - bonds
    assert supply.is_balanced()


def test_section_15_the_first_reward_of_mainnet_is_about_13_aios() -> None:
    """6.55 M dormant BTC give R₀ ≈ 13 AIOS a block."""
    era_blocks = MAINNET.era_epochs * MAINNET.epoch_blocks
    reward = block_reward(6_550_000 * AIOS * 1000, MAINNET, era_blocks)
    assert reward == 6_550_000 * AIOS * 1000 // (2 * era_blocks)
    assert 12_99 <= reward * 100 // AIOS <= 13_00


def test_section_15_the_reward_halves_at_each_era_by_itself() -> None:
    """R = ⌊reserve / (blocks_left + era_blocks)⌋ issues half of the reserve in each era."""
    everything_spent = replace(
        PARAMS,
        contributions=tuple(replace(each, share=Fixed(0)) for each in PARAMS.contributions),
        window_blocks_max=10,
    )
    world = World(everything_spent)
    world.audit_each_block = False
    rewards = []
    for _ in range(3):
        reserve = world.supply.reserve
        world.block()
        rewards.append(world.supply.reward)
        assert rewards[-1] == reserve // (2 * ERA_BLOCKS)
        world.blocks(ERA_BLOCKS - 1)
    # Rounding remainders of settlements return to the reserve: a unit per validator and epoch.
    for before, after in itertools.pairwise(rewards):
        assert abs(before - 2 * after) <= 2


def test_the_reward_stays_the_same_within_an_era() -> None:
    world = World()
    world.block()
    reward = world.supply.reward
    world.blocks(ERA_BLOCKS - 1)
    assert world.supply.reward == reward
    world.block()
    assert world.supply.reward < reward


def test_rewards_accrue_each_block_and_fees_join_the_pool() -> None:
    world = World()
    world.block()
    world.do((ALICE, Transfer(BOB.address, Amount(1))))
    supply = world.supply
    assert supply.accrued == 2 * supply.reward
    assert supply.fees == FEE


def test_a_pool_never_gives_more_than_it_has() -> None:
    state = State(World().state)
    with pytest.raises(InvariantBroken):
        move(state, "treasury", "reserve", 1)
    with pytest.raises(InvariantBroken):
        move(state, "reserve", "treasury", -1)


def test_the_audit_finds_a_balance_that_no_total_counts() -> None:
    world = World()
    assert audit_supply(world.state.items()).is_sound
    world.state[account_key(ALICE.address)] = ACCOUNTS.encode(Account(Amount(FUNDS + 1), 0))
    audit = audit_supply(world.state.items())
    assert audit.found[ACCOUNTS.prefix] == audit.supply.held_by(ACCOUNTS) + 1
    assert not audit.is_sound


def test_the_audit_finds_a_supply_off_its_target() -> None:
    world = World()
    supply = world.supply
    minted = replace(supply, reserve=Amount(supply.reserve + 1))
    world.state[SUPPLY.prefix] = SUPPLY.encode(minted)
    assert not audit_supply(world.state.items()).is_sound


def test_a_state_without_supply_cannot_be_audited() -> None:
    with pytest.raises(Corrupt, match="state_missing"):
        audit_supply([])
