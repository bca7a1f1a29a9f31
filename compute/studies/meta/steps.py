"""The steps of a meta-analysis.

The sites first count who can estimate what, so that no estimate leaves that too few others would
cover. Then follow the two steps of DerSimonian and Laird. Where all sites allow figures of their
own, one step shows their estimates instead.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal, localcontext
from fractions import Fraction
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts, in_slot
from compute.studies.course import DECIMALS
from compute.studies.meta import pooling
from compute.studies.meta.consent import contributors_min, require_consent
from compute.studies.meta.own_fit import Omission, OwnFit, SiteModel
from compute.studies.meta.pooling import PooledEstimate, SiteEstimate
from compute.studies.meta.tables import tabulate_pooled, tabulate_sites
from compute.studies.regression.terms import Factor
from compute.studies.result import StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows

STEPS_MAX: Final = 3
_OMISSIONS: Final = tuple(Omission)
_WEIGHT_BITS: Final = 1024
_ESTIMATE_BITS: Final = 320
"""Half of the bits of either kind of value stand behind the point."""


def pool_fits(
    model: SiteModel, method: str | None, study: StudyFacts, outcome: Factor | None = None
) -> Asking[StudyResult]:
    """outcome: that of a regression, whose rare values the rules cover too.

    Raises Invalid(`model_disclosive`).
    """
    require_consent(method, study.rules)
    fit, method = OwnFit(model, outcome, study), method or pooling.DERSIMONIAN_LAIRD
    if study.rules.allows_site_figures:
        result = yield from _pool_openly(fit, method, study)
    else:
        result = yield from _pool_masked(fit, study)
    return result.joined(StudyResult({}, {"meta_method": method}))


def _pool_masked(fit: OwnFit, study: StudyFacts) -> Asking[StudyResult]:
    counts = _split((yield CountOmissions(fit)), len(_OMISSIONS))
    omitted = [Counter(dict(zip(_OMISSIONS, row, strict=True))) for row in counts]
    sites = [len(study.sites) - reasons.total() for reasons in omitted]
    least = contributors_min(study.rules, len(study.sites), study.version)
    places = [place for place, count in enumerate(sites) if count >= least]
    pooled: dict[int, PooledEstimate] = {}
    if places:
        fixed = yield from _ask_weighted(fit, dict.fromkeys(places, Decimal(0)), 4)
        spreads = {
            place: pooling.read_heterogeneity(sites[place], fixed[place]) for place in places
        }
        tau2s = {place: spreads[place].moment_tau2 for place in places}
        random = yield from _ask_weighted(fit, tau2s, 2)
        for place in places:
            pooled[place] = pooling.read_pooled(random[place], tau2s[place], spreads[place])
    return tabulate_pooled(fit.model.design, pooled, omitted, study)


def _ask_weighted(
    fit: OwnFit, tau2s: dict[int, Decimal], sums: int
) -> Asking[dict[int, Sequence[Decimal]]]:
    asked = tuple((place, float(tau2)) for place, tau2 in tau2s.items())
    total = yield SumWeightedEstimates(fit, asked, sums)
    values = [_from_fixed(value, _WEIGHT_BITS) for value in total]
    return dict(zip(tau2s, _split(values, sums), strict=True))


def _pool_openly(fit: OwnFit, method: str, study: StudyFacts) -> Asking[StudyResult]:
    total = yield ShowOwnEstimates(fit, len(study.sites))
    slots = len(total) // 3
    shown: list[SiteEstimate | Omission] = []
    for reason, figures in zip(total[:slots], _split(total[slots:], 2), strict=True):
        value, error = (_from_fixed(figure, _ESTIMATE_BITS) for figure in figures)
        shown.append(SiteEstimate(value, error**2) if error else _OMISSIONS[reason])
    by_term, pooled, omitted = _split(shown, len(study.sites)), {}, []
    for place, of_sites in enumerate(by_term):
        estimates = [own for own in of_sites if isinstance(own, SiteEstimate)]
        omitted.append(Counter(own for own in of_sites if isinstance(own, Omission)))
        if len(estimates) >= contributors_min(study.rules, len(study.sites), study.version):
            pooled[place] = pooling.pool_known(estimates, method)
    result = tabulate_pooled(fit.model.design, pooled, omitted, study)
    return result.joined(tabulate_sites(fit.model.design, pooled, by_term, study))


@dataclass(frozen=True, slots=True)
class CountOmissions:
    """For each coefficient and each `Omission`, the sites that it leaves out."""

    TAG = "CountOmissions"

    fit: OwnFit

    @property
    def layout(self) -> SumLayout:
        return ((len(self.fit.model.design.names) * len(_OMISSIONS), 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [own is reason for own in self.fit.estimates(rows) for reason in _OMISSIONS]


@dataclass(frozen=True, slots=True)
class SumWeightedEstimates:
    TAG = "SumWeightedEstimates"

    fit: OwnFit
    tau2s: tuple[tuple[int, float], ...]
    """The place and τ² of each coefficient that is pooled."""
    sums: int
    """So many of `sum_weighted`. Each further one would tell more about single sites."""

    @property
    def layout(self) -> SumLayout:
        return ((len(self.tau2s) * self.sums, _WEIGHT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        estimates, values = self.fit.estimates(rows), []
        with localcontext(DECIMALS):
            for place, tau2 in self.tau2s:
                own = estimates[place]
                given = [own] if isinstance(own, SiteEstimate) else []
                values += pooling.sum_weighted(given, Decimal(tau2))[: self.sums]
        return [_to_fixed(value, _WEIGHT_BITS) for value in values]


@dataclass(frozen=True, slots=True)
class ShowOwnEstimates:
    """For each coefficient and site its `Omission`, and then for each its estimate and error."""

    TAG = "ShowOwnEstimates"

    fit: OwnFit
    sites: int

    @property
    def layout(self) -> SumLayout:
        slots = len(self.fit.model.design.names) * self.sites
        return ((slots, 16), (2 * slots, _ESTIMATE_BITS))

    def measure(self, rows: SiteRows) -> list[int]:
        reasons, figures = [], []
        for own in self.fit.estimates(rows):
            reason, pair = 0, [0, 0]
            if isinstance(own, Omission):
                reason = _OMISSIONS.index(own)
            else:
                error = DECIMALS.sqrt(own.variance)
                pair = [_to_fixed(figure, _ESTIMATE_BITS) for figure in (own.value, error)]
            reasons += in_slot([reason], rows.site, self.sites)
            figures += in_slot(pair, rows.site, self.sites)
        return reasons + figures


def _to_fixed(value: Decimal, bits: int) -> int:
    return round(Fraction(value) * (1 << bits // 2))


def _from_fixed(value: int, bits: int) -> Decimal:
    return Decimal(value) / (1 << bits // 2)


def _split[T](values: Sequence[T], size: int) -> list[Sequence[T]]:
    return [values[start : start + size] for start in range(0, len(values), size)]
