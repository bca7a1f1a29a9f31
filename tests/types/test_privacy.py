"""The accountant, beside others that calculate in floating point."""

import math
from random import Random

import pytest
from scipy.special import log_ndtr

from p2p_aios.types.privacy import (
    COST_ONE,
    DELTA_ONE,
    UNBOUNDED,
    Guarantee,
    add_costs,
    cost_of,
    guarantee_of,
    least_noise,
)
from p2p_aios.types.protection import NO_PROTECTION, Protection
from p2p_aios.units import FIXED_ONE


def epsilon_of(noise, passes, delta):
    cost = cost_of(Protection(1, round(noise * FIXED_ONE)), passes)
    return guarantee_of(cost, round(delta * DELTA_ONE)).epsilon / FIXED_ONE


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize(("noise", "passes", "delta"), [(46.28, 30, 1e-6), (8, 43, 1e-5)])
def test_opacus_finds_the_same_epsilon(noise, passes, delta):
    """Its accountant composes the distributions of the privacy loss numerically. It counts the
    noise in units of the sensitivity, which is two clips here."""
    accountants = pytest.importorskip("opacus.accountants", reason="Opacus is not installed")
    tight, loose = accountants.PRVAccountant(), accountants.RDPAccountant()
    tight.history = loose.history = [(noise / 2, 1.0, passes)]
    ours = epsilon_of(noise, passes, delta)
    assert 0 <= tight.get_epsilon(delta, eps_error=0.005) - ours <= 0.0101
    assert ours < 0.95 * loose.get_epsilon(delta)


def test_the_decimals_agree_with_scipy_from_tiny_to_huge_costs():
    chance = Random(1)
    for _ in range(40):
        cost, delta = round(10 ** chance.uniform(6, 16)), round(10 ** chance.uniform(0, 14))
        epsilon = guarantee_of(cost, delta).epsilon / FIXED_ONE
        mu = math.sqrt(2 * cost / COST_ONE)
        found = math.exp(log_ndtr(mu / 2 - epsilon / mu))
        found -= math.exp(epsilon + log_ndtr(-mu / 2 - epsilon / mu))
        assert 0.9999 * delta <= found * DELTA_ONE <= delta


@pytest.mark.parametrize("epsilon", [10**6, FIXED_ONE, 50 * FIXED_ONE])
def test_the_least_noise_just_pays_for_all_rounds(epsilon):
    guarantee = Guarantee(epsilon)
    noise = least_noise(guarantee, 60)
    assert guarantee.allows(30 * cost_of(Protection(1, noise), 2))
    assert not guarantee.allows(cost_of(Protection(1, noise - FIXED_ONE // 1000), 60))


def test_nothing_pays_for_an_update_without_noise():
    assert cost_of(NO_PROTECTION, 1) == cost_of(Protection(4, 0), 1) == add_costs(UNBOUNDED, 1)
    assert guarantee_of(UNBOUNDED) is None
    assert not Guarantee(10**18).allows(UNBOUNDED)
    assert Guarantee(1).allows(0)
