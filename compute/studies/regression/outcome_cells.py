"""Finds the small cells that a model's figures would imply, as `ill ~ job` implies the ill pilots.

The estimate of a level gives its risk, and the standard error gives its events. So the levels of
each term are crossed with the outcome, before the first sum of the fit leaves.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, ask, together
from compute.studies.regression.design import Design, Split, count_cells, place_in_cells
from compute.studies.regression.irls import RegressSettings, SumIrls
from compute.studies.regression.robust import person_keys
from compute.studies.regression.splines import NaturalSpline
from compute.studies.regression.terms import ModelTerm, name_term
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

DISCLOSES: Final = (
    "A model is not fitted if a level or cell has a small count of one outcome. The other sites "
    "see such counts."
)


class ModelEvents(Protocol):
    def events(self, chunk: RowChunk) -> NDArray[np.bool_]: ...


@dataclass(frozen=True, slots=True)
class RegressionEvents:
    """The rows with one of the two values of an outcome, or with a count above zero."""

    TAG = "RegressionEvents"

    settings: RegressSettings
    split: Split | None
    """What tells the values apart, if they are two numbers."""

    def events(self, chunk: RowChunk) -> NDArray[np.bool_]:
        outcome = self.settings.formula.outcome
        if self.settings.positive is not None:
            return np.equal(chunk.codes(outcome.column, [self.settings.positive]), 0)
        if self.split:
            return np.equal(place_in_cells([self.split], chunk), 1)
        return np.not_equal(outcome.numbers(chunk), 0)


@dataclass(frozen=True, slots=True)
class CountOutcomeCells:
    """For each cell its rows or persons with an event, and then perhaps those without one.

    A site's count stops at `cell_min`, which is enough to tell whether the total is small.
    """

    TAG = "CountOutcomeCells"

    outcome: ModelEvents | None
    """None: all rows count."""
    is_binary: bool
    """Whether the model also implies the rows without an event."""
    person: str | None
    cell_min: int
    splits: tuple[Split, ...] = ()

    @property
    def size(self) -> int:
        return count_cells(self.splits) * (2 if self.is_binary else 1)

    @property
    def layout(self) -> SumLayout:
        return ((self.size, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        if self.person is None:
            return [min(count, self.cell_min) for count in rows.add(self._count_rows)]
        members = [set[int]() for _ in range(self.size)]
        for pairs in rows.chunks.map(partial(self._list_persons, self.person)):
            for cell, person in pairs:
                if len(members[cell]) < self.cell_min:
                    members[cell].add(person)
        return [len(persons) for persons in members]

    def _place(self, chunk: RowChunk) -> NDArray[np.int64]:
        """Find each row's cell. Rows that are not counted get a place from `size` on."""
        cells = place_in_cells(self.splits, chunk)
        if self.outcome is None:
            return cells
        return np.where(self.outcome.events(chunk), cells, cells + count_cells(self.splits))

    def _count_rows(self, chunk: RowChunk) -> list[int]:
        return list(np.bincount(self._place(chunk), minlength=self.size)[: self.size])

    def _list_persons(self, column: str, chunk: RowChunk) -> list[tuple[int, int]]:
        """List up to `cell_min` persons of each cell."""
        cells, persons = self._place(chunk), person_keys(column, chunk)
        return [
            (cell, person)
            for cell in np.unique(cells[cells < self.size]).tolist()
            for person in np.unique(persons[cells == cell])[: self.cell_min].tolist()
        ]


@dataclass(frozen=True, slots=True)
class FlagSmallOutcome:
    """Whether a site's own rows have a small count of the outcome."""

    TAG = "FlagSmallOutcome"

    cells: CountOutcomeCells

    @property
    def layout(self) -> SumLayout:
        return ((1, 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [_has_small(self.cells.measure(rows), self.cells.cell_min)]


def checks_outcome(study: StudyFacts) -> bool:
    return study.version > 4 and study.rules.cell_min > 1


def count_outcome(model: SumIrls, person: str | None, study: StudyFacts) -> CountOutcomeCells:
    """Make the question about a regression's outcome, which is not yet divided by any term."""
    settings = model.settings
    split = next((s for s in model.design.splits if s[0] == settings.formula.outcome), None)
    is_binary = settings.positive is not None or split is not None
    has_events = is_binary or settings.family == "poisson"
    outcome = RegressionEvents(settings, split) if has_events else None
    return CountOutcomeCells(outcome, is_binary, person, study.rules.cell_min)


def find_small_in_regression(
    model: SumIrls, person: str | None, study: StudyFacts
) -> Asking[list[ModelTerm]]:
    """Find the terms of a regression that have a small cell."""
    whole, design = count_outcome(model, person, study), model.design
    terms = [term for term in design.terms if whole.outcome or (person and len(term) > 1)]
    # With only two terms of two values each, the figures are enough to solve for their table.
    factors = tuple(dict.fromkeys(factor for term in design.terms for factor in term))
    splits = _list_splits(factors, design)
    if len(design.terms) == len(factors) == len(splits) == 2 and count_cells(splits) == 4:
        terms.append(factors)
    return find_small_terms(whole, terms, design, study)


def find_small_terms(
    whole: CountOutcomeCells, terms: Sequence[ModelTerm], design: Design, study: StudyFacts
) -> Asking[list[ModelTerm]]:
    """Find those of these terms whose levels divide the counts of `whole` into a small one."""
    if not checks_outcome(study):
        return []
    crossed = {term: splits for term in terms if (splits := _list_splits(term, design))}
    totals = yield from together(*(ask(replace(whole, splits=s)) for s in crossed.values()))
    counted = zip(crossed, totals, strict=True)
    return [term for term, counts in counted if _has_small(counts, whole.cell_min)]


def refuse_small(terms: Sequence[ModelTerm], person: str | None, study: StudyFacts) -> None:
    """Raises Invalid(`model_disclosive`) if there is such a term."""
    if terms:
        raise Invalid(
            "model_disclosive",
            f"{quoted(name_term(terms[0]))} has a level or cell with fewer than "
            f"{study.rules.cell_min} {'persons' if person else 'rows'} of one outcome, and the "
            "coefficients would show that count; merge its levels with fct_collapse() in --derive, "
            "leave it out of the model, or choose another cohort",
        )


def _list_splits(term: ModelTerm, design: Design) -> tuple[Split, ...]:
    """The intervals of a spline have no coefficients of their own, so they are no cells."""
    splits = (split for split in design.splits if not isinstance(split[1], NaturalSpline))
    return tuple(split for split in splits if split[0] in term)


def _has_small(counts: Sequence[int], cell_min: int) -> bool:
    return any(0 < count < cell_min for count in counts)
