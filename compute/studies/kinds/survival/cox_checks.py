"""Refuses a Cox model that rests on one person, or on too few.

The model compares only rows that share a risk set. Strata, (start, stop] windows and derived times
can leave few such rows of a large cohort, so the rules on cells and leverage judge them again.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, together
from compute.studies.kinds.survival.cox_risk_sets import CoxModel, RowsAtRisk, risk_sets_of
from compute.studies.regression import newton
from compute.studies.regression.leverage import check_leverage, limits_leverage
from compute.studies.regression.robust import ChunkScores, sum_by_person
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

CHECK_STEPS_MAX: Final = 4
_ADVICE: Final = "use fewer strata or terms, a wider cohort, or longer times at risk"


def check_cox(model: CoxModel, is_robust: bool, events: int, study: StudyFacts) -> Asking[None]:
    """Raises Invalid(`model_disclosive`)."""
    timeless = replace(model, start=None, weights=None, person=None, ignores_time=True)
    within_strata = _check_leverage(timeless, study.rows, study)
    outcome = map(column_key, (model.follow_up.time, model.follow_up.event))
    if model.is_plain and not is_robust and study.derived.isdisjoint(outcome):
        yield from within_strata
        return
    yield from together(within_strata, _check_compared(model, study))
    views = dict.fromkeys([replace(model, weights=None), model])
    try:
        yield from together(*(_check_leverage(view, events, study) for view in views))
    except Invalid as fault:
        why = "one person has nearly all the leverage or weight within the risk sets"
        raise Invalid(fault.code, f"{why}, so the fit would show that person; {_ADVICE}") from None


def _check_leverage(model: CoxModel, events: int, study: StudyFacts) -> Asking[None]:
    if limits_leverage(study):
        question = SumWithinRiskSets(model)
        products = newton.read_derivatives((yield question), model.width)
        solver = newton.take_first_step(products, events, digits=13).solver
        yield from check_leverage(question, solver)


def _check_compared(model: CoxModel, study: StudyFacts) -> Asking[None]:
    rules, units = study.rules, "persons" if model.person else "rows"
    least = max(rules.cohort_min, -(-100 * model.width // rules.parameters_percent))
    question = CountCompared(model, least, rules.cell_min)
    total = yield question
    (compared, events, *cells), sites = total[::2], total[1::2]
    if compared < least or events < rules.cell_min:
        why = f"this Cox model needs {least} {units} that share a risk set with others"
        raise Invalid("model_disclosive", f"{why}, {rules.cell_min} with an event; {_ADVICE}")
    for name, count, own_sites in zip(question.cells, cells, sites[2:], strict=True):
        if 0 < count < rules.cell_min:
            why = f"fewer than {rules.cell_min} {units}"
        elif own_sites == 1 and not rules.allows_site_figures:
            why = "rows of only one site, and not all sites allow figures of their own"
        else:
            continue
        where = f"within the risk sets, {quoted(name)} has a level or a side of its mean with"
        raise Invalid("model_disclosive", f"{where} {why}; {_ADVICE}")


@dataclass(frozen=True, slots=True)
class CountCompared:
    """Those who share a risk set: all, those with an event, and those in each of `cells`.

    A count stops where it satisfies the rules, and is followed by a flag that it is not zero.
    """

    TAG = "CountCompared"

    model: CoxModel
    cohort_min: int
    cell_min: int

    @property
    def cells(self) -> list[str]:
        """Levels, and the two sides of each column's mean, which also part two numbers."""
        design = self.model.design
        levels = [factor.column for factor, names in design.levels for _ in names]
        return [*levels, *design.names, *design.names]

    @property
    def layout(self) -> SumLayout:
        return ((2 * (2 + len(self.cells)), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        sets = risk_sets_of(self.model, rows)
        sizes, _ = sets.add_up(1, lambda part: np.ones((1, len(part.places))))
        others_of = sets.while_at_risk(sizes - 1)
        bounds = [self.cohort_min, *[self.cell_min] * (1 + len(self.cells))]
        members, offset = [set[int]() for _ in bounds], 0
        parts = zip(sets.read(with_persons=True), rows.chunks.map(self._mark), strict=True)
        for part, cells in parts:
            units = offset + part.places if part.persons is None else part.persons
            is_compared = others_of(part)[0] > 0
            has_event = part.events & (sizes[0, part.stop - 1] > 1)
            marks = [is_compared, has_event, *(cells[:, part.places] & is_compared)]
            for known, mark, bound in zip(members, marks, bounds, strict=True):
                if len(known) < bound:
                    known.update(np.unique(units[mark])[:bound].tolist())
            offset += cells.shape[1]
        counts = [min(len(known), bound) for known, bound in zip(members, bounds, strict=True)]
        return [value for count in counts for value in (count, count > 0)]

    def _mark(self, chunk: RowChunk) -> NDArray[np.bool_]:
        """(cells, rows)."""
        design = self.model.design
        levels = [
            chunk.codes(factor.column, names) == np.arange(len(names))[:, None]
            for factor, names in design.levels
        ]
        is_above = design.matrix(chunk).T > 0
        return np.vstack([*levels, is_above, ~is_above])


@dataclass(frozen=True, slots=True)
class SumWithinRiskSets:
    """The covariance of the terms in each event's risk set: Breslow's information at β = 0."""

    TAG = "SumWithinRiskSets"

    model: CoxModel

    @property
    def layout(self) -> SumLayout:
        return newton.derivatives_layout(self.model.width)

    def measure(self, rows: SiteRows) -> list[int]:
        sets, width = risk_sets_of(self.model, rows), self.model.width
        risk, tied = sets.add_up(1 + width, lambda part: part.weights * part.with_ones())
        means, hazard_of = risk[1:] / risk[0], sets.while_at_risk(tied[:1] / risk[0])
        products = -(means * tied[0]) @ means.T
        for part in sets.read():
            products += (part.x * (part.weights * hazard_of(part))) @ part.x.T
        return newton.pack_derivatives(0.0, np.zeros(width), products)

    def leverages(self, rows: SiteRows, whitening: Float64s) -> Iterator[float]:
        """Find the shares of the total that a person has by being at risk, and by events.

        A share is a trace, so it is at least the person's share in any one direction.
        """

        def moments(part: RowsAtRisk) -> Float64s:
            u, w = whitening @ part.x, part.weights
            return np.vstack([np.ones_like(w), w, w * np.square(u).sum(axis=0), w * u])

        sets = risk_sets_of(self.model, rows)
        risk, tied = sets.add_up(3 + len(whitening), moments)
        sizes, means = risk[0], risk[3:] / risk[1]
        lengths = np.square(means).sum(axis=0)
        variances = risk[2] / risk[1] - lengths
        # About the mean of n rows, an isolated one reaches only (n - 1) / n.
        hazards = tied[1] / risk[1] * sizes / np.maximum(1, sizes - 1)
        sums_of = sets.while_at_risk(np.vstack([hazards, hazards * lengths, hazards * means]))

        def read_shares() -> Iterator[ChunkScores]:
            for part in sets.read(with_persons=True):
                u, sums = whitening @ part.x, sums_of(part)
                at_risk = sums[1] + (u * (sums[0] * u - 2 * sums[2:])).sum(axis=0)
                shares = np.vstack([at_risk, part.events * variances[part.stop - 1]])
                yield ChunkScores((part.weights * shares).T, part.persons)

        by_row = (part.scores for part in read_shares())
        for shares in sum_by_person(read_shares, 2) if self.model.person else by_row:
            yield float(shares.max(initial=0))
