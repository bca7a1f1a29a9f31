"""The tables and warnings of a meta-analysis."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Final

from compute.studies.algorithm import StudyFacts
from compute.studies.distributions import Z_95, chi2_p
from compute.studies.meta.consent import HIDING_SITES, contributors_min
from compute.studies.meta.own_fit import Omission
from compute.studies.meta.pooling import PooledEstimate, SiteEstimate
from compute.studies.regression.design import Design
from compute.studies.regression.estimates import Estimates, tabulate_estimates
from compute.studies.result import Figure, ResultTable, StudyResult, list_names

_HETEROGENEITY: Final = ("term", "sites", "tau2", "i2_percent", "q", "p_value")
_OF_A_SITE: Final = ("estimate", "std_error", "conf_low", "conf_high", "weight_percent")
_SITES_ENOUGH: Final = 5


def tabulate_pooled(
    design: Design,
    pooled: Mapping[int, PooledEstimate],
    omitted: Sequence[Counter[Omission]],
    study: StudyFacts,
) -> StudyResult:
    """pooled: by place in `Design.names`. omitted: for every place, the sites left out of it."""
    places = range(len(design.names))
    values = [pooled[place].value if place in pooled else Decimal(0) for place in places]
    covariance = [[Decimal(0) for _ in places] for _ in places]
    rows = []
    for place, name in enumerate(design.names):
        figures: Sequence[Figure] = [None] * 4
        if estimate := pooled.get(place):
            covariance[place][place] = estimate.variance
            figures = _describe_heterogeneity(estimate)
        rows.append([name, len(study.sites) - omitted[place].total(), *figures])
    estimates = Estimates(values, covariance, frozenset(places).difference(pooled), frozenset())
    result = tabulate_estimates(design, estimates, tests_terms=False)
    facts: dict[str, Figure] = {"parameters": len(places), "references": design.references}
    result = result.joined(StudyResult({"heterogeneity": ResultTable(_HETEROGENEITY, rows)}, facts))
    warnings = [*_warn_of_omissions(design, omitted, study), *_warn_of_few(design, pooled, study)]
    return replace(result, warnings=warnings)


def _describe_heterogeneity(estimate: PooledEstimate) -> list[float]:
    spread, tau2 = estimate.heterogeneity, estimate.tau2
    i2_percent = 100 * tau2 / (tau2 + spread.typical_variance)
    p = chi2_p(spread.q, spread.sites - 1)
    return [float(figure) for figure in (tau2, i2_percent, spread.q, p)]


def _warn_of_omissions(
    design: Design, omitted: Sequence[Counter[Omission]], study: StudyFacts
) -> list[str]:
    warnings = []
    for reason in Omission:
        counts = {name: row[reason] for name, row in zip(design.names, omitted, strict=True)}
        for count in sorted(set(counts.values()) - {0}):
            names = [name for name in counts if counts[name] == count]
            which = "all estimates" if len(names) == len(counts) else list_names(names)
            warnings.append(
                f"{count} of the {len(study.sites)} sites {'was' if count == 1 else 'were'} left "
                f"out of {which}. The reason: {reason.value}."
            )
    if warnings:
        warnings.append(
            "The rows of these sites are still counted. Leaving sites out can bias an estimate, "
            "so compare with the fit without --meta."
        )
    return warnings


def _warn_of_few(
    design: Design, pooled: Mapping[int, PooledEstimate], study: StudyFacts
) -> list[str]:
    warnings, least = [], contributors_min(study.rules, len(study.sites), study.version)
    if lacking := [name for place, name in enumerate(design.names) if place not in pooled]:
        warnings.append(
            f"There is no pooled estimate of {list_names(lacking)}, since fewer than "
            f"{least} sites have one of their own."
        )
    if lacking and least == HIDING_SITES:
        warnings.append(
            "Fewer sites could work out each other's estimates. To pool them, name only three or "
            "four sites, whose owners are then asked, or ask all for --allow-site-figures."
        )
    if any(estimate.heterogeneity.sites < _SITES_ENOUGH for estimate in pooled.values()):
        warnings.append(
            f"Where fewer than {_SITES_ENOUGH} sites are pooled, τ² and I² are very uncertain, and "
            "the interval can be too narrow."
        )
    return warnings


def tabulate_sites(
    design: Design,
    pooled: Mapping[int, PooledEstimate],
    by_term: Sequence[Sequence[SiteEstimate | Omission]],
    study: StudyFacts,
) -> StudyResult:
    """Make the table `site_estimates`, with a row for each coefficient and site."""
    rows: list[list[Figure]] = []
    for place, name in enumerate(design.names):
        for site, own in zip(study.sites, by_term[place], strict=True):
            if isinstance(own, Omission):
                rows.append([name, site, *(None for _ in _OF_A_SITE), own.value])
                continue
            error, weight = own.variance.sqrt(), None
            if estimate := pooled.get(place):
                weight = float(100 * estimate.variance / (own.variance + estimate.tau2))
            figures = own.value, error, own.value - Z_95 * error, own.value + Z_95 * error
            rows.append([name, site, *map(float, figures), weight, None])
    table = ResultTable(("term", "site", *_OF_A_SITE, "left_out"), rows)
    return StudyResult({"site_estimates": table})
