"""Tails in `decimal` against SciPy."""

from decimal import Decimal, localcontext

import pytest
from scipy import stats

from compute.studies.course import DECIMALS
from compute.studies.distributions import Z_95, chi2_p, f_p, normal_p, t_95, t_p


@pytest.mark.parametrize("df", [1, 2, 3, 9, 16, 17, 500, 10**7])
def test_tails_agree_with_scipy(df):
    with localcontext(DECIMALS):
        pairs = [(t_95(df), stats.t.isf(0.025, df)), (normal_p(Z_95), 0.05)]
        for x in (0, 0.001, 1, 3.99, 4, 4.6, 12, 35, 1e15):
            statistic = df + (x - 1) * df**0.5
            pairs += [
                (t_p(Decimal(-x), df), 2 * stats.t.sf(x, df)),
                (normal_p(Decimal(x)), 2 * stats.norm.sf(x)),
                (chi2_p(Decimal(statistic), df), stats.chi2.sf(statistic, df)),
            ]
    for ours, expected in pairs:
        assert float(ours) == pytest.approx(expected, rel=1e-9, abs=1e-300)


@pytest.mark.parametrize("df", [1, 1.37, 2, 17.5, 500, 10**6])
def test_f_and_fractional_degrees_agree_with_scipy(df):
    for x in (0, 1e-70, 0.3, 1, 2.9, 3.1, 35, 1e15):
        with localcontext(DECIMALS):
            ours = [f_p(Decimal(x), above, Decimal(df)) for above in (1, 2, 7, 60)]
            ours.append(t_p(Decimal(x), Decimal(df)))
        expected = [*stats.f.sf(x, (1, 2, 7, 60), df), 2 * stats.t.sf(x, df)]
        assert [*map(float, ours)] == pytest.approx(expected, rel=1e-8, abs=1e-300)
