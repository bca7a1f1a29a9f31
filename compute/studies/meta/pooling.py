"""The arithmetic of a random-effects meta-analysis of one coefficient, as in `metafor::rma`.

A site with the estimate y and the variance v has the weight w = 1 / (v + τ²).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from math import prod
from typing import Final

from compute.studies.regression.variance_ratio import find_ratio

DERSIMONIAN_LAIRD: Final = "dl"
REML: Final = "reml"
METHODS: Final = (DERSIMONIAN_LAIRD, REML)
_ZERO: Final = Decimal(0)


@dataclass(frozen=True, slots=True)
class SiteEstimate:
    value: Decimal
    variance: Decimal


@dataclass(frozen=True, slots=True)
class Heterogeneity:
    sites: int
    q: Decimal
    """Cochran's Q."""
    typical_variance: Decimal
    """That within a site, of Higgins and Thompson (2002, equation 9)."""

    @property
    def moment_tau2(self) -> Decimal:
        """The estimate of DerSimonian and Laird (1986)."""
        return max(_ZERO, (self.q / (self.sites - 1) - 1) * self.typical_variance)


@dataclass(frozen=True, slots=True)
class PooledEstimate:
    value: Decimal
    variance: Decimal
    tau2: Decimal
    heterogeneity: Heterogeneity


def sum_weighted(estimates: Sequence[SiteEstimate], tau2: Decimal) -> list[Decimal]:
    """Σw, Σwy, Σwy² and Σw²."""
    sums = [_ZERO] * 4
    for estimate in estimates:
        w, y = 1 / (estimate.variance + tau2), estimate.value
        sums = [
            total + part for total, part in zip(sums, (w, w * y, w * y * y, w * w), strict=True)
        ]
    return sums


def read_heterogeneity(sites: int, sums: Sequence[Decimal]) -> Heterogeneity:
    """sums: `sum_weighted` at τ² = 0."""
    w, wy, wyy, ww = sums
    return Heterogeneity(sites, max(_ZERO, wyy - wy**2 / w), (sites - 1) / (w - ww / w))


def read_pooled(
    sums: Sequence[Decimal], tau2: Decimal, heterogeneity: Heterogeneity
) -> PooledEstimate:
    """sums: at least the first two of `sum_weighted` at this τ²."""
    return PooledEstimate(sums[1] / sums[0], 1 / sums[0], tau2, heterogeneity)


def pool_known(estimates: Sequence[SiteEstimate], method: str) -> PooledEstimate:
    """Pool estimates that the sites have shown."""
    heterogeneity = read_heterogeneity(len(estimates), sum_weighted(estimates, _ZERO))
    tau2 = heterogeneity.moment_tau2
    if method == REML:
        unit = tau2 + heterogeneity.typical_variance
        tau2 = unit * find_ratio(lambda ratio: _restricted_deviance(estimates, unit * ratio))
    return read_pooled(sum_weighted(estimates, tau2), tau2, heterogeneity)


def _restricted_deviance(estimates: Sequence[SiteEstimate], tau2: Decimal) -> Decimal:
    w, wy, wyy, _ = sum_weighted(estimates, tau2)
    return (w * prod(estimate.variance + tau2 for estimate in estimates)).ln() + wyy - wy**2 / w
