"""Tails in `decimal` against SciPy."""

from decimal import Decimal, localcontext

import pytest
from scipy import stats

from compute.studies.course import DECIMALS
from compute.studies.distributions import Z_95, chi2_p, normal_p, t_95, t_p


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
