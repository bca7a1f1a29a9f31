"""From version 3 of `learning` on, a seat with most of the weight does not decide alone."""

import numpy as np
import pytest

from compute.exact.aggregation.aggregate import aggregate
from compute.exact.aggregation.majority import LENGTH_RATIO_MAX
from p2p_aios.types.aggregation import MEANS, Aggregation, Preparation
from p2p_aios.types.aggregation import AggregationRule as Rule
from p2p_aios.units import ZERO_HASH

UPDATES = np.random.default_rng(0).integers(-(2**20), 2**20, (7, 200), np.int32)
ROBUST = [rule for rule in Rule if rule not in MEANS]
MEDIANS = [Rule.CENTERED_CLIPPING, Rule.MEDIAN, Rule.GEOMETRIC_MEDIAN]


def combine(rule, weights, version=3, updates=UPDATES):
    chosen = Aggregation(rule, hostile=int(rule not in (*MEDIANS, *MEANS)))
    return aggregate(chosen, updates[: len(weights)], weights, ZERO_HASH, version)


@pytest.mark.parametrize("rule", [*MEDIANS, Rule.TRIMMED_MEAN, Rule.MEAMED])
@pytest.mark.parametrize("weights", [(23, 53, 24), (1, 2, 1), (10, 80, 10)])
def test_each_site_has_a_part(rule, weights):
    combined = combine(rule, weights)
    lengths = np.linalg.norm(combined.parts(), axis=1)
    assert np.allclose(lengths / lengths.sum(), np.divide(weights, sum(weights)), atol=0.07)
    assert rule is Rule.CENTERED_CLIPPING or np.abs(combined.centre()).max() <= 3


@pytest.mark.parametrize("rule", MEDIANS)
@pytest.mark.parametrize("weights", [(51, 49), (200, 20_000)])
def test_two_sites_count_by_their_weights(rule, weights):
    mean = combine(Rule.WEIGHTED_MEAN, weights).delta
    assert np.linalg.norm(combine(rule, weights).delta - mean) < 0.05 * np.linalg.norm(mean)


@pytest.mark.parametrize("rule", [Rule.CENTERED_CLIPPING, Rule.MEDIAN])
def test_version_2_still_gives_all_to_the_majority(rule):
    assert np.array_equal(combine(rule, (23, 53, 24), version=2).delta, UPDATES[1])


@pytest.mark.parametrize("rule", Rule)
@pytest.mark.parametrize("preparation", Preparation)
def test_equal_weights_give_the_same_bits_as_before(rule, preparation):
    """So do the figures of `aios attack`."""
    size = 2 * (preparation is Preparation.BUCKETING)
    norm = 2**22 * (preparation is Preparation.CLIPPING)
    chosen = Aggregation(rule, (preparation,), 1, size, norm)
    old, new = (aggregate(chosen, UPDATES, [5] * 7, ZERO_HASH, version) for version in (2, 3))
    assert np.array_equal(old.delta, new.delta)
    assert np.array_equal(old.parts(), new.parts())


@pytest.mark.parametrize("rule", ROBUST)
@pytest.mark.parametrize("identities", [2, 6])
def test_a_hostile_tenth_cannot_turn_the_update_round(rule, identities):
    honest = UPDATES[0].astype(float)
    updates = np.stack([UPDATES[0], *[-1000 * UPDATES[0]] * identities])
    delta = combine(rule, [9 * identities] + [1] * identities, updates=updates).delta
    share = 0.1 + 0.1 / identities
    assert np.linalg.norm(delta - honest) / np.linalg.norm(honest) < share * (
        1.01 + LENGTH_RATIO_MAX
    )
