"""The steps before a fit: the intercepts, the terms, and what kind of outcome there is."""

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
from compute.studies.regression.terms import PLAIN
from compute.studies.result import Figure
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted


@dataclass(frozen=True, slots=True)
class PreparedModel:
    question: SumIrls
    """The first one of the fit."""
    variance: Decimal
    """That of the outcome."""
    positive: ModelledValue | None = None
    """If the outcome has two values, which count as 0 and 1."""
    events: int | None = None
    """The rows with the positive value, or the sum of the counts."""
    codes: tuple[int, int] | None = None
    """If it has only two neighbouring whole numbers, such as 1 and 2, which count as numbers."""

    @property
    def facts(self) -> dict[str, Figure]:
        facts: dict[str, Figure] = {} if self.events is None else {"events": self.events}
        if self.positive:
            facts["positive"] = self.positive.level
        if self.positive and self.positive.alternative is not None:
            facts["positive_alternative"] = self.positive.alternative
        return facts


def prepare(settings: RegressSettings, study: StudyFacts) -> Asking[PreparedModel]:
    """Raises Invalid: `study_column_unfit`, `study_events_unclear`, and as `plan_design`."""
    model, has_levels = settings.formula, _has_levels(settings, study)
    numeric = model.offsets if has_levels else (model.outcome, *model.offsets)
    for factor in numeric:
        study.require_numbers(factor.column)
    intercepts, places = yield from _find_intercepts(settings, study)
    planning = plan_design(model.terms, study, intercepts, numeric)
    if not has_levels:
        design, sums = yield from together(planning, ask(SumOutcome(settings)))
        return _prepare_numbers(SumIrls(settings, design, places), sums, study.rows)
    is_logistic = settings.family == "logistic"
    finding = find_positive(model.outcome.column, settings.positive, study, is_logistic)
    value, design = yield from together(finding, planning)
    question = SumIrls(replace(settings, positive=value.level), design, places)
    risk = Decimal(value.rows) / study.rows
    variance = risk * (1 - risk)
    if not is_logistic:
        question = _with_scale(question, risk, variance, study.rows)
    return PreparedModel(question, variance, value, value.rows)


def can_model_risk(settings: RegressSettings) -> bool:
    """Tell whether the model takes its outcome as it is. A linear one subtracts an offset."""
    model = settings.formula
    return model.outcome.form == PLAIN and not (model.offsets and settings.family == "linear")


def _has_levels(settings: RegressSettings, study: StudyFacts) -> bool:
    if settings.family == "logistic" or settings.positive is not None:
        return True
    is_text = not study.sites_with(settings.formula.outcome.column, "number", "date")
    return is_text and study.version > 1 and can_model_risk(settings)


def _find_intercepts(
    settings: RegressSettings, study: StudyFacts
) -> Asking[tuple[tuple[str, ...] | None, tuple[int, ...]]]:
    """Name the intercepts, and find each site's place among them."""
    if not settings.site_intercepts:
        return ("Intercept",) if settings.formula.has_intercept else None, (0,) * len(study.sites)
    filled = yield MarkFilledSites(len(study.sites), study.rules.cell_min)
    if filled.pop():
        why = f"--site-intercepts needs {study.rules.cell_min} rows at each site that has any"
        raise Invalid("model_disclosive", why + "; leave it out, or choose a wider cohort")
    intercepts = tuple(f"Intercept[{s}]" for s, n in zip(study.sites, filled, strict=True) if n)
    return intercepts, tuple(sum(filled[:site]) for site in range(len(filled)))


def _prepare_numbers(question: SumIrls, sums: list[int], rows: int) -> PreparedModel:
    """sums: the total of `SumOutcome`."""
    settings, (total, squares, uncounted) = question.settings, sums
    mean, variance = read_scale(total, squares, rows)
    outcome = f"the outcome {quoted(settings.formula.outcome.name)}"
    if settings.family == "poisson" and (uncounted or not total):
        why = "needs counts: whole numbers, none negative and not all zero"
        raise Invalid("study_column_unfit", f"{outcome} {why}")
    if settings.family == "linear" and variance <= (mean / 10**15) ** 2:
        raise Invalid("study_column_unfit", f"{outcome} has only one value")
    question, events = _with_scale(question, mean, variance, rows), round(mean * rows)
    # This is Σ (y - low)(y - low - 1), to which any third whole number adds at least 2.
    low = int(mean)
    excess = rows * (variance + (mean - low) * (mean - low - 1))
    is_pair = not uncounted and variance > 0 and excess < 1 and can_model_risk(settings)
    if is_pair and low == 0:
        return PreparedModel(question, variance, ModelledValue("1", events), events)
    codes = (low, low + 1) if is_pair else None
    counted = events if settings.family == "poisson" else None
    return PreparedModel(question, variance, None, counted, codes)


def _with_scale(question: SumIrls, mean: Decimal, variance: Decimal, rows: int) -> SumIrls:
    intercepts = question.design.intercepts
    scale = (variance if intercepts else variance + mean**2).sqrt()
    eta_max = ((abs(mean) + 1) * rows).ln() + (1 if intercepts else 8)
    return replace(question, mean=float(mean), scale=float(scale), eta_max=float(eta_max))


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
