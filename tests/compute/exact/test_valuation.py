"""What the updates of a round were worth: the rules that every valuation must follow."""

from collections.abc import Sequence
from functools import cache
from itertools import combinations
from math import factorial

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from scipy.stats import spearmanr
from threadpoolctl import threadpool_limits

from compute.exact.quantize import INT32_MAX, INT32_MIN, Int32s, saturate
from compute.exact.shard import Shard, make_shard
from compute.models.evaluate import evaluate
from compute.valuation.measure import Valuation, measure, reason_of
from compute.valuation.novelty import remove_known
from compute.valuation.shapley import draw_orders, shapley_values
from compute.valuation.values import VALUE_BITS
from p2p_aios.types.learning import Reason
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, count_parameters
from p2p_aios.types.workload import ORDER_PAIRS

SPEC = ModelSpec(ModelKind.MLP, (3, 4, 2), Activation.RELU)
SIZE = count_parameters(SPEC)
SEED = b"\x07" * 32


@cache
def rows(seed: int = 1) -> Shard:
    random = np.random.default_rng(seed)
    y = random.integers(0, 2, 40)
    return make_shard(random.normal(size=(40, 3)) + y[:, np.newaxis], y)


def vectors(count: int, seed: int, spread: int = 1 << 22) -> list[Int32s]:
    random = np.random.default_rng(seed)
    return list(random.integers(-spread, spread, (count, SIZE)).astype(np.int32))


def value(model: Int32s) -> int:
    score = evaluate(SPEC, model, rows())
    return (-score.loss << (VALUE_BITS - 24)) // score.rows


def worst() -> Int32s:
    """A model that is worse than any in these tests. With it, the limit never applies."""
    model = np.zeros(SIZE, np.int32)
    model[-2:] = INT32_MAX, INT32_MIN
    return model


def valuation(
    model: Int32s,
    parts: Sequence[Int32s],
    known: Sequence[Int32s] = (),
    earlier: Int32s | None = None,
    shards: Sequence[Shard] = (),
) -> Valuation:
    return measure(
        SPEC,
        model,
        parts,
        known=known,
        earlier=[worst() if earlier is None else earlier],
        shards=shards or [rows()],
        seed=SEED,
    )


@given(st.integers(0, 2**32))
def test_the_sum_is_the_value_of_all_parts_together(seed: int) -> None:
    model, *parts = vectors(6, seed)
    before = saturate(model - np.sum(parts, axis=0, dtype=np.int64))
    difference = value(model) - value(before) - sum(valuation(model, parts).impacts)
    assert 0 <= difference <= len(parts), "each impact is rounded down by less than 1"


@given(st.integers(0, 2**32), st.permutations(range(5)))
def test_the_order_of_the_seats_makes_no_difference(seed: int, order: list[int]) -> None:
    model, *parts = vectors(6, seed)
    found = valuation(model, parts, vectors(3, seed + 1)).impacts
    moved = valuation(model, [parts[seat] for seat in order], vectors(3, seed + 1)).impacts
    assert moved == tuple(found[seat] for seat in order)


@given(st.integers(0, 2**32))
def test_equal_updates_are_worth_the_same(seed: int) -> None:
    model, *parts = vectors(6, seed, spread=1 << 25)
    found = valuation(model, [*parts, parts[0], parts[3]]).impacts
    assert (found[0], found[3]) == found[5:]


def test_an_update_that_changes_nothing_is_worth_nothing() -> None:
    model, *parts = vectors(6, 3)
    parts[2][:] = 0
    found = valuation(model, parts, vectors(3, 4))
    assert found.impacts[2] == 0
    assert reason_of(found, 2) is Reason.NO_CHANGE


def test_a_published_update_is_worth_nothing_when_it_comes_again() -> None:
    model, *parts = vectors(6, 5)
    known = vectors(3, 6)
    parts[1] = known[2] // 5
    left = remove_known(parts, known)
    assert np.abs(left[1]).max() < np.abs(parts[1]).max() / 1000
    assert np.abs(left[0]).max() > np.abs(parts[0]).max() / 2
    found = valuation(model, parts, known)
    assert abs(found.impacts[1]) < max(found.impacts) / 100
    assert found.news[1] == 0


def test_a_long_vector_does_not_hide_the_others() -> None:
    short, long = vectors(1, 1, 1 << 16)[0], vectors(1, 2, 1 << 30)[0]
    (left,) = remove_known([short], [long, short])
    assert np.abs(left).max() <= 1 << 7


def test_projection_is_that_of_least_squares() -> None:
    parts, known = vectors(4, 1), vectors(5, 2)
    span = np.array(known, np.float64).T
    for part, left in zip(parts, remove_known(parts, known), strict=True):
        solution, *_ = np.linalg.lstsq(span, part.astype(np.float64), rcond=None)
        assert np.abs(part - span @ solution - left).max() < 1e-3 * np.abs(part).max()


def test_positive_impacts_never_exceed_the_gain_over_earlier_models() -> None:
    model, *parts = vectors(6, 8)
    free = valuation(model, parts)
    best = next(seat for seat, impact in enumerate(free.impacts) if impact > 0)
    found = valuation(model, parts, earlier=model)
    assert max(found.impacts) == found.gain == 0
    assert found.reference > 0
    assert reason_of(free, best) is Reason.EARNED
    assert reason_of(found, best) is Reason.MODEL_NOT_BETTER


def test_one_owner_of_test_rows_cannot_raise_an_impact_alone() -> None:
    """The median counts. With three owners, the two others agree about the update."""
    model, *parts = vectors(6, 9)
    honest = [rows(2), rows(3)]
    forged = Shard(rows(4).features, 1 - rows(4).labels)
    every = [valuation(model, parts, shards=[shard]).impacts for shard in (*honest, forged)]
    found = valuation(model, parts, shards=[*honest, forged]).impacts
    assert found == tuple(sorted(each)[1] for each in zip(*every, strict=True))


@pytest.mark.parametrize("extreme", [INT32_MIN, INT32_MAX])
def test_extremes_of_int32_are_measured(extreme: int) -> None:
    parts = [np.full(SIZE, extreme, np.int32) for _ in range(3)]
    model = np.full(SIZE, INT32_MAX, np.int32)
    found = valuation(model, parts, [*vectors(2, 9), np.full(SIZE, INT32_MIN, np.int32)])
    assert len(set(found.impacts)) == 1
    assert all(abs(each) < 1 << 42 for each in found.impacts)


def test_a_round_without_accepted_updates_has_no_impacts() -> None:
    assert valuation(worst(), []).impacts == ()


def test_golden_values() -> None:
    """If these change, nodes with another version attest other results."""
    model, *parts = vectors(6, 10)
    for threads in (1, 2):
        with threadpool_limits(threads):
            found = valuation(model, parts, vectors(4, 11))
        assert found == GOLDEN


@pytest.mark.parametrize("seed", range(5))
def test_estimates_come_near_exact_shapley_values(seed: int) -> None:
    """With 8 participants, one can sum over all 256 coalitions."""
    model, *parts = vectors(9, seed, spread=1 << 20)
    seats = range(len(parts))
    values: dict[frozenset[int], int] = {}
    for size in range(len(parts) + 1):
        for coalition in map(frozenset, combinations(seats, size)):
            others = [part for seat, part in enumerate(parts) if seat not in coalition]
            values[coalition] = value(saturate(model - np.sum(others, axis=0, dtype=np.int64)))
    exact = [exact_shapley_value(seat, values) for seat in seats]
    orders = draw_orders([part.tobytes() for part in parts], SEED, ORDER_PAIRS)
    found = shapley_values(orders, values)
    assert np.abs(np.subtract(found, exact)).max() < 0.2 * np.abs(exact).max()
    assert spearmanr(found, exact).statistic > 0.9


def exact_shapley_value(seat: int, values: dict[frozenset[int], int]) -> float:
    """Shapley (1953), eq. (13): the sum over all coalitions without this participant."""
    count = max(map(len, values))
    return sum(
        factorial(len(others))
        * factorial(count - 1 - len(others))
        * (values[others | {seat}] - own)
        for others, own in values.items()
        if seat not in others
    ) / factorial(count)


GOLDEN = Valuation(
    impacts=(115052762, 68097145, 106699484, -29112552, -36144661),
    reference=7730941131,
    gain=491879937753,
    news=(827, 960, 884, 840, 819),
)
