"""The intervals, beside SciPy, published examples, and how often they hold."""

import random
from functools import partial

import numpy as np
import pytest
from scipy.stats import binomtest, norm

from p2p_aios.ledger.fairness.intervals import (
    QUANTILES,
    estimate_gap,
    estimate_mean,
    estimate_share,
)
from p2p_aios.types.fairness import REPORTED_GROUPS_MAX

ONE = 10**6


def gap_of(*shares):
    return estimate_gap([partial(estimate_share, hits, rows) for hits, rows in shares])


def test_the_quantiles_are_those_of_the_normal_distribution():
    exact = norm.isf(0.025 / 2.0 ** np.arange(len(QUANTILES))) * ONE
    assert np.ceil(exact).tolist() == list(QUANTILES)
    assert 2 ** (len(QUANTILES) - 1) >= REPORTED_GROUPS_MAX * (REPORTED_GROUPS_MAX - 1)


def test_a_share_has_the_interval_of_wilson_rounded_outwards():
    chance = random.Random(1)
    sizes = [chance.choice((1, 2, 30, 1000, 2**22)) for _ in range(60)]
    for hits, rows in [(0, 1), (9, 9), *((chance.randint(0, rows), rows) for rows in sizes)]:
        ours, theirs = (
            estimate_share(hits, rows),
            binomtest(hits, rows).proportion_ci(0.95, "wilson"),
        )
        assert ours.low <= ours.value <= ours.high
        assert -1e-6 <= theirs.low * ONE - ours.low <= 1.01
        assert -1e-6 <= ours.high - theirs.high * ONE <= 1.01
    assert estimate_share(0, 0) is None


@pytest.mark.parametrize(
    ("a", "b", "low", "high"),
    [
        ((56, 70), (48, 80), 0.0524, 0.3339),
        ((9, 10), (3, 10), 0.1705, 0.8090),
        ((5, 56), (0, 29), 0, 0.1926),
        ((10, 10), (0, 20), 0.6791, 1),
    ],
)
def test_a_gap_of_two_groups_is_as_in_table_2_of_newcombe(a, b, low, high):
    gap = gap_of(a, b)
    assert gap == gap_of(b, a)
    assert (gap.low / ONE, gap.high / ONE) == pytest.approx((low, high), abs=6e-5)


def test_a_mean_has_the_normal_interval():
    values = np.random.default_rng(2).exponential(3 * ONE, 500).astype(np.int64)
    mean = estimate_mean(int(values.sum()), sum(v * v for v in values.tolist()), len(values))
    spread = norm.isf(0.025) * values.std(ddof=1) / len(values) ** 0.5
    expected = (values.mean() - spread, values.mean(), values.mean() + spread)
    assert (mean.low, mean.value, mean.high) == pytest.approx(expected, abs=2)
    assert estimate_mean(5, 25, 1) is None


@pytest.mark.parametrize("rates", [(0.3, 0.2), (0.3, 0.3), (0.3,) * 6, (0.05, 0.1, 0.2, 0.2)])
def test_the_bounds_of_a_gap_hold_as_often_as_they_claim(rates):
    chance, true = np.random.default_rng(3), round((max(rates) - min(rates)) * ONE)
    draws = chance.binomial(200, rates, (1000, len(rates))).tolist()
    gaps = [gap_of(*((hits, 200) for hits in draw)) for draw in draws]
    assert sum(gap.high < true for gap in gaps) <= 40
    assert sum(gap.low > true for gap in gaps) <= 70
