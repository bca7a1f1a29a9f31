"""The steps before a fit: the intercepts, the design, and what kind of outcome there is."""

from dataclasses import dataclass, replace
from decimal import Decimal

import numpy as np

from compute.studies.algorithm import (
    COUNT_BITS,
    Asking,
    StudyFacts,
    ask,
    in_slot,
    together,
)
from compute.studies.regression.design import (
    SCALE_LAYOUT,
    plan_design,
    read_scale,
    sum_scale,
)
from compute.studies.regression.irls import RegressSettings, SumIrls, read_outcome
from compute.studies.regression.outcome import ModelledValue, find_positive
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted


def prepare(
    settings: RegressSettings, study: StudyFacts
) -> Asking[tuple[SumIrls, Decimal, ModelledValue | None]]:
    """Find the first question, and the outcome's variance or, if logistic, its modelled value."""
    model, is_logistic = settings.formula, settings.family == "logistic"
    for factor in model.offsets if is_logistic else (model.outcome, *model.offsets):
        study.require_numbers(factor.column)
    intercepts: tuple[str, ...] | None = ("Intercept",) if model.has_intercept else None
    places = (0,) * len(study.sites)
    if settings.site_intercepts:
        filled = yield MarkFilledSites(len(study.sites), study.rules.cell_min)
        if filled.pop():
            why = f"--site-intercepts needs {study.rules.cell_min} rows at each site that has any"
            raise Invalid("model_disclosive", why + "; leave it out, or choose a wider cohort")
        intercepts = tuple(f"Intercept[{s}]" for s, n in zip(study.sites, filled, strict=True) if n)
        places = tuple(sum(filled[:site]) for site in range(len(filled)))
    if is_logistic:
        planning = plan_design(model.terms, study, intercepts, model.offsets)
        finding = find_positive(model.outcome.column, settings.positive, study)
        value, design = yield from together(finding, planning)
        return SumIrls(replace(settings, positive=value.level), design, places), Decimal(0), value
    planning = plan_design(model.terms, study, intercepts, (model.outcome, *model.offsets))
    design, (total, squares, uncounted) = yield from together(planning, ask(SumOutcome(settings)))
    mean, variance = read_scale(total, squares, study.rows)
    outcome = f"the outcome {quoted(model.outcome.name)}"
    if settings.family == "poisson" and (uncounted or not total):
        why = "needs counts: whole numbers, none negative and not all zero"
        raise Invalid("study_column_unfit", f"{outcome} {why}")
    if settings.family == "linear" and variance <= (mean / 10**15) ** 2:
        raise Invalid("study_column_unfit", f"{outcome} has only one value")
    scale = (variance if intercepts else variance + mean**2).sqrt()
    eta_max = ((abs(mean) + 1) * study.rows).ln() + (1 if intercepts else 8)
    question = SumIrls(settings, design, places, float(mean), float(scale), float(eta_max))
    return question, variance, None


@dataclass(frozen=True, slots=True)
class MarkFilledSites:
    """Which sites have rows, and how many have too few."""

    TAG = "MarkFilledSites"

    sites: int
    cell_min: int

    @property
    def layout(self) -> SumLayout:
        return ((self.sites + 1, 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [*in_slot([rows.count > 0], rows.site, self.sites), 0 < rows.count < self.cell_min]


@dataclass(frozen=True, slots=True)
class SumOutcome:
    """The outcome's scale, and how many of its values are no counts."""

    TAG = "SumOutcome"

    settings: RegressSettings

    @property
    def layout(self) -> SumLayout:
        return (*SCALE_LAYOUT, (1, COUNT_BITS))

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._sum)

    @np.errstate(all="ignore")
    def _sum(self, chunk: RowChunk) -> list[int]:
        y = read_outcome(self.settings, chunk)[0]
        return [*sum_scale(y[np.isfinite(y)]), (y != np.abs(y.round())).sum()]
