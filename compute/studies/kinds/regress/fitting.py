"""From a prepared model to its estimates, with the model's own standard errors or robust ones."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import partial
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts
from compute.studies.regression import leverage, robust
from compute.studies.regression.design import Design
from compute.studies.regression.estimates import Estimates, estimates_of
from compute.studies.regression.glm import COLLINEAR_DIGITS, GLM_STEPS_MAX, fit_glm, restore_units
from compute.studies.regression.irls import SumIrls
from compute.studies.regression.newton import NewtonFit, SymmetricSolver, take_first_step
from compute.studies.regression.outcome_cells import find_small_in_regression
from compute.studies.regression.terms import ModelTerm
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid

FIT_STEPS_MAX: Final = GLM_STEPS_MAX + 4
_VANISHED: Final = Decimal("1e-14")
"""A robust variance below this share of the model's own is only rounding."""


@dataclass(frozen=True, slots=True)
class RegressionModel:
    """All sites fit it together, or each one at home for a meta-analysis."""

    TAG = "RegressionModel"

    question: SumIrls
    is_robust: bool = False
    person: str | None = None

    @property
    def design(self) -> Design:
        return self.question.design

    def find_small_terms(self, study: StudyFacts) -> Asking[list[ModelTerm]]:
        return find_small_in_regression(self.question, self.person, study)

    def fit(self, study: StudyFacts) -> Asking[tuple[NewtonFit, Estimates]]:
        """Return the fit as `fit_glm` does, and the estimates. Raises as it and `count_persons`."""
        width, persons = len(self.design.names), 0
        if self.person:
            persons = yield from robust.count_persons(self.person, width, study)
            study.facts["persons"] = persons
            yield from _check_cells(CountCellPersons(self.question, self.person), study)
        elif self.is_robust:
            robust.warn_of_few(study.rows, "rows", study)
        fit = yield from fit_glm(self.question, study)
        if self.person and leverage.limits_leverage(study):
            yield from _check_persons(PersonMeans(self.question, self.person), fit, study)
        restored, dispersion, df, factor = fit, Decimal(1), 0, Decimal(1)
        if self.question.settings.family == "linear":
            restored, squares = restore_units(fit, self.question, study.rows)
            dispersion = squares / (study.rows - fit.rank)
            df = persons - 1 if persons else study.rows - fit.rank
            factor = Decimal(self.question.scale) ** 2
        ordinary = estimates_of(self.design, restored, (dispersion, df))
        if not self.is_robust or not dispersion:
            return fit, ordinary
        if persons:
            factor *= Decimal(persons) / (persons - 1)
        fitted = self.question.at(tuple(map(float, fit.coefficients)))
        meat = robust.read_meat((yield SumGlmMeat(fitted, self.person)), width, factor)
        floors = [pivot * dispersion * _VANISHED or Decimal("Inf") for pivot in fit.solver.pivots]
        if SymmetricSolver(meat, floors).rank < fit.solver.rank:
            study.warnings.append(
                "Some robust errors are too small or missing, because all rows of a level have the "
                "same outcome, or belong to one person. Merge that level with another."
            )
        sandwich = estimates_of(self.design, restored, (dispersion, df), meat)
        return fit, _without_rounding(sandwich, ordinary)


@dataclass(frozen=True, slots=True)
class CountCellPersons:
    """The persons in each cell, and then the rows in each.

    A cell is a level, or a side of the mean of the outcome or of a column of the model.
    """

    TAG = "CountCellPersons"

    question: SumIrls
    person: str

    @property
    def cells(self) -> int:
        design = self.question.design
        return 2 * (1 + len(design.columns)) + sum(len(names) for _, names in design.levels)

    @property
    def layout(self) -> SumLayout:
        return ((2 * self.cells, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        counts = np.zeros(2 * self.cells)
        for sums in robust.sum_by_person(partial(rows.chunks.map, self._mark), self.cells):
            counts += np.concatenate([(sums > 0).sum(axis=0), sums.sum(axis=0)])
        return [int(count) for count in counts]

    def _mark(self, chunk: RowChunk) -> robust.ChunkScores:
        design, (outcome, _) = self.question.design, self.question.outcome(chunk)
        centred = design.matrix(chunk)[:, len(design.intercepts) :]
        is_above = np.column_stack([outcome > self.question.mean, centred > 0])
        marks = [is_above, ~is_above]
        for factor, names in design.levels:
            marks.append(chunk.codes(factor.column, names)[:, None] == np.arange(len(names)))
        persons = robust.person_keys(self.person, chunk)
        return robust.ChunkScores(np.hstack(marks).astype(float), persons)


def _check_cells(question: CountCellPersons, study: StudyFacts) -> Asking[None]:
    """For a level of two persons, the estimate and its robust error would give the mean of each."""
    total = yield question
    cells = zip(total[: question.cells], total[question.cells :], strict=True)
    if any(persons < study.rules.cell_min <= rows for persons, rows in cells):
        raise Invalid(
            "model_disclosive",
            "the outcome or a term has a level, or a side of its mean, with fewer than "
            f"{study.rules.cell_min} persons; merge rare levels, or choose a wider cohort",
        )


@dataclass(frozen=True, slots=True)
class PersonMeans:
    """Each person as one row: the mean of their rows, with the sum of their weights."""

    TAG = "PersonMeans"

    question: SumIrls
    person: str

    def leverages(self, rows: SiteRows, whitening: Float64s) -> Iterator[float]:
        read = partial(rows.chunks.map, partial(self._weigh, rows.site))
        for sums in robust.sum_by_person(read, 1 + len(self.question.design.names)):
            yield leverage.largest_leverage(sums[:, 1:] / np.sqrt(sums[:, :1]), whitening)

    def _weigh(self, site: int, chunk: RowChunk) -> robust.ChunkScores:
        x, weight = self.question.weighted_rows(site, chunk)
        weighted = np.column_stack([weight, weight[:, None] * x])
        return robust.ChunkScores(weighted, robust.person_keys(self.person, chunk))


def _check_persons(persons: PersonMeans, fit: NewtonFit, study: StudyFacts) -> Asking[None]:
    """Judge at the first step, as `fit_glm` does for rows, so that separation hides nobody."""
    solver = take_first_step(fit.first, study.rows, COLLINEAR_DIGITS).solver
    is_poisson = persons.question.settings.family == "poisson"
    most = leverage.ISOLATED if is_poisson else leverage.LEVERAGE_MAX
    (sites,) = yield leverage.FlagLeverage(persons, most, solver)
    if sites:
        raise Invalid(
            "model_disclosive",
            "one person's rows have nearly all the leverage, so the fit would show that person; "
            "merge rare levels, use fewer terms, or leave out extreme values with --where",
        )


def _without_rounding(sandwich: Estimates, ordinary: Estimates) -> Estimates:
    """Keep a group without events from getting a p-value that is a ratio of rounding errors."""
    covariance = [list(row) for row in sandwich.covariance]
    for place, row in enumerate(covariance):
        if row[place] < ordinary.covariance[place][place] * _VANISHED:
            row[place] = Decimal(0)
    return replace(sandwich, covariance=covariance)


@dataclass(frozen=True, slots=True)
class SumGlmMeat:
    TAG = "SumGlmMeat"

    fitted: SumIrls
    person: str | None

    @property
    def layout(self) -> SumLayout:
        return robust.meat_layout(len(self.fitted.design.names))

    def measure(self, rows: SiteRows) -> list[int]:
        read = partial(rows.chunks.map, partial(self._score, rows.site))
        return robust.sum_meat(read, len(self.fitted.design.names), by_person=bool(self.person))

    def _score(self, site: int, chunk: RowChunk) -> robust.ChunkScores:
        persons = robust.person_keys(self.person, chunk) if self.person else None
        return robust.ChunkScores(self.fitted.scores(site, chunk), persons)
