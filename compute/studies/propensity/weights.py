"""Stabilised inverse probability weights for the average treatment effect.

Source: Austin and Stuart (2015), https://doi.org/10.1002/sim.6607. A row's weight is the share of
its group, divided by its fitted probability of being in that group. Each site calculates the
weights at home from the coefficients of one logistic model of all sites.
"""

from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, together
from compute.studies.descriptive.levels import given_order
from compute.studies.outcomes import known_positive
from compute.studies.propensity.balance import BALANCE_STEPS, TreatmentGroups, find_balance
from compute.studies.regression.design import DESIGN_STEPS_MAX, Design, plan_design
from compute.studies.regression.estimates import tabulate_coding
from compute.studies.regression.formula import ModelFormula, parse_formula
from compute.studies.regression.glm import fit_glm
from compute.studies.regression.irls import RegressSettings, SumIrls
from compute.studies.regression.newton import NEWTON_STEPS_MAX
from compute.studies.regression.outcome import find_two_values
from compute.studies.regression.terms import PLAIN, columns_of
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

WEIGHT_MAX: Final = 10
"""A row with a huge weight would stand out in every sum."""
PROPENSITY_STEPS_MAX: Final = DESIGN_STEPS_MAX + NEWTON_STEPS_MAX + BALANCE_STEPS
DISCLOSES: Final = (
    "The propensity model is a further logistic regression, whose sums the other sites see. They "
    "also see the counts and means of its terms in each group, with and without weights, and how "
    "many scores are extreme, even if few. No row's weight leaves by itself, and none exceeds "
    f"{WEIGHT_MAX}, but a heavy row has a larger part in each sum."
)
_ODDS_FACTOR: Final = 10
"""A row is extreme if its odds of treatment differ by more than this from the cohort's. For equal
groups, that is about the rule of Crump et al. (2009): a score below 0.1 or above 0.9."""
_UNIT: Final = 1 << 64


@dataclass(frozen=True, slots=True)
class PropensityWeights:
    TAG = "PropensityWeights"

    groups: TreatmentGroups
    design: Design
    coefficients: tuple[float, ...]
    """Of the log odds of the second group."""

    @np.errstate(over="ignore")
    def of(self, chunk: RowChunk) -> Float64s:
        group, log_odds = self.groups.of(chunk), self.log_odds(chunk)
        shares = np.array(self.groups.rows) / sum(self.groups.rows)
        inverse = 1 + np.exp(np.where(group, -log_odds, log_odds))
        return np.asarray(np.minimum(shares[group] * inverse, WEIGHT_MAX))

    def log_odds(self, chunk: RowChunk) -> Float64s:
        return np.asarray(self.design.matrix(chunk) @ np.array(self.coefficients))


def parse_propensity(text: str) -> ModelFormula:
    """Raises Invalid: `formula_malformed`, `study_too_large`."""
    try:
        model = parse_formula(text)
    except Invalid as fault:
        raise Invalid(fault.code, f"--propensity: {fault.message}") from None
    propensity_columns(model)
    return model


def propensity_columns(model: ModelFormula) -> tuple[str, ...]:
    """List the columns that are read, the treatment first. Raises Invalid(`formula_malformed`)."""
    if model.outcome.form != PLAIN or model.offsets or not (model.has_intercept and model.terms):
        raise Invalid(
            "formula_malformed",
            "--propensity needs the treatment's column and at least one term, as in "
            "\"arm ~ age + sex\", and takes neither an offset nor '- 1'",
        )
    confounders = columns_of(model.terms)
    if column_key(model.outcome.column) in map(column_key, confounders):
        raise Invalid("formula_malformed", "in --propensity, the treatment cannot be a term, too")
    return model.outcome.column, *confounders


def fit_propensity(
    model: ModelFormula, study: StudyFacts
) -> Asking[tuple[PropensityWeights, StudyResult]]:
    """Fit the weights. The result has the tables `weights` and `balance`.

    Raises Invalid: `study_column_unfit`, `model_disclosive`, `model_not_converged`.
    """
    try:
        weights = yield from _fit_weights(model, study)
    except Invalid as fault:
        raise Invalid(fault.code, f"--propensity: {fault.message}") from None
    balancing = find_balance(weights.design, weights.groups, weights, study)
    summary, balance = yield from together(_summarise(weights, study), balancing)
    if knots := tabulate_coding(weights.design).tables.get("spline_knots"):
        summary = summary.joined(StudyResult({"propensity_knots": knots}))
    return weights, summary.joined(balance)


def _fit_weights(model: ModelFormula, study: StudyFacts) -> Asking[PropensityWeights]:
    planning = plan_design(model.terms, study, ("Intercept",))
    groups, design = yield from together(_find_groups(model.outcome.column, study), planning)
    settings = RegressSettings("logistic", model, groups.levels[1], False)
    fit = yield from fit_glm(SumIrls(settings, design, (0,) * len(study.sites)), study)
    if fit.solver.rank < fit.rank:
        raise Invalid(
            "model_not_converged",
            f"the terms predict {quoted(groups.column)} perfectly for some rows (separation), so "
            "the other group has nobody to compare them with; merge levels, use fewer terms, or "
            "leave these rows out with --where",
        )
    return PropensityWeights(groups, design, tuple(map(float, fit.coefficients)))


def _find_groups(column: str, study: StudyFacts) -> Asking[TreatmentGroups]:
    found = yield from find_two_values(column, f"the treatment {quoted(column)}", study)
    if known_positive(found.names) == found.names[0] and not given_order(column, study):
        return TreatmentGroups(column, found.names[::-1], found.counts[::-1])
    return TreatmentGroups(column, found.names, found.counts)


def _summarise(weights: PropensityWeights, study: StudyFacts) -> Asking[StudyResult]:
    """Find Kish's effective sample size of each group, and the signs of poor overlap."""
    capped, extreme, *sums = yield SumPropensityWeights(weights)
    groups, cell_min = weights.groups, study.rules.cell_min
    rows: list[list[Figure]] = []
    for group, level in enumerate(groups.levels):
        total, squares = (Decimal(value) / _UNIT for value in sums[2 * group : 2 * group + 2])
        rows.append([level, groups.rows[group], float(total), float(total**2 / squares)])
    facts: dict[str, Figure] = {"weight_cap": WEIGHT_MAX, "weights_capped": capped}
    if 0 < capped < cell_min:
        facts |= {"weights_capped": None, "weights_capped_below": cell_min}
    warnings = []
    if capped:
        warnings.append(
            f"Some propensity weights were capped at {WEIGHT_MAX}. Their rows count for less than "
            "they should, so some confounding can remain."
        )
    if extreme >= cell_min and 10 * extreme > study.rows:
        warnings.append(
            "Poor overlap: more than a tenth of the rows have an extreme propensity score, and so "
            "hardly anybody like them in the other group. Choose a cohort in which both treatments "
            "are given, as with --where."
        )
    table = ResultTable(("group", "rows", "sum_of_weights", "effective_rows"), rows)
    return StudyResult({"weights": table}, facts, warnings)


@dataclass(frozen=True, slots=True)
class SumPropensityWeights:
    """The capped rows, the extreme ones, and for each group Σw and Σw²."""

    TAG = "SumPropensityWeights"

    weights: PropensityWeights

    @property
    def layout(self) -> SumLayout:
        return ((2, COUNT_BITS), (4, 128))

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._sum)

    def _sum(self, chunk: RowChunk) -> list[int]:
        groups, weights = self.weights.groups, self.weights.of(chunk)
        distance = np.abs(self.weights.log_odds(chunk) - np.log(groups.rows[1] / groups.rows[0]))
        sums = [(weights == WEIGHT_MAX).sum(), (distance > np.log(_ODDS_FACTOR)).sum()]
        for members in groups.split(chunk):
            own = weights[members]
            sums += [round(float(own.sum()) * _UNIT), round(float(own @ own) * _UNIT)]
        return sums
