"""The projected supply is what the chain does, and halves its reward over real eras."""

from dataclasses import replace

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.projection import SupplyPoint, project_supply
from p2p_aios.ledger.money.records import SUPPLY
from p2p_aios.ledger.money.supply import accrue_reward
from p2p_aios.ledger.state import State
from p2p_aios.params import MAINNET
from p2p_aios.units import AIOS, Amount, Fixed, Height
from tests.ledger.world import PARAMS, World

NOTHING = Amount(0)


def point(world: World) -> SupplyPoint:
    found = world.supply
    return SupplyPoint(
        Height(world.height),
        Amount(found.circulating),
        found.reserve,
        found.burn_debt,
        found.reward,
    )


def test_the_chain_follows_the_projection() -> None:
    nobody = tuple(replace(each, share=Fixed(0)) for each in PARAMS.contributions)
    world = World(replace(PARAMS, contributions=nobody))
    world.audit_each_block = False
    world.block()
    for expected in project_supply(point(world), world.params, 33, 4):
        world.blocks(33)
        found = point(world)
        # What rounding leaves of the validators' part returns to the reserve: up to 3 an epoch.
        assert 0 <= found.reserve - expected.reserve <= world.height // 2
        assert found.circulating + found.reserve == expected.circulating + expected.reserve


def test_section_7_rewards_halve_over_real_eras() -> None:
    """Ten eras of 210,000 epochs with 1,200 blocks, each in one step."""
    era_blocks = MAINNET.era_epochs * MAINNET.epoch_blocks
    whole = 6_550_000 * 1000 * AIOS
    start = SupplyPoint(Height(0), NOTHING, Amount(whole), NOTHING, NOTHING)
    reward, reserve = 2 * (whole // (2 * era_blocks)), whole
    for each in project_supply(start, MAINNET, era_blocks, 10):
        assert abs(2 * each.block_reward - reward) <= 2
        assert 0 <= each.reserve - reserve // 2 <= era_blocks
        assert each.circulating + each.reserve == whole
        reward, reserve = each.block_reward, each.reserve


def test_the_rules_pay_what_is_projected_at_the_start_of_each_real_era() -> None:
    """The chain jumps from one era of the main network to the next, with the projected supply."""
    world = World()
    state = State(world.state)
    era_blocks = MAINNET.era_epochs * MAINNET.epoch_blocks
    now = SupplyPoint(Height(0), NOTHING, Amount(6_550_000 * 1000 * AIOS), NOTHING, NOTHING)
    for expected in project_supply(now, MAINNET, era_blocks, 10):
        supply = replace(world.supply, reserve=now.reserve, accrued=now.circulating, held=())
        state.put(SUPPLY, b"", supply)
        context = replace(world.context(), params=MAINNET, height=Height(now.height + 1))
        accrue_reward(Environment(context, state))
        paid = state.require(SUPPLY)
        assert paid.reward == expected.block_reward == now.reserve - paid.reserve
        assert paid.accrued == now.circulating + paid.reward
        now = expected


def test_half_of_each_reward_pays_the_burn_debt() -> None:
    start = SupplyPoint(Height(5), NOTHING, Amount(10**9), Amount(1000), Amount(11))
    first, last = project_supply(start, MAINNET, 100, 2)
    assert (first.burn_debt, first.circulating) == (500, 600)
    assert (last.burn_debt, last.circulating, last.reserve) == (0, 1200, 10**9 - 2200)
