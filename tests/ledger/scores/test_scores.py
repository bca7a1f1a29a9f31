"""Proof of Contribution: scores (eq. 2), Pash values (eq. 4), and the rewards of each epoch."""

from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.learning.panel import panel_weights
from p2p_aios.ledger.learning.pricing import round_price
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.registry.records import epoch_key
from p2p_aios.ledger.scores import settlement
from p2p_aios.ledger.scores.formula import (
    DEFAULT_WORK,
    MEMORY,
    NEWCOMER,
    ORDERED_DIVISOR,
    pash_of,
    reputation_after,
    reward_of,
    value_of,
)
from p2p_aios.ledger.scores.queries import ContributionView, GetContribution, get_contribution
from p2p_aios.ledger.scores.records import EPOCH_POOLS
from p2p_aios.ledger.shares.records import Contribution
from p2p_aios.ledger.state import State
from p2p_aios.types.contribution import EpochClosed, EpochPaid, Kind, KindPool, RewardPaid
from p2p_aios.types.learning import Verdict
from p2p_aios.types.learning_events import RoundSettled
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, FIXED_ONE, Amount, Fixed, Sum
from tests.ledger.learning.test_attestation import UPDATES
from tests.ledger.registry.test_backing import earn
from tests.ledger.world import (
    ALICE,
    BOB,
    OWNERS,
    PARAMS,
    VALIDATORS,
    WORKERS,
    World,
    attest,
    make_task,
    result,
)

levels = st.integers(0, FIXED_ONE).map(Fixed)
amounts = st.integers(0, 10**18)


def contribution(world: World, who: KeyPair) -> Contribution:
    return contribution_of(State(world.state), who.address)


def scored(world: World, who: KeyPair, kind: Kind) -> tuple[int, int]:
    """(value, pash) of one kind."""
    (found,) = (each for each in contribution(world, who).scores if each.kind is kind)
    return found.value, found.pash


def world_with_a_round(
    verdicts: tuple[Verdict, ...] = (Verdict.ACCEPTED,) * 3, impacts: tuple[int, ...] = (10,) * 3
) -> World:
    """Its only round has just settled, in the first epoch."""
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task(rounds=1))
    world.block()
    world.train(task, 0, UPDATES, verdicts)
    world.settle(task, 0, result(impacts=impacts))
    return world


def test_eq_2_values_add_up_over_kinds() -> None:
    """C_i = Σ amount_ik · v_k: here a validator's blocks and its result for a round."""
    world = world_with_a_round()
    price = round_price(PARAMS, make_task())
    terms = PARAMS.contributions[Kind.DECISIONS - 1]
    value, _ = scored(world, VALIDATORS[0], Kind.DECISIONS)
    assert value == price // 4 * terms.value // FIXED_ONE
    proposed = world.height // 4
    world.blocks(PARAMS.epoch_blocks - world.height - 1)
    world.block(proposer=0)
    value, pash = scored(world, VALIDATORS[0], Kind.BLOCKS)
    assert value == pash >= proposed * AIOS
    total = sum(each.value for each in contribution(world, VALIDATORS[0]).scores)
    assert total == value + scored(world, VALIDATORS[0], Kind.DECISIONS)[0]


def test_eq_4_pash_is_value_times_reputation_times_impact() -> None:
    world = world_with_a_round(impacts=(15, -5, 3))
    (settled,) = world.found(RoundSettled)
    price = round_price(PARAMS, make_task())
    value = price * PARAMS.contributions[Kind.UPDATES - 1].value // FIXED_ONE
    expected = []
    for impact in (15, 0, 3):
        level = reputation_after(NEWCOMER, is_good=True, amount=price * impact // 30)
        expected.append(value * level // FIXED_ONE * impact // 30)
    assert list(settled.pash) == expected
    by_address = dict(zip(settled.contributors, settled.pash, strict=True))
    for worker in WORKERS:
        assert contribution(world, worker).pash == by_address[worker.address]


def test_an_epoch_pays_in_the_next_block_and_returns_the_rest() -> None:
    world = world_with_a_round()
    world.blocks(PARAMS.epoch_blocks - world.height)
    (closed,) = world.found(EpochClosed)
    pool = sum(kind.amount for kind in closed.kinds)
    assert pool + closed.treasury <= closed.pool <= pool + closed.treasury + 6
    assert world.found(RewardPaid) == []
    world.block()
    paid = world.found(RewardPaid)
    assert {event.contributor for event in paid} == {
        *(each.address for each in VALIDATORS),
        *(each.address for each in WORKERS),
    }
    assert {event.recipient for event in paid} >= {owner.address for owner in OWNERS}
    assert world.found(EpochPaid) == [
        EpochPaid(closed.epoch, Amount(pool - sum(event.amount for event in paid)))
    ]
    assert world.supply.held_by(EPOCH_POOLS) == 0
    assert contribution(world, WORKERS[0]).pash == 0
    assert contribution(world, WORKERS[0]).influence > 0


def test_who_orders_work_from_oneself_loses_at_least_half() -> None:
    """Submitter, workers and panel may be the same person: they get back half of the price."""
    world = world_with_a_round()
    price = round_price(PARAMS, make_task())
    world.blocks(PARAMS.epoch_blocks - world.height + 1)
    ordered = 0
    for who in (*WORKERS, *VALIDATORS):
        payout = contribution(world, who).payout
        assert payout is not None
        ordered += sum(each.pash for each in payout.scores if each.kind is not Kind.BLOCKS)
    assert 0 < ordered <= price


def test_rewards_for_ordered_work_hardly_count_as_influence() -> None:
    """Else influence could be bought with own orders, and would pay for itself."""
    world = world_with_a_round()
    world.blocks(PARAMS.epoch_blocks - world.height + 1)
    found = contribution(world, WORKERS[0])
    assert found.payout is not None
    assert 0 < found.influence <= found.payout.amount // 16 + 1


def test_payment_is_the_same_in_whichever_block_it_comes(monkeypatch: pytest.MonkeyPatch) -> None:
    """One walk pays a few people per block, while some of them already contribute again."""
    paid = []
    for most in (500, 1):
        monkeypatch.setattr(settlement, "PAID_BLOCK_MAX", most)
        world = world_with_a_round()
        world.blocks(PARAMS.epoch_blocks - world.height)
        events = world.blocks(25)
        paid.append(
            {e.contributor: e.amount for e in events if isinstance(e, RewardPaid) and not e.epoch}
        )
        assert next(e.epoch for e in events if isinstance(e, EpochPaid)) == 0
    assert paid[0] == paid[1]
    assert len(paid[0]) == len(VALIDATORS) + len(WORKERS)


def test_who_does_nothing_gets_nothing_and_loses_nothing() -> None:
    world = World()
    world.do((ALICE, Transfer(BOB.address, Amount(5))))
    before = world.balance(BOB.address)
    world.blocks(3 * PARAMS.epoch_blocks)
    assert world.balance(BOB.address) == before
    assert contribution(world, BOB) == Contribution(Sum(0), Sum(0))


def test_a_refused_update_costs_reputation() -> None:
    world = world_with_a_round((Verdict.ACCEPTED, Verdict.MALFORMED, Verdict.ACCEPTED), (10, 10))
    found = [
        each.level
        for worker in WORKERS
        for each in contribution(world, worker).reputations
        if each.kind is Kind.UPDATES
    ]
    assert sum(level < NEWCOMER for level in found) == 1
    assert sum(level > NEWCOMER for level in found) == 2


def test_a_panel_is_credited_by_weight() -> None:
    """Else a validator would earn more by dividing its influence among several."""
    world = World()
    world.register_workers()
    earn(world, VALIDATORS[0], contribution(world, VALIDATORS[0]).influence)
    world.blocks(2 * PARAMS.epoch_blocks)
    task = world.last_id(ALICE, make_task(rounds=1))
    world.block()
    world.train(task, 0, UPDATES)
    world.settle(task, 0, result())
    weights = panel_weights(State(world.state), world.round(task))
    assert len(set(weights.values())) == 2
    whole = sum(weights.values())
    price = round_price(PARAMS, make_task())
    for validator in VALIDATORS[:3]:
        value, _ = scored(world, validator, Kind.DECISIONS)
        assert value == price * weights[validator.address] // whole // 4


def test_a_member_is_paid_for_its_own_result_whenever_it_publishes_it() -> None:
    """But not for one that it may have copied."""
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task(rounds=1))
    world.block()
    world.train(task, 0, UPDATES)
    world.block(*(world.seal(seat, attest(task)) for seat in range(4)))
    world.say(attest(task), 0, 1, 2)
    assert world.found(RoundSettled)
    world.say(attest(task), 3)
    assert len({scored(world, each, Kind.DECISIONS) for each in VALIDATORS}) == 1

    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task(rounds=1))
    world.block()
    world.train(task, 0, UPDATES)
    world.open_attest(task)
    world.say(attest(task), 0, 1, 3)
    world.say(attest(task), 2)
    assert contribution(world, VALIDATORS[3]).reputations == ()
    assert contribution(world, VALIDATORS[2]).reputations


def test_useless_updates_earn_no_reputation() -> None:
    world = world_with_a_round(impacts=(10, 0, -5))
    levels = sorted(contribution(world, each).reputations[0].level for each in WORKERS)
    assert levels[:2] == [NEWCOMER, NEWCOMER]
    assert levels[2] > NEWCOMER


@given(amounts, levels, st.integers(0, 100))
def test_no_term_makes_more_than_the_value(amount: int, level: Fixed, impact: int) -> None:
    value = value_of(amount, Fixed(FIXED_ONE))
    assert 0 <= pash_of(value, level, impact, 100) <= value
    assert pash_of(value, Fixed(0), impact, 100) == 0


@given(st.lists(st.integers(0, 10**18), min_size=1, max_size=20), st.integers(0, 10**18))
def test_a_pool_is_never_overdrawn(pashs: list[int], amount: int) -> None:
    pool = KindPool(Amount(amount), Sum(sum(pashs)))
    for kind in Kind:
        rewards = [reward_of(kind, pool, Sum(pash)) for pash in pashs]
        assert sum(rewards) <= amount
        if kind is not Kind.BLOCKS:
            most = 100 if kind is Kind.STANDING else 2
            assert all(most * each <= pash for each, pash in zip(rewards, pashs, strict=True))


@given(levels, st.lists(st.tuples(st.booleans(), amounts), max_size=50))
def test_reputation_stays_in_its_range_and_recovers_from_everywhere(
    level: Fixed, receipts: list[tuple[bool, int]]
) -> None:
    for is_good, amount in receipts:
        changed = reputation_after(level, is_good=is_good, amount=amount)
        assert 0 <= changed <= FIXED_ONE
        assert abs(changed - level) <= FIXED_ONE * min(amount, MEMORY) // MEMORY
        level = changed
    for _ in range(96):
        level = reputation_after(level, is_good=True, amount=DEFAULT_WORK)
    assert level > FIXED_ONE * 9 // 10


@given(st.lists(st.tuples(st.booleans(), amounts), max_size=30))
def test_reputation_is_the_mean_of_a_beta_posterior(receipts: list[tuple[bool, int]]) -> None:
    """Its counts forget the same part, and always add up to `MEMORY`."""
    level = NEWCOMER
    good = Fraction(MEMORY, 4)
    bad = MEMORY - good
    for number, (is_good, amount) in enumerate(receipts, 1):
        work = min(amount, MEMORY)
        good, bad = (count * (MEMORY - work) / MEMORY for count in (good, bad))
        good, bad = (good + work, bad) if is_good else (good, bad + work)
        level = reputation_after(level, is_good=is_good, amount=amount)
        assert abs(level - FIXED_ONE * good / (good + bad)) <= number


def _rewards(level: Fixed, surcharges: list[int]) -> tuple[int, Fixed]:
    """What a worker earns with these jobs, and its reputation after them."""
    total = 0
    for surcharge in surcharges:
        level = reputation_after(level, is_good=True, amount=surcharge)
        total += pash_of(surcharge, level, 1, 1) // ORDERED_DIVISOR
    return total, level


surcharges = st.integers(AIOS // 10_000, 100 * AIOS)


@given(surcharges, st.integers(1, 100), surcharges, st.integers(0, 100))
def test_a_bought_reputation_costs_more_than_it_earns(
    own: int, own_count: int, surcharge: int, jobs: int
) -> None:
    """Whatever the farmer orders from itself, and whatever its later jobs are worth."""
    back, bought = _rewards(NEWCOMER, [own] * own_count)
    lost = own * own_count - back
    gained = _rewards(bought, [surcharge] * jobs)[0] - _rewards(NEWCOMER, [surcharge] * jobs)[0]
    assert gained < lost


def test_there_are_terms_for_every_kind() -> None:
    assert len(PARAMS.contributions) == len(Kind)


def test_who_had_no_impact_can_return_when_the_old_pool_is_gone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Its scores have no Pash, so no walk has cleared them."""
    monkeypatch.setattr(settlement, "KEPT_POOLS", 2)
    world = world_with_a_round(impacts=(10, 10, 0))
    (idle,) = (each for each in WORKERS if scored(world, each, Kind.UPDATES)[1] == 0)
    world.blocks(5 * PARAMS.epoch_blocks)
    assert EPOCH_POOLS.prefix + epoch_key(0) not in world.state
    task = world.last_id(ALICE, make_task(rounds=1))
    world.block()
    world.train(task, 0, UPDATES, (Verdict.ACCEPTED,) * 3)
    world.settle(task, 0, result(impacts=(10, 10, 10)))
    assert scored(world, idle, Kind.UPDATES)[1] > 0


def test_every_account_is_told_why() -> None:
    world = world_with_a_round(impacts=(15, -5, 3))

    def why(who: KeyPair) -> ContributionView:
        found = get_contribution.answer(world.state, PARAMS, GetContribution(who.address))
        assert found is not None
        return found

    assert why(WORKERS[0]).epoch is None
    world.blocks(PARAMS.epoch_blocks - world.height + 1)
    reasons = [why(each).reason for each in (*WORKERS, VALIDATORS[0], BOB)]
    assert sorted(reasons) == ["never_contributed", "no_pash", "paid", "paid", "paid"]
    payout = why(VALIDATORS[0]).payout
    assert payout is not None
    assert [each.kind for each in payout.kinds] == [Kind.BLOCKS, Kind.DECISIONS]
    assert sum(each.reward or 0 for each in payout.kinds) == payout.amount
    world.blocks(PARAMS.epoch_blocks)
    assert why(WORKERS[0]).reason == "no_work"
