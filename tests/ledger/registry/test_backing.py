"""Who votes with whose influence, and who gets a seat."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.lookup import read_validator
from p2p_aios.ledger.money.records import ACCOUNTS
from p2p_aios.ledger.registry.backing import (
    contribution_of,
    influence_of,
    represented_by,
)
from p2p_aios.ledger.registry.committees import CAPPED_SEATS_MIN, SEAT_DIVISOR, elect
from p2p_aios.ledger.registry.records import VALIDATOR_INDEX, VALIDATORS, Validator, epoch_key
from p2p_aios.ledger.scores.payday import pay_due
from p2p_aios.ledger.scores.records import EPOCH_POOLS, EpochPool
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, KindScore
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import Edition
from p2p_aios.types.contribution import Kind, KindPool
from p2p_aios.types.registry import BackValidator, RetireValidator
from p2p_aios.units import Address, Amount, Epoch, Sum
from tests.examples import examples
from tests.ledger.activation.test_new_versions import activate
from tests.ledger.registry.test_registration import NEWCOMER, registration_of, seated
from tests.ledger.world import ALICE, BOB, PARAMS, World, key
from tests.ledger.world import VALIDATORS as FOUNDERS

PEOPLE = [ALICE, BOB, NEWCOMER, *FOUNDERS]
people = st.sampled_from(PEOPLE)


def settle(env: Environment, who: Address, influence: int) -> None:
    """Settle an epoch in which only `who` has worked, but create no coins."""
    state, epoch = env.state, Epoch(2**40)
    found, accounts = contribution_of(state, who), [who]
    accounts += [state.require(VALIDATORS, who).owner] if state.get(VALIDATORS, who) else []
    before = [(account, state.get(ACCOUNTS, account)) for account in accounts]
    work = (KindScore(Kind.BLOCKS, Sum(influence), Sum(influence)),)
    pool = KindPool(Amount(influence), Sum(influence))
    state.put(CONTRIBUTIONS, who, replace(found, reward=None, epoch=epoch, work=work))
    state.put(EPOCH_POOLS, epoch_key(epoch), EpochPool((pool,) * len(Kind), pool.amount))
    pay_due(env, (who,))
    assert state.require(EPOCH_POOLS, epoch_key(epoch)).left == 0
    state.put(EPOCH_POOLS, epoch_key(epoch), None)
    for account, record in before:
        state.put(ACCOUNTS, account, record)


def earn(world: World, who: KeyPair, influence: int) -> None:
    env = Environment(world.context(), State(world.state))
    settle(env, who.address, influence)
    world.state |= {full: value for full, value in env.state.writes().items() if value is not None}


def weight_of(world: World, who: KeyPair) -> int:
    validator = read_validator(world.state, who.address)
    assert validator is not None
    return validator.influence


@examples(30)
@given(
    st.lists(
        st.one_of(
            st.tuples(people, st.integers(1, 10**18)),
            st.tuples(
                people, st.builds(BackValidator, st.none() | people.map(lambda k: k.address))
            ),
            st.tuples(people, st.just(RetireValidator())),
            people.map(lambda who: (who, registration_of(who))),
        ),
        max_size=12,
    )
)
def test_each_influence_counts_once(steps: list[tuple[KeyPair, object]]) -> None:
    """A validator has exactly the influence of those that it represents, whatever happens."""
    world = World(chapters=FIRST_EDITIONS)
    world.audit_each_block = False
    world.fund(NEWCOMER, *FOUNDERS)
    for who, step in steps:
        if isinstance(step, int):
            earn(world, who, step)
        else:
            world.do((who, step))  # type: ignore[arg-type]
    assert not any(missing_influence(world))


def missing_influence(world: World) -> list[int]:
    state = State(world.state)
    expected = dict.fromkeys(state.require(VALIDATOR_INDEX).addresses, 0)
    for full in [full for full in world.state if full[:1] == CONTRIBUTIONS.prefix]:
        address = Address(full[1:])
        chosen = represented_by(state, address)
        if chosen is not None:
            expected[chosen.address] += influence_of(state, address)
    return [due - state.require(VALIDATORS, address).influence for address, due in expected.items()]


@pytest.mark.parametrize("adopted_after", [0, 1, 2, 3, None])
def test_a_backer_that_was_a_validator_takes_its_influence_once(adopted_after: int | None) -> None:
    """Version 1 must go on taking it twice, because stored chains have that."""
    world = World()
    world.audit_each_block = False
    world.fund(NEWCOMER)
    earn(world, NEWCOMER, 1000)
    earn(world, FOUNDERS[0], 5000)
    backing, registration = BackValidator(FOUNDERS[0].address), registration_of(NEWCOMER)
    for step, action in enumerate((backing, registration, RetireValidator(), BackValidator(None))):
        world.do((NEWCOMER, action))
        if step == adopted_after:
            activate(world, Edition("registry", 2))
    lost = influence_of(State(world.state), NEWCOMER.address) if adopted_after is None else 0
    assert sum(map(abs, missing_influence(world))) == lost


def test_backers_seat_a_newcomer_two_epochs_later() -> None:
    world = World()
    world.fund(NEWCOMER)
    world.last_id(NEWCOMER, registration_of(NEWCOMER))
    earn(world, ALICE, weight_of(world, FOUNDERS[0]))
    world.blocks(PARAMS.epoch_blocks)
    assert NEWCOMER.address not in seated(world, 2)
    world.last_id(ALICE, BackValidator(NEWCOMER.address))
    world.blocks(PARAMS.epoch_blocks)
    assert NEWCOMER.address in seated(world, 3)
    world.last_id(ALICE, BackValidator(None))
    world.blocks(PARAMS.epoch_blocks)
    assert NEWCOMER.address not in seated(world, 4)


@pytest.mark.parametrize(
    ("sender", "chosen", "code"),
    [
        (ALICE, BOB, "unknown_validator"),
        (ALICE, None, "backing_unchanged"),
        (FOUNDERS[0], FOUNDERS[1], "backer_is_validator"),
    ],
)
def test_backings_that_do_not_count_are_refused(
    sender: KeyPair, chosen: KeyPair | None, code: str
) -> None:
    world = World()
    world.fund(sender)
    assert world.do((sender, BackValidator(chosen and chosen.address))) == (code,)


def validators(influences: list[int]) -> list[Validator]:
    some = read_validator(World().state, FOUNDERS[0].address)
    assert some is not None
    return [
        replace(some, address=key(f"candidate {number}").address, influence=Sum(influence))
        for number, influence in enumerate(influences)
    ]


@given(st.lists(st.integers(0, 2**100), min_size=1, max_size=90), st.integers(1, 64))
def test_the_most_influential_get_the_seats(influences: list[int], seats_max: int) -> None:
    candidates = validators(influences)
    members = elect(candidates, seats_max)
    chosen = {member.address for member in members}
    assert [member.address for member in members] == sorted(chosen)
    assert min(seats_max, CAPPED_SEATS_MIN, len(candidates)) <= len(chosen) <= seats_max
    inside = [each.influence for each in candidates if each.address in chosen]
    outside = [each.influence for each in candidates if each.address not in chosen]
    assert not outside or max(outside) <= min(inside)
    if len(chosen) > CAPPED_SEATS_MIN:
        assert min(inside) * SEAT_DIVISOR >= sum(influences)
    if len(chosen) >= CAPPED_SEATS_MIN:
        weights = [member.weight for member in members]
        assert 10 * max(weights) <= 3 * sum(weights)
