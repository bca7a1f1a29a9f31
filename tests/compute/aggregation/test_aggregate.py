"""What holds for every rule with every preparation."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from compute.exact import products
from compute.exact.aggregation import combination, ranking
from compute.exact.aggregation.aggregate import Aggregate, aggregate
from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from tests.compute.aggregation.examples import (
    SEED,
    all_aggregations,
    as_updates,
    fixed_updates,
    tables,
)
from tests.examples import examples

AGGREGATIONS = all_aggregations(9)
EACH = pytest.mark.parametrize(
    "aggregation",
    AGGREGATIONS,
    ids=lambda a: "-".join(each.name.lower() for each in (a.rule, *a.preparations)),
)
EVEN = [1] * 9
UNEVEN = [3, 1, 1, 2, 5, 1, 1, 1, 2]


def total_of(found: Aggregate) -> list[int]:
    parts = found.parts().astype(np.int64)
    return (parts.sum(axis=0) + found.centre()).tolist()  # type: ignore[no-any-return]


@EACH
@examples(20)
@given(order=st.permutations(range(9)), weights=st.sampled_from([EVEN, UNEVEN]))
def test_the_order_of_the_seats_moves_only_the_parts(
    aggregation: Aggregation, order: list[int], weights: list[int]
) -> None:
    updates = fixed_updates(9, 7)
    first = aggregate(aggregation, updates, weights, SEED)
    second = aggregate(aggregation, updates[order], [weights[i] for i in order], SEED)
    assert first.delta.tobytes() == second.delta.tobytes()
    assert np.array_equal(first.parts()[order], second.parts())


@pytest.mark.parametrize("rule", AggregationRule, ids=lambda rule: rule.name.lower())
@examples(20)
@given(rows=tables(least=9), weights=st.sampled_from([EVEN, UNEVEN]))
def test_parts_and_centre_add_up(
    rule: AggregationRule, rows: list[list[int]], weights: list[int]
) -> None:
    """The rows may be equal, or as large as int32 allows. Drawing them takes longer than the
    check, so all preparations get the same ones."""
    for aggregation in AGGREGATIONS:
        if aggregation.rule is rule:
            check_parts(aggregation, rows, weights)


def check_parts(aggregation: Aggregation, rows: list[list[int]], weights: list[int]) -> None:
    updates = as_updates(rows)
    found = aggregate(aggregation, updates, weights, SEED)
    assert total_of(found) == found.delta.tolist()
    lowest, highest = np.minimum(updates.min(axis=0), 0), np.maximum(updates.max(axis=0), 0)
    assert (lowest <= found.delta).all()
    assert (found.delta <= highest).all()
    parts = found.parts()
    assert (np.abs(parts.astype(np.int64)) <= np.abs(updates.astype(np.int64))).all()
    assert (parts.astype(np.int64) * updates >= 0).all()


@EACH
def test_equal_updates_are_the_aggregate(aggregation: Aggregation) -> None:
    updates = np.tile(np.array([5, -70_000, 0, 1], np.int32), (9, 1))
    found = aggregate(aggregation, updates, EVEN, SEED)
    assert np.array_equal(found.delta, updates[0])
    assert np.abs(found.centre()).max() <= 9, "all of it belongs to the seats"


@EACH
def test_the_size_of_the_blocks_changes_nothing(
    aggregation: Aggregation, monkeypatch: pytest.MonkeyPatch
) -> None:
    updates = fixed_updates(9, 23, bits=30)
    expected = aggregate(aggregation, updates, UNEVEN, SEED)
    monkeypatch.setattr(products, "BLOCK_COLUMNS", 5)
    monkeypatch.setattr(ranking, "_COLUMNS", 4)
    monkeypatch.setattr(combination, "_COLUMNS", 7)
    found = aggregate(aggregation, updates, UNEVEN, SEED)
    assert np.array_equal(found.delta, expected.delta)
    assert np.array_equal(found.parts(), expected.parts())


@pytest.mark.parametrize(
    "rule", [AggregationRule.MEDIAN, AggregationRule.TRIMMED_MEAN, AggregationRule.MEAMED]
)
@given(rows=tables(least=5), data=st.data())
def test_a_hostile_minority_cannot_leave_the_honest_range(
    rule: AggregationRule, rows: list[list[int]], data: st.DataObject
) -> None:
    hostile = data.draw(st.integers(1, (len(rows) - 1) // 2))
    updates = as_updates(rows)
    found = aggregate(Aggregation(rule, hostile=hostile), updates, [1] * len(rows), SEED).delta
    if rule is AggregationRule.MEAMED:
        # It keeps up to f hostile values, but each is as near to the median as an honest one.
        reach = 2 * (updates[hostile:].max(axis=0).astype(int) - updates[hostile:].min(axis=0)) + 1
    else:
        reach = np.zeros(updates.shape[1], int)
    assert (updates[hostile:].min(axis=0) - reach <= found).all()
    assert (found <= updates[hostile:].max(axis=0) + reach).all()


def test_an_impossible_combination_is_refused() -> None:
    with pytest.raises(Invalid) as caught:
        aggregate(
            Aggregation(AggregationRule.MEDIAN, hostile=2), fixed_updates(4, 2), [1] * 4, SEED
        )
    assert caught.value.code == "hostile_too_many"
