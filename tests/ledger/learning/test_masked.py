"""Masked rounds: drop-outs in every step, lost groups, garbage, and the terms of a task."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.budgets import BUDGETS, GetBudget, get_budget, record_budget
from p2p_aios.ledger.learning.debts import read_debts
from p2p_aios.ledger.learning.mask_groups import SHARES
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.ledger.learning.queries import view_round
from p2p_aios.ledger.learning.reasons import BondState
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.learning.tasks import check_task
from p2p_aios.ledger.state import State
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION, Aggregation, AggregationRule
from p2p_aios.types.learning import (
    CancelTask,
    CommitUpdate,
    DeclineSeat,
    NamedContributor,
    SealResult,
    SeatRefusal,
)
from p2p_aios.types.masking import AdvertiseKeys, Masking, MaskStep, ShareSeeds, UnmaskSum
from p2p_aios.types.model import ModelKind, ModelSpec, Optimizer, TrainingPlan
from p2p_aios.types.privacy import BudgetStatement, Guarantee, cost_of
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.learning.masked_round import GUARANTEE, MaskedRound, masked_task
from tests.ledger.world import ALICE, PARAMS, WORKERS, attest, key, result

KEYS, SHARING, INPUT, UNMASK, _ = MaskStep


def reasons(played):
    return [seat.reason for seat in view_round(played.record).seats]


def bonds(played):
    return [seat.bond for seat in view_round(played.record).seats]


def assert_mean(model, played, places):
    np.testing.assert_allclose(model, np.mean([played.updates[p] for p in places], 0), atol=8)


def test_a_round_survives_a_drop_out_in_every_step():
    played = MaskedRound(8).play({0: KEYS, 1: SHARING, 2: INPUT, 4: UNMASK}, unserved=[3])
    assert_mean(played.settle(), played, [4, 5, 6, 7])
    missed = ["uncommitted", "uncommitted", "unrevealed", "unavailable"]
    assert reasons(played) == [*(f"update_{why}" for why in missed), *["earned"] * 4]
    assert bonds(played) == [BondState.NONE] * 2 + [BondState.LOST] * 2 + [BondState.RETURNED] * 4
    assert len({seat.paid for seat in played.record.accepted} - {0}) == 1
    assert not any(name.startswith(SHARES.prefix) for name in played.world.state)


@pytest.mark.parametrize("step", [KEYS, SHARING, INPUT, None, UNMASK])
def test_below_the_threshold_the_round_refunds_and_reveals_nothing(step):
    played = MaskedRound(4, rounds=1)
    before = played.world.balance(ALICE.address)
    played.play({0: step, 1: step}) if step else played.play(unserved=[0, 1])
    record = played.record
    assert (record.phase, record.code) == (RoundPhase.VOIDED, "too_few_updates")
    assert not any(seat.mask.seed or seat.paid for seat in record.seats)
    assert played.world.balance(ALICE.address) - before == played.spec.budget
    assert reasons(played)[2:] == ["too_few_updates"] * 2
    assert BondState.LOST not in bonds(played)[2:]
    if step is not UNMASK:
        shares = UnmaskSum(played.task, 0, bytes(64))
        assert played.world.do((played.keys[3], shares)) == ("step_not_awaited",)


@pytest.mark.parametrize("step", [KEYS, SHARING, INPUT, UNMASK])
def test_a_lost_group_does_not_stop_the_others(step):
    played = MaskedRound(6, 2).play({1: step})
    assert_mean(played.settle(), played, [0, 2, 4])
    assert [reasons(played)[place] for place in (0, 3, 5)] == ["earned", "sum_hidden", "sum_hidden"]
    assert BondState.LOST not in bonds(played)[2:]


@pytest.mark.parametrize("kind", [ShareSeeds, UnmaskSum, None])
def test_a_garbage_sum_is_left_out_and_costs_no_bond_and_no_debt(kind):
    def spoil(place, action):
        is_spoiled = place == 0 and type(action) is kind
        return (
            replace(action, shares=Random(0).randbytes(len(action.shares)))
            if is_spoiled
            else action
        )

    played = MaskedRound(6, 2)
    if kind is None:
        played.updates[0] = np.frombuffer(Random(0).randbytes(72), np.int32)
    assert_mean(played.play(change=spoil).settle(), played, [1, 3, 5])
    assert reasons(played) == ["sum_garbage", "earned"] * 3
    assert set(bonds(played)) == {BondState.RETURNED}
    assert not read_debts(State(played.world.state), played.task)


@pytest.mark.parametrize(("groups", "hostile"), [(3, 1), (5, 2)])
def test_a_garbage_sum_does_not_stop_a_rule_that_counts_on_all_groups(groups, hostile):
    rule = Aggregation(AggregationRule.TRIMMED_MEAN, hostile=hostile)
    played = MaskedRound(3 * groups, groups, aggregation=rule, updates_min=2 * hostile + 1)
    played.updates[0][:] = 2**31 - 1
    assert played.play().settle()[8] == pytest.approx(played.updates[1][8], rel=0.03)


def test_no_stated_rows_make_one_update_the_whole_sum():
    members = [key(f"member {number}").address for number in range(3)]
    played = MaskedRound(3, contributors=tuple(map(NamedContributor, members, (1, 2, 10**9))))
    assert sorted(seat.weight // AIOS for seat in played.record.seats) == [1, 2, 4]


def test_statements_in_another_order_are_not_counted_twice():
    task, state = masked_task(WORKERS, has_guarantee=True), State({})
    cost = cost_of(task.protection, 1)
    for stated, spent in ((2, 2), (1, 2), (0, 3)):
        record_budget(state, ALICE.address, task, BudgetStatement(stated * cost, None))
        assert state.require(BUDGETS, ALICE.address).spent == spent * cost


def test_only_a_masked_update_counts_and_keeps_the_limit_that_came_with_the_keys():
    def state_limit(_, action):
        is_keys = isinstance(action, AdvertiseKeys)
        return replace(action, budget=BudgetStatement(0, GUARANTEE)) if is_keys else action

    played = MaskedRound(5, has_guarantee=True).play({0: SHARING, 1: INPUT}, change=state_limit)
    records = [State(played.world.state).require(BUDGETS, each.address) for each in played.keys]
    assert [record.spent for record in records] == [0, 0, *[cost_of(played.spec.protection, 1)] * 3]
    assert {record.limit for record in records} == {GUARANTEE}


def test_if_all_is_garbage_the_model_stays():
    played = MaskedRound(3)
    played.updates[0][:] = 2**31 - 1
    assert not played.play().settle().any()
    assert not any(seat.paid for seat in played.record.seats)


def test_a_hostile_sum_within_the_limit_is_screened_out_without_a_debt():
    played = MaskedRound(9, 3, aggregation=DEFAULT_AGGREGATION)
    played.updates[0] *= -11
    assert played.play().settle()[8] == pytest.approx(played.updates[1][8], rel=0.02)
    assert [bool(seat.paid) for seat in played.record.seats] == [False, True, True] * 3
    assert not read_debts(State(played.world.state), played.task)


def test_each_step_takes_only_what_it_waits_for():
    played = MaskedRound(4)
    world, task, (first, second, *_) = played.world, played.task, played.keys
    keys, decline = played.action(0), DeclineSeat(task, 0, SeatRefusal("no", "", is_final=False))
    for action in (CommitUpdate(task, 0, ZERO_HASH), ShareSeeds(task, 0, bytes(48))):
        assert world.do((first, action)) == ("step_not_awaited",)
    assert world.do((first, keys), (second, decline), (ALICE, keys)) == ("ok", "ok", "not_seated")
    assert world.do((first, decline), (second, keys)) == ("step_not_awaited",) * 2
    played.play(until=SHARING)
    assert world.do((first, ShareSeeds(task, 0, bytes(48)))) == ("shares_malformed",)
    played.play(until=UNMASK)
    assert world.do((first, UnmaskSum(task, 0, bytes(16)))) == ("shares_malformed",)
    with pytest.raises(Invalid, match="round_not_sealing"):
        world.say(SealResult(task, 0, ZERO_HASH), 0)
    played.play()
    world.open_attest(task, 0, harmful := result(impacts=(10, 10, -10)))
    with pytest.raises(Invalid, match="attestation_malformed"):
        world.say(attest(task, 0, harmful), 0)


def test_shares_that_are_no_longer_needed_are_taken_once():
    played = MaskedRound(4).play(until=UNMASK)
    late = played.action(0)
    played.play({0: UNMASK}).settle()
    assert [played.world.do((played.keys[0], late)) for _ in "12"] == [
        ("ok",),
        ("step_not_awaited",),
    ]


def test_a_cancelled_task_returns_the_bonds_of_those_who_have_shared():
    played = MaskedRound(3).play(until=SHARING)
    assert played.world.do((played.keys[0], played.action(0))) == ("ok",)
    assert played.world.do((ALICE, CancelTask(played.task))) == ("ok",)
    assert (bonds(played)[0], played.record.bonds) == (BondState.RETURNED, 0)


def test_the_chain_records_the_budget_and_the_model_has_the_guarantee():
    played = MaskedRound(3, has_guarantee=True, rounds=1)
    world, cost = played.world, cost_of(played.spec.protection, 1)
    for place, spent in ((0, 0), (1, 5 * cost)):
        played.budget = BudgetStatement(spent, GUARANTEE)
        world.do((played.keys[place], played.action(place)))
    played.budget = None
    played.play().settle()
    found = [
        get_budget.answer(world.state, PARAMS, GetBudget(each.address)) for each in played.keys
    ]
    assert [each.spent for each in found] == [cost, 5 * cost, cost]
    assert [each.limit for each in found] == [GUARANTEE, GUARANTEE, None]
    assert get_model.answer(world.state, PARAMS, GetModel(1)).guarantee == GUARANTEE


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"rounds": 4}, "guarantee_false"),
        ({"guarantee": Guarantee(10**9, 10**11)}, "guarantee_false"),
        ({"protection": None, "masking": None}, "guarantee_false"),
        ({"contributors": ()}, "names its contributors"),
        ({"masking": Masking(1, 3, 2)}, "exceed the colluders"),
        ({"masking": Masking(2, 3, 1)}, "too few for these groups"),
        ({"seats": 65}, "at most 64 members"),
        ({"momentum": 1}, "no momentum"),
        ({"update_limit": 2**28 + 1}, "garbage"),
        ({"model": ModelSpec(ModelKind.TORCH, (8, 2), module="a:B", size=9)}, "PyTorch"),
        ({"plan": TrainingPlan(3, 16, 1), "rounds": 1}, "one step"),
        ({"plan": TrainingPlan(1, 16, 1, Optimizer.ADAM)}, "one step"),
        ({"aggregation": Aggregation(AggregationRule.KRUM, hostile=1)}, "hostile_too_many"),
    ],
)
def test_the_chain_refuses_terms_that_do_not_hold(changes, why):
    task = masked_task(WORKERS, has_guarantee=True)
    check_task(PARAMS, task)
    with pytest.raises(Invalid, match=why):
        check_task(PARAMS, replace(task, **changes))
