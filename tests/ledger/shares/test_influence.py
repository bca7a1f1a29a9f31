"""Influence in growing units: exact growth, forgetting, and the rebase."""

from dataclasses import replace
from decimal import Decimal, localcontext

import pytest

from p2p_aios.ledger.environment import BlockContext, Environment
from p2p_aios.ledger.registry.backing import (
    follow_rebase,
    influence_of,
    represented_by,
)
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.ledger.shares.influence import (
    REBASE_BLOCK_MAX,
    comparable,
    decayed,
    grown,
    rebase_influence,
    units_of,
)
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, Contribution, contribution_path
from p2p_aios.ledger.shares.units import (
    HALF_LIFE_EPOCHS,
    REBASE_EPOCHS,
    growth,
)
from p2p_aios.ledger.shares.view import Measure
from p2p_aios.ledger.state import State
from p2p_aios.units import AIOS, ZERO_HASH, Address, Epoch, Height, Millis, Sum
from tests.ledger.registry.test_backing import settle
from tests.ledger.sharing import Sharing
from tests.ledger.world import PARAMS, World
from tests.ledger.world import VALIDATORS as FOUNDERS

PAY = 10 * AIOS


def test_growth_is_exact_in_every_epoch() -> None:
    """⌊2^(e / H) · 2^64⌋ with 60 digits, and for some epochs by integers alone."""
    with localcontext() as context:
        context.prec = 60
        step = Decimal(2).ln() / HALF_LIFE_EPOCHS
        for epochs in range(HALF_LIFE_EPOCHS):
            assert growth(epochs) == int((step * epochs).exp() * 2**64), epochs
    for epochs in (1, 1000, HALF_LIFE_EPOCHS - 1):
        found, power = growth(epochs), 1 << epochs + 64 * HALF_LIFE_EPOCHS
        assert found**HALF_LIFE_EPOCHS <= power < (found + 1) ** HALF_LIFE_EPOCHS
    assert growth(5 * HALF_LIFE_EPOCHS) == 2**69


class Economy:
    """A chain that has only participants."""

    def __init__(self) -> None:
        self.state: dict[bytes, bytes] = {}
        self.sharing = Sharing()

    def block(self, epoch: int) -> Environment:
        context = BlockContext(
            ZERO_HASH, PARAMS, Height(1), Epoch(epoch), Millis(0), Address(bytes(20)), ZERO_HASH
        )
        env = Environment(context, State(self.state), shares=self.sharing.shares)
        rebase_influence(env)
        return env

    def close(self, env: Environment) -> None:
        writes = env.state.writes()
        self.state |= {key: value for key, value in writes.items() if value is not None}
        self.sharing.follow(writes)

    def pay(self, epoch: int, *earners: Address) -> None:
        env = self.block(epoch)
        for earner in earners:
            earn(env, earner)
        self.close(env)


def earn(env: Environment, earner: Address) -> None:
    old = env.state.get(CONTRIBUTIONS, earner) or Contribution(Sum(0), Sum(0))
    influence = grown(env, earner, old.influence, PAY)
    env.state.put(CONTRIBUTIONS, earner, replace(old, influence=influence))


def worth(env: Environment, earner: Address) -> int:
    """In units of pay."""
    found = env.state.require(CONTRIBUTIONS, earner)
    return decayed(env.state, env.context.epoch, earner, found.influence)


def crowd(count: int) -> list[Address]:
    """In the order of the trie."""
    people = [Address(number.to_bytes(20, "big")) for number in range(count)]
    return sorted(people, key=contribution_path)


def test_pay_counts_half_after_four_weeks() -> None:
    economy, (one, two) = Economy(), crowd(2)
    economy.pay(7, one)
    economy.pay(7 + HALF_LIFE_EPOCHS, two)
    env = economy.block(7 + HALF_LIFE_EPOCHS)
    assert worth(env, one) == pytest.approx(PAY / 2, abs=1)
    assert worth(env, two) == pytest.approx(PAY, abs=1)
    earn(env, one)
    assert worth(env, one) == pytest.approx(PAY * 3 / 2, abs=2)


def test_a_rebase_changes_units_and_nothing_else() -> None:
    """2,500 people need three blocks. Meanwhile they earn, are compared and drawn as always."""
    economy, people = Economy(), crowd(2 * REBASE_BLOCK_MAX + 500)
    early, late, new = people[0], people[-1], Address(b"\xff" * 20)
    recently = REBASE_EPOCHS - HALF_LIFE_EPOCHS
    economy.pay(recently, *people)
    for block in range(4):
        env = economy.block(REBASE_EPOCHS)
        units = units_of(env.state)
        assert units.cursor == (people[(block + 1) * REBASE_BLOCK_MAX - 1] if block < 2 else None)
        assert units.base == (0 if block < 2 else REBASE_EPOCHS)
        found = [env.state.require(CONTRIBUTIONS, each).influence for each in (early, late)]
        assert found[0] < found[1] >> 40 or block >= 2
        one, other = (
            comparable(env.state, each, influence)
            for each, influence in zip((early, late), found, strict=True)
        )
        assert one == pytest.approx(other, rel=1e-8)
        assert worth(env, early) == pytest.approx(PAY * (block + 1) / 2 + block * PAY / 2, rel=1e-8)
        earn(env, early)
        earn(env, late)
        if block == 1:
            earn(env, new)
        economy.close(env)
        total = economy.sharing.shares.total(Measure.INFLUENCE)
        everyone = (State(economy.state).get(CONTRIBUTIONS, each) for each in (*people, new))
        assert total == sum(
            comparable(State(economy.state), each, record.influence)
            for each, record in zip((*people, new), everyone, strict=True)
            if record is not None
        )
    env = economy.block(REBASE_EPOCHS)
    assert worth(env, new) == pytest.approx(PAY, rel=1e-8)
    state = State(economy.state)
    assert all(state.require(CONTRIBUTIONS, each).influence < 2**40 for each in people)


def test_validators_keep_the_influence_of_their_backers_through_a_rebase() -> None:
    """Their sums change with each backer's influence, and get new units when all have them."""
    world, backers = World(), crowd(REBASE_BLOCK_MAX + 200)
    chosen = [validator.address for validator in FOUNDERS[:2]]
    state = State(world.state)
    for number, backer in enumerate(backers):
        record = Contribution(Sum(0), Sum(0), backed=chosen[number % 2])
        state.put(CONTRIBUTIONS, backer, record)
    follow(world, state)
    for epoch in (REBASE_EPOCHS - 1, *[REBASE_EPOCHS] * 4):
        context = replace(world.context(), epoch=Epoch(epoch))
        env = Environment(context, State(world.state), shares=world.sharing.shares)
        follow_rebase(env)
        for backer in backers[::7]:
            settle(env, backer, PAY)
        follow(world, env.state)
        state = State(world.state)
        for validator in chosen:
            found = state.require(VALIDATORS, validator).influence
            counted = (e for e in (validator, *backers) if backs(state, e, validator))
            assert found == pytest.approx(sum(influence_of(state, e) for e in counted), rel=1e-6)
    assert units_of(State(world.state)).base == REBASE_EPOCHS


def backs(state: State, address: Address, validator: Address) -> bool:
    found = represented_by(state, address)
    return found is not None and found.address == validator


def follow(world: World, state: State) -> None:
    writes = state.writes()
    world.state |= {key: value for key, value in writes.items() if value is not None}
    world.sharing.follow(writes)
