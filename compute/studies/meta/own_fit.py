"""A site's own fit: the model's usual steps, answered at home, and what of it may be pooled.

An estimate can become known to others, so it must obey the rules as if the site were a whole study.
"""

from dataclasses import dataclass, field, replace
from decimal import Decimal, localcontext
from enum import Enum
from typing import Final, Protocol

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.course import DECIMALS
from compute.studies.meta.pooling import SiteEstimate
from compute.studies.regression.design import Design, plan_design
from compute.studies.regression.estimates import Estimates
from compute.studies.regression.newton import NewtonFit
from compute.studies.regression.terms import CATEGORY, TRANSFORMS, Factor, ModelTerm
from compute.studies.rows import SiteRows
from compute.studies.spelling import level_key
from p2p_aios.errors import Invalid

_ALIASED: Final = Decimal("1e-7")
"""A coefficient that depends by more than this share on a collinear column has another meaning."""
_EXACT: Final = Decimal("1e-14")
"""A robust variance that is so much smaller than the others' is zero, but for rounding."""
_VARIANCE_MAX: Final = Decimal("1e60")
"""Between it and its inverse, squared weights keep their digits in fixed point."""


class Omission(Enum):
    """Why a site has no estimate of a coefficient."""

    ROWS = "too few rows"
    OUTCOME = "an outcome that is constant or too rare"
    REFUSED = "too few events or persons, one row with nearly all the leverage, or no convergence"
    CELL = "a level or cell with too few rows"
    ALIASED = "a missing level or reference level, or collinear terms"
    SEPARATED = "separation"
    FAILED = "no fit with a standard error"


class SiteModel(Protocol):
    """A model with the columns of all sites. It is hashed with the questions."""

    @property
    def design(self) -> Design: ...

    def find_small_terms(self, study: StudyFacts) -> Asking[list[ModelTerm]]:
        """Find the terms with a level or cell that has a small count of one outcome."""

    def fit(self, study: StudyFacts) -> Asking[tuple[NewtonFit, Estimates]]:
        """`study.rows` are those of one site. An Invalid leaves that site out."""


@dataclass(frozen=True, slots=True)
class OwnFit:
    TAG = "OwnFit"

    model: SiteModel
    outcome: Factor | None
    study: StudyFacts = field(compare=False)

    def estimates(self, rows: SiteRows) -> list[SiteEstimate | Omission]:
        """Give each coefficient at this site, or the reason why it has none."""
        if self not in rows.memo:
            with localcontext(DECIMALS):
                fitted = self._fit(rows)
            width = len(self.model.design.names)
            rows.memo[self] = [fitted] * width if isinstance(fitted, Omission) else fitted
        return list(rows.memo[self])

    def _fit(self, rows: SiteRows) -> list[SiteEstimate | Omission] | Omission:
        design, rules = self.model.design, replace(self.study.rules, allows_site_figures=True)
        alone = replace(
            self.study, rows=rows.count, rules=rules, warnings=[], facts={}, unused=set()
        )
        width = len(design.names)
        is_too_wide = 100 * width > rules.parameters_percent * rows.count or width >= rows.count
        if rows.count < rules.cohort_min or is_too_wide:
            return Omission.ROWS
        if self.outcome and (
            _is_constant(self.outcome.column, rows) or _has_small_cell((self.outcome,), alone, rows)
        ):
            return Omission.OUTCOME
        try:
            fit, estimates = _answer_at_home(self.model.fit(alone), rows)
        except Invalid:
            return Omission.REFUSED
        judged = _judge(design, fit, estimates)
        small = _answer_at_home(self.model.find_small_terms(alone), rows)
        for place in _find_small_cells(design, small, alone, rows):
            judged[place] = Omission.CELL
        return judged


def _answer_at_home[T](asking: Asking[T], rows: SiteRows) -> T:
    try:
        question = next(asking)
        while True:
            question = asking.send([int(value) for value in question.measure(rows)])
    except StopIteration as end:
        result: T = end.value
        return result


def _judge(design: Design, fit: NewtonFit, estimates: Estimates) -> list[SiteEstimate | Omission]:
    """Keep the coefficients that mean here what they mean elsewhere.

    Without the reference level, the fit drops another level and compares the rest with that.
    """
    judged: list[SiteEstimate | Omission] = []
    dispersions = {}
    for place, value in enumerate(estimates.coefficients):
        contrast, variance = design.contrast(place), estimates.covariance[place][place]
        reduced, bound = fit.solver.reduce(contrast), _ALIASED * max(map(abs, contrast))
        if any(abs(reduced[other]) > bound for other in estimates.collinear):
            judged.append(Omission.ALIASED)
        elif place in estimates.separated:
            judged.append(Omission.SEPARATED)
        elif 1 / _VARIANCE_MAX < variance < _VARIANCE_MAX:
            judged.append(SiteEstimate(value, variance))
            dispersions[place] = variance / fit.solver.square(contrast)
        else:
            judged.append(Omission.FAILED)
    for place, dispersion in dispersions.items():
        if dispersion < _EXACT * max(dispersions.values()):
            judged[place] = Omission.FAILED
    return judged


def _find_small_cells(
    design: Design, by_outcome: list[ModelTerm], alone: StudyFacts, rows: SiteRows
) -> list[int]:
    """Find the coefficients that can describe a small cell: if that is a reference, these include
    the intercept and all terms with one of its columns.

    by_outcome: the terms whose cells are small once the outcome divides them.
    """
    columns = {factor.column for term in by_outcome for factor in term}
    for term in design.terms:
        if _has_small_cell(tuple(_simplify(factor, design) for factor in term), alone, rows):
            columns.update(factor.column for factor in term)
    places = list(range(len(design.intercepts))) if columns else []
    for term in design.terms:
        if any(factor.column in columns for factor in term):
            places += design.places(term)
    return places


def _simplify(factor: Factor, design: Design) -> Factor:
    """Drop a reference or knots, which one site may lack, and which change no cell."""
    if factor in dict(design.levels):
        return Factor(factor.column, CATEGORY)
    return factor if factor.form in TRANSFORMS else Factor(factor.column)


def _has_small_cell(term: ModelTerm, alone: StudyFacts, rows: SiteRows) -> bool:
    any_width = replace(alone, rules=replace(alone.rules, parameters_percent=100))
    try:
        _answer_at_home(plan_design([term], any_width), rows)
    except Invalid:
        return True
    return False


def _is_constant(column: str, rows: SiteRows) -> bool:
    values: set[str] = set()
    for labels in rows.chunks.map(lambda chunk: chunk.labels(column)[1]):
        values.update(map(level_key, labels))
        if len(values) > 1:
            return False
    return True
