"""Tests and standardised mean differences (SMD) between groups, from their counts or moments.

Each function needs two or more groups with values, and gives None for what is not defined.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from itertools import combinations
from typing import Final

from compute.studies.descriptive.moments import Moments, pool_moments
from compute.studies.distributions import ExactNumber, chi2_p, f_p, t_p, to_decimal

EXPECTED_MIN: Final = 5
"""Below this expected count, R warns that the χ² test may be incorrect."""

CountTable = Sequence[Sequence[int]]
"""For each group, the rows of each level. No margin is zero."""


@dataclass(frozen=True, slots=True)
class Significance:
    p_value: Decimal
    statistic: ExactNumber | None = None
    df: ExactNumber | None = None
    df_residual: int | None = None
    """The degrees of freedom of the denominator of F."""


def level_totals(table: CountTable) -> list[int]:
    return [sum(counts) for counts in zip(*table, strict=True)]


def is_sparse(table: CountTable) -> bool:
    """Tell whether any expected count is below `EXPECTED_MIN`."""
    totals = level_totals(table)
    return min(map(sum, table)) * min(totals) < EXPECTED_MIN * sum(totals)


def chi_squared(table: CountTable) -> Significance | None:
    """Pearson's test as R's `chisq.test`, so with Yates's correction for a 2 × 2 table."""
    totals = level_totals(table)
    rows, df = sum(totals), (len(table) - 1) * (len(totals) - 1)
    if not df:
        return None
    correction = Decimal("0.5") if df == 1 else Decimal(0)
    statistic = Decimal(0)
    for counts in table:
        size = sum(counts)
        for count, total in zip(counts, totals, strict=True):
            expected = Decimal(size * total) / rows
            statistic += (abs(count - expected) - correction).max(0) ** 2 / expected
    return Significance(chi2_p(statistic, df), statistic, df)


def welch(first: Moments, second: Moments) -> Significance | None:
    """The t test for unequal variances, as R's `t.test`. Each group needs two values."""
    variance = first.variance / first.count + second.variance / second.count
    if not variance:
        return None
    spread = sum((own.variance / own.count) ** 2 / (own.count - 1) for own in (first, second))
    df = variance**2 / spread
    t = to_decimal(first.mean - second.mean) / to_decimal(variance).sqrt()
    return Significance(t_p(t, df), t, df)


def anova(groups: Sequence[Moments]) -> Significance | None:
    """One-way analysis of variance, as R's `oneway.test(var.equal = TRUE)`."""
    whole = pool_moments(groups)
    within = sum(group.variance * (group.count - 1) for group in groups)
    if not within:
        return None
    between = whole.variance * (whole.count - 1) - within
    df, df_residual = len(groups) - 1, whole.count - len(groups)
    statistic = between * df_residual / (within * df)
    return Significance(f_p(statistic, df, df_residual), statistic, df, df_residual)


def smd_of_means(groups: Sequence[Moments]) -> Decimal | None:
    """The difference of two means in units of √((s₁² + s₂²) / 2), averaged over all pairs."""
    squares = [
        (to_decimal(one.mean - other.mean) ** 2, to_decimal(one.variance + other.variance) / 2)
        for one, other in combinations(groups, 2)
    ]
    return _average_distance(squares)


def smd_of_shares(table: CountTable) -> Decimal | None:
    """The Mahalanobis distance of shares (Yang and Dalton 2012), averaged over all pairs.

    For shares p and q, Sherman and Morrison's formula gives its square without a matrix:
    Σ (p − q)² / (p + q), divided by Σ pq / (p + q).
    """
    shares = [[to_decimal(Fraction(count, sum(counts))) for count in counts] for counts in table]
    squares = []
    for one, other in combinations(shares, 2):
        gap = overlap = Decimal(0)
        for p, q in zip(one, other, strict=True):
            if p or q:
                gap += (p - q) ** 2 / (p + q)
                overlap += p * q / (p + q)
        squares.append((gap, overlap))
    return _average_distance(squares)


def _average_distance(squares: Sequence[tuple[Decimal, Decimal]]) -> Decimal | None:
    """squares: the numerator and the denominator of each squared distance."""
    if any(gap and not spread for gap, spread in squares):
        return None
    distances = ((gap / spread).sqrt() for gap, spread in squares if gap)
    return sum(distances, Decimal(0)) / len(squares)
