"""Linear, logistic and Poisson regression, by iteratively reweighted least squares (IRLS)."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import partial
from math import lgamma, log
from operator import mul
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import (
    COUNT_BITS,
    Algorithm,
    Asking,
    DataChecks,
    Repeatability,
    StudyFacts,
    ask,
    in_slot,
    together,
)
from compute.studies.distributions import LN_2_PI, chi2_p
from compute.studies.kinds.regress.options import RegressOptions
from compute.studies.kinds.regress.outcome import ModelledValue, find_positive
from compute.studies.regression import leverage, newton
from compute.studies.regression.design import (
    DESIGN_STEPS_MAX,
    SCALE_LAYOUT,
    Design,
    plan_design,
    read_scale,
    sum_scale,
)
from compute.studies.regression.formula import ModelFormula, parse_factor, parse_formula
from compute.studies.regression.terms import PLAIN, TRANSFORMS, check_width, columns_of
from compute.studies.result import Figure, StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, RowNeeds, SiteRows
from compute.studies.rules import DisclosureRules
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted
from p2p_aios.types.studies import StudyKind

FAMILIES: Final = ("linear", "logistic", "poisson")
_COLLINEAR_DIGITS: Final = 17
_BLOCK_ROWS: Final = 2048
"""The rows of one QR decomposition, which then stays in the processor's cache."""


@dataclass(frozen=True, slots=True)
class RegressSettings:
    TAG = "RegressSettings"

    family: Annotated[str, Size(1, 16)]
    formula: ModelFormula
    positive: Annotated[str, Size(1, 256)] | None
    """The value of a logistic outcome whose odds are modelled. None: see `find_positive`."""
    site_intercepts: bool


def make_settings(options: RegressOptions) -> RegressSettings:
    """Raises Invalid: `formula_malformed`, `study_malformed`, `study_too_large`."""
    model = parse_formula(options.formula)
    if options.offset and (factor := parse_factor(options.offset)) not in model.offsets:
        model = replace(model, offsets=(*model.offsets, factor))
    level = None if options.positive is None else str(options.positive)
    needs(settings := RegressSettings(options.family, model, level, options.site_intercepts))
    return settings


def needs(settings: RegressSettings) -> RowNeeds:
    model, is_logistic = settings.formula, settings.family == "logistic"
    if settings.family not in FAMILIES:
        raise Invalid("study_malformed", f"the family must be one of {listed(FAMILIES)}")
    if settings.positive is not None and not is_logistic:
        raise Invalid("study_malformed", "--positive needs --family logistic")
    if any(factor.form not in TRANSFORMS for factor in (model.outcome, *model.offsets)):
        raise Invalid("formula_malformed", "write the outcome and an offset without C()")
    if settings.family != "linear" and model.outcome.form != PLAIN:
        raise Invalid("formula_malformed", "only a linear model can transform its outcome")
    if model.outcome.column in columns_of(model.terms):
        raise Invalid("formula_malformed", "the outcome cannot be a term, too")
    check_width(width := len(model.terms) + (model.has_intercept or settings.site_intercepts))
    if not width:
        raise Invalid("formula_malformed", "the formula has neither a term nor an intercept")
    columns = columns_of([(model.outcome,), *model.terms, model.offsets])
    return RowNeeds(columns, columns)


def conduct(settings: RegressSettings, study: StudyFacts) -> Asking[StudyResult]:
    question, variance, outcome = yield from _prepare(settings, study)
    design, width = question.design, len(question.design.names)
    first = newton.read_derivatives((yield question), width)
    if first.likelihood.is_infinite():
        raise Invalid("study_overflow", "the outcome or the offset is too large")
    fit = newton.take_first_step(first, study.rows, _COLLINEAR_DIGITS)
    residual, df = None, study.rows - fit.rank
    if df < 1:
        raise Invalid("model_disclosive", "the model has as many parameters as rows; use fewer")
    fit = yield from _finish_fit(question, fit, study)
    if settings.family == "linear":
        fit, squares = _restore_units(fit, question, study.rows)
        facts, notes = _judge_linear(question, squares, variance, study.rows, df)
        residual = squares / df, df
        if study.version > 1 and isinstance(aic := facts.get("aic"), float):
            facts["aic_with_variance"] = aic + 2
    else:
        facts, notes = _judge_glm(question, fit, df)
    is_hidden = settings.site_intercepts and not study.rules.allows_site_figures
    table, warnings = newton.tabulate(design, fit, residual, is_hidden * len(design.intercepts))
    if is_hidden:
        notes.append("The sites' intercepts are not shown: not all sites allow their own figures.")
    facts |= {"parameters": fit.rank, "df_residual": df, "references": design.references}
    if outcome and outcome.alternative is not None:
        facts["positive_alternative"] = outcome.alternative
    return StudyResult({"coefficients": table}, facts, warnings + notes)


def _finish_fit(
    question: "SumIrls", start: newton.NewtonFit, study: StudyFacts
) -> Asking[newton.NewtonFit]:
    """Go on from the first step, unless one row has nearly all the leverage or weight."""
    family, is_limited = question.settings.family, leverage.limits_leverage(study)
    if family == "linear":
        if is_limited:
            yield from leverage.check_leverage(question, start.solver)
        return start
    fitting = newton.maximise(question.at, len(start.coefficients), study.rows, start)
    if not is_limited:
        return (yield from fitting)
    # Separation takes all weight off an isolated row, so only the first step shows it. The first
    # logistic weights are equal, but Poisson's follow the counts, of which one may well stand out.
    most = leverage.ISOLATED if family == "poisson" else leverage.LEVERAGE_MAX
    fit: newton.NewtonFit
    _, fit = yield from together(leverage.check_leverage(question, start.solver, most), fitting)
    if family == "poisson":
        yield from leverage.check_leverage(replace(question, coefficients=fit.point), fit.solver)
    return fit


def _prepare(
    settings: RegressSettings, study: StudyFacts
) -> Asking[tuple["SumIrls", Decimal, ModelledValue | None]]:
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
        y = _read_outcome(self.settings, chunk)[0]
        return [*sum_scale(y[np.isfinite(y)]), (y != np.abs(y.round())).sum()]


def _read_outcome(settings: RegressSettings, chunk: RowChunk) -> tuple[Float64s, Float64s]:
    """The outcome and the offset. From a linear outcome, the offset is already subtracted."""
    model = settings.formula
    offset = sum((factor.numbers(chunk) for factor in model.offsets), np.zeros(len(chunk)))
    if settings.positive is not None:
        return 1.0 * (chunk.codes(model.outcome.column, [settings.positive]) == 0), offset
    return model.outcome.numbers(chunk) - offset * (settings.family == "linear"), offset


@dataclass(frozen=True, slots=True)
class SumIrls:
    """The derivatives of -deviance / 2, and two further sums. For Poisson, these are Pearson's χ²
    (at first the saturated log-likelihood) and the rows beyond `eta_max`. A linear model needs only
    the first step, and sends yᵀy."""

    TAG = "SumIrls"

    settings: RegressSettings
    design: Design
    places: tuple[int, ...]
    """The column of each site's intercept."""
    mean: float = 0.0
    scale: float = 1.0
    """`mean` and `scale` are those of the outcome."""
    eta_max: float = 0.0
    """With an intercept, no fitted count exceeds the sum of all. A little beyond that, exp goes on
    as a parabola, which does not overflow, and from which Newton's method returns at once."""
    coefficients: tuple[float, ...] | None = None
    """None: start from fitted values near each row's outcome, which no offset can mislead."""

    @property
    def layout(self) -> SumLayout:
        return newton.derivatives_layout(len(self.design.names), extras=2)

    def at(self, coefficients: tuple[float, ...]) -> "SumIrls":
        return replace(self, coefficients=coefficients)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(partial(self._sum, self.places[rows.site]))

    @np.errstate(all="ignore")
    def _sum(self, intercept: int, chunk: RowChunk) -> list[int]:
        x, (y, offset) = self.design.matrix(chunk, intercept), _read_outcome(self.settings, chunk)
        if self.settings.family == "linear":
            y = (y - self.mean * bool(self.design.intercepts)) / self.scale
            products, last = _cross_products(np.column_stack([x, y])), -x.shape[1] - 1
            return [0, 0, *products[last:-1], *products[:last], products[-1], 0]
        is_poisson = self.settings.family == "poisson"
        eta, loss, residual, weight = self._evaluate(x, y, offset)
        if self.coefficients is None:
            residual += weight * (eta - offset)
        extras = [0.0, 0.0]
        if is_poisson and self.coefficients is None:
            extras[0] = _saturated_likelihood(y)
        elif is_poisson:
            extras = [np.nansum((residual**2 / weight).clip(0, 1e40)), (eta > self.eta_max).sum()]
        sums = newton.pack_floats([-loss.sum(), *(residual @ x), *extras])
        x *= 0 if sums[0] else np.sqrt(weight)[:, None]
        return [*sums[:-2], *_cross_products(x), *sums[-2:]]

    def leverages(self, rows: SiteRows, whitening: Float64s) -> Iterator[float]:
        return rows.chunks.map(partial(self._leverage, self.places[rows.site], whitening))

    @np.errstate(all="ignore")
    def _leverage(self, intercept: int, whitening: Float64s, chunk: RowChunk) -> float:
        x = self.design.matrix(chunk, intercept)
        if self.settings.family != "linear":
            *_, weight = self._evaluate(x, *_read_outcome(self.settings, chunk))
            x *= np.sqrt(weight)[:, None]
        return leverage.largest_leverage(x, whitening)

    def _evaluate(self, x: Float64s, y: Float64s, offset: Float64s) -> tuple[Float64s, ...]:
        """Find each row's linear predictor, half its deviance, its residual and its weight."""
        is_poisson = self.settings.family == "poisson"
        if self.coefficients is None:
            eta = np.log(y + 0.1) if is_poisson else log(3) * (2 * y - 1)
        else:
            eta = x @ np.array(self.coefficients) + offset
        return eta, *(self._poisson(y, eta) if is_poisson else _logistic(y, eta))

    def _poisson(self, y: Float64s, eta: Float64s) -> tuple[Float64s, Float64s, Float64s]:
        beyond, eta = (eta - self.eta_max).clip(0), eta.clip(None, self.eta_max)
        mu, error = np.exp(eta), eta - np.log(y)
        loss = np.where(y > 0, y * (np.expm1(error) - error), mu)
        return loss + beyond * (mu - y + mu * beyond / 2), y - mu - mu * beyond, mu


def _logistic(y: Float64s, eta: Float64s) -> tuple[Float64s, Float64s, Float64s]:
    """For each row: half its deviance, its residual and its weight."""
    sign = 2 * y - 1
    loss = np.logaddexp(0, -sign * eta)
    wrong = -np.expm1(-loss)
    return loss, sign * wrong, wrong * np.exp(-loss)


def _saturated_likelihood(y: Float64s) -> float:
    counts = zip(*np.unique(y[y > 0], return_counts=True), strict=True)
    return float(sum(rows * (k * log(k) - k - lgamma(k + 1)) for k, rows in counts))


def _cross_products(x: Float64s) -> list[int]:
    """The lower triangle of XᵀX. In floats it would lose twice the digits that nearly collinear
    columns cost. So X is reduced to the R of its QR decomposition, and RᵀR is taken in integers."""
    r = np.zeros((x.shape[1], x.shape[1]))
    for start in range(0, len(x), _BLOCK_ROWS):
        r[:] = np.linalg.qr(np.vstack([r, x[start : start + _BLOCK_ROWS]]), mode="r")
    unit = 2.0 ** (newton.FRACTION_BITS // 2)
    columns = [[round(v * unit) for v in row[: k + 1]] for k, row in enumerate(r.T.tolist())]
    return [sum(map(mul, a, b)) for a in columns for b in columns[: len(a)]]


def _restore_units(
    fit: newton.NewtonFit, question: SumIrls, rows: int
) -> tuple[newton.NewtonFit, Decimal]:
    """The fit in the outcome's units, and the residual sum of squares (0 if only rounding)."""
    scale, mean = Decimal(question.scale), Decimal(question.mean)
    squares = fit.last.extras[0] - newton.dot(fit.coefficients, fit.last.gradient)
    coefficients = [
        value * scale + mean * (place < len(question.design.intercepts))
        for place, value in enumerate(fit.coefficients)
    ]
    is_rounding = squares < rows * Decimal("1e-29")
    return replace(fit, coefficients=coefficients), squares * scale**2 * (not is_rounding)


def _judge_linear(
    question: SumIrls, squares: Decimal, variance: Decimal, rows: int, df: int
) -> tuple[dict[str, Figure], list[str]]:
    if not squares:
        return {"r_squared": 1.0}, ["The fit is perfect, so there are no standard errors."]
    categories = dict(question.design.levels).keys()
    has_constant = bool(question.design.intercepts) or any(
        categories >= set(term) for term in question.settings.formula.terms
    )
    unexplained = squares / rows / (variance + Decimal(0 if has_constant else question.mean) ** 2)
    likelihood = -rows * (LN_2_PI + (squares / rows).ln() + 1) / 2
    return {
        "r_squared": float(1 - unexplained),
        "r_squared_adjusted": float(1 - unexplained * (rows - has_constant) / df),
        "residual_deviation": float((squares / df).sqrt()),
        **_likelihood_facts(likelihood, rows - df),
    }, []


def _judge_glm(
    question: SumIrls, fit: newton.NewtonFit, df: int
) -> tuple[dict[str, Figure], list[str]]:
    facts = _likelihood_facts(fit.last.likelihood + fit.first.extras[0], fit.rank)
    facts["deviance"] = float(-2 * fit.last.likelihood)
    if question.settings.family == "logistic":
        return {**facts, "positive": question.settings.positive}, []
    pearson, beyond = fit.last.extras
    if beyond:
        raise Invalid("model_not_converged", "fitted counts are far too large; add an intercept")
    facts["dispersion"] = float(pearson / df)
    if pearson / df < Decimal("1.2") or chi2_p(pearson, df) > Decimal("0.01"):
        return facts, []
    return facts, [
        f"Overdispersion: the counts vary {float(pearson / df):.3g} times as much as the Poisson "
        "model assumes, so its intervals are too narrow and its p-values too small."
    ]


def _likelihood_facts(likelihood: Decimal, parameters: int) -> dict[str, Figure]:
    return {"log_likelihood": float(likelihood), "aic": float(2 * (parameters - likelihood))}


def _discloses(settings: RegressSettings, rules: DisclosureRules) -> str:
    said = ["The other sites see the sums of products of all terms and the outcome."]
    if rules.cell_min > 1:
        said.append(
            "A fit in which one row has nearly all the leverage or weight gives no result. By "
            "then the other sites have seen its sums, and how many sites have such a row."
        )
    said.append(
        "If a person has a rare value of a term, the sums or coefficients can show that person's "
        "outcome. So can many regressions on the same few rows."
    )
    if settings.formula.offsets:
        said.append("An offset can show the largest value of its column.")
    return " ".join(said)


ALGORITHM: Final = Algorithm(
    StudyKind("regress", 2),
    RegressSettings,
    make_settings,
    needs,
    conduct,
    steps_max=2 + DESIGN_STEPS_MAX + newton.NEWTON_STEPS_MAX,
    discloses=_discloses,
    options=RegressOptions,
    checks=lambda _: DataChecks(),
    title="a regression",
    repeats=Repeatability.ALWAYS,
    terms=lambda settings: settings.formula.terms,
)
