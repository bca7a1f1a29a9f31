"""Screening leaves out updates that harm the model on the test rows, and only them."""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from compute.exact.aggregation.aggregate import aggregate
from compute.exact.quantize import Int32s
from compute.exact.shard import Shard, make_shard
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.training.local import train_update
from compute.valuation.screening import RoundUpdates, Screened, combine_updates
from p2p_aios.types.aggregation import Aggregation, AggregationRule, Preparation
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import Hash

SPEC = ModelSpec(ModelKind.MLP, (3, 4, 2), Activation.RELU)
BASE = initial_parameters(SPEC, b"screening")
PLAN = TrainingPlan(epochs=2, batch=16, learning_rate=200_000_000)
SEED = Hash(b"\x07" * 32)
SCREENED_MEAN = Aggregation(AggregationRule.MEAN, (Preparation.SCREENING,))


def data(seed: int) -> LocalData:
    random = np.random.default_rng(seed)
    y = random.integers(0, 2, 60)
    return LocalData((random.normal(size=(60, 3)) + 2 * y[:, None]).astype(np.float32), y)


@cache
def rows() -> Shard:
    return make_shard(data(99).x, data(99).y)


def wrong_rows() -> Shard:
    return Shard(rows().features, 1 - rows().labels)


@cache
def submitted(hostile: int = 2) -> RoundUpdates:
    """Seven updates. The first ones are hostile."""
    updates = np.stack([train_update(SPEC, PLAN, BASE, data(n), bytes(32)) for n in range(7)])
    updates[:hostile] *= -3
    return RoundUpdates(SCREENED_MEAN, SPEC, BASE, updates, (1,) * 7, SEED)


def loss(found: Screened) -> int:
    return evaluate(SPEC, found.model, rows()).loss


def test_hostile_updates_are_left_out_and_the_rule_combines_the_others() -> None:
    given = submitted()
    found = combine_updates(given, [rows()])
    assert found.kept == (2, 3, 4, 5, 6)
    rest = aggregate(SCREENED_MEAN, given.updates[2:], (1,) * 5, SEED)
    assert np.array_equal(found.combined.delta, rest.delta)
    assert np.array_equal(found.combined.parts()[2:], rest.parts())


def test_parts_and_centre_are_the_aggregate_and_others_have_no_part() -> None:
    found = combine_updates(submitted(), [rows()]).combined
    whole = found.parts().sum(axis=0, dtype=np.int64) + found.centre()
    assert np.array_equal(whole, found.delta)
    assert not found.parts()[:2].any()
    assert not found.part(0).any()


def test_without_screening_all_updates_count() -> None:
    plain = replace(submitted(), aggregation=Aggregation(AggregationRule.MEAN))
    found = combine_updates(plain, [rows()])
    assert found.kept == tuple(range(7))
    assert loss(combine_updates(submitted(), [rows()])) < loss(found)


def test_the_order_of_the_seats_makes_no_difference() -> None:
    given = submitted()
    turned = replace(given, updates=np.ascontiguousarray(given.updates[::-1]))
    found, other = (combine_updates(each, [rows()]) for each in (given, turned))
    assert np.array_equal(found.model, other.model)
    assert [6 - seat for seat in other.kept[::-1]] == [*found.kept]


def test_one_owner_of_test_rows_decides_nothing() -> None:
    found = combine_updates(submitted(), [rows(), wrong_rows(), rows()])
    assert found.kept == (2, 3, 4, 5, 6)


@pytest.mark.parametrize("weights", [(1,) * 7, (1, 1, 1, 1, 1, 1, 7), (5, 1, 1, 1, 1, 1, 1)])
def test_wrong_test_rows_cannot_remove_most_of_the_weight(weights: tuple[int, ...]) -> None:
    found = combine_updates(replace(submitted(0), weights=weights), [wrong_rows()])
    assert 2 * sum(weights[seat] for seat in found.kept) > sum(weights)


def test_the_rule_keeps_as_many_updates_as_it_needs() -> None:
    krum = Aggregation(AggregationRule.KRUM, (Preparation.SCREENING,), hostile=3)
    found = combine_updates(replace(submitted(), aggregation=krum), [rows()])
    assert found.kept == tuple(range(7))


def test_a_repeated_poison_is_found_again() -> None:
    """Harm counts as a whole, also if everybody knows this update from the last round."""
    given = submitted()
    base: Int32s = combine_updates(given, [rows()]).model
    assert combine_updates(replace(given, base=base), [rows()]).kept[0] == 2
