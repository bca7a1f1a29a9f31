"""Each site's size and means, and the products about these means: all that a linear model needs."""

from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Final, Protocol

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import Asking, StudyFacts, in_slot
from compute.studies.regression import leverage, newton
from compute.studies.regression.design import Design
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid

COLLINEAR_DIGITS: Final = 11


class FixedEffects(Protocol):
    """The regression without its random intercept. It is hashed with the questions."""

    @property
    def design(self) -> Design: ...

    @property
    def mean(self) -> float: ...

    @property
    def scale(self) -> float:
        """`mean` and `scale` are those of a linear outcome, and else 0 and 1."""

    def outcome(self, chunk: RowChunk) -> tuple[Float64s, Float64s]:
        """The outcome and the offset. From a linear outcome, the offset is already subtracted."""


@dataclass(frozen=True, slots=True)
class SiteMeans:
    rows: int
    terms: list[Decimal]
    outcome: Decimal
    offset: Decimal


@dataclass(frozen=True, slots=True)
class MixedMoments:
    """In the units of `Design.matrix`, and of the standardised outcome."""

    within: newton.Derivatives
    """yᵀy, Xᵀy and XᵀX about each site's means, as likelihood, gradient and information."""
    sites: list[SiteMeans]
    """Those that have rows."""

    @property
    def rows(self) -> int:
        return sum(site.rows for site in self.sites)

    def least_squares(self, ratio: Decimal) -> newton.Derivatives:
        """Form yᵀV⁻¹y, XᵀV⁻¹y and XᵀV⁻¹X. ratio: the sites' variance over the residual one."""
        squares, gradient = self.within.likelihood, list(self.within.gradient)
        information = [list(row) for row in self.within.information]
        for site in self.sites:
            weight = site.rows / (1 + site.rows * ratio)
            squares += weight * site.outcome**2
            for place, mean in enumerate(site.terms):
                gradient[place] += weight * mean * site.outcome
                for other in range(place + 1):
                    information[place][other] += weight * mean * site.terms[other]
        return newton.Derivatives(squares, gradient, information, [])


def find_moments(model: FixedEffects, study: StudyFacts) -> Asking[MixedMoments]:
    """Raises Invalid(`study_overflow`)."""
    width = len(model.design.names)
    within = newton.read_derivatives((yield SumAboutSiteMeans(model, len(study.sites))), width)
    if within.likelihood.is_infinite():
        raise Invalid("study_overflow", "the outcome or the offset is too large")
    sites = []
    for start in range(0, len(within.extras), width + 3):
        rows, *terms, outcome, offset = within.extras[start : start + width + 3]
        if rows:
            sites.append(SiteMeans(int(rows), terms, outcome, offset))
    return MixedMoments(within, sites)


def check_leverage_within(
    model: FixedEffects, moments: MixedMoments, study: StudyFacts
) -> Asking[None]:
    """Judge the rows as if each site had a fixed intercept, which bounds the leverage for any
    variance. Raises Invalid(`model_disclosive`)."""
    if leverage.limits_leverage(study):
        solver = newton.take_first_step(moments.within, study.rows, digits=13).solver
        yield from leverage.check_leverage(SumAboutSiteMeans(model, len(study.sites)), solver)


@dataclass(frozen=True, slots=True)
class SumAboutSiteMeans:
    """`MixedMoments.within`, and then a slot for each site's `SiteMeans`."""

    TAG = "SumAboutSiteMeans"

    model: FixedEffects
    sites: int

    @property
    def layout(self) -> SumLayout:
        width = len(self.model.design.names)
        return newton.derivatives_layout(width, extras=self.sites * (width + 3))

    def measure(self, rows: SiteRows) -> list[int]:
        means = self._means(rows)

        def multiply(chunk: RowChunk) -> list[int]:
            centred = self._read(chunk) - means
            x, y = centred[:, :-2], centred[:, -2]
            return newton.pack_derivatives(float(y @ y), y @ x, x.T @ x)

        products = rows.add(multiply)
        overflow, *own = newton.pack_floats([rows.count, *means])
        products[0] += overflow
        return [*products, *in_slot(own, rows.site, self.sites)]

    def leverages(self, rows: SiteRows, whitening: Float64s) -> Iterator[float]:
        means, of_intercept = self._means(rows)[:-2], 1 / rows.count if rows.count else 0.0

        def judge(chunk: RowChunk) -> float:
            centred = self.model.design.matrix(chunk) - means
            return of_intercept + leverage.largest_leverage(centred, whitening)

        return rows.chunks.map(judge)

    def _means(self, rows: SiteRows) -> Float64s:
        total = sum(rows.chunks.map(lambda chunk: self._read(chunk).sum(axis=0)))
        return np.asarray(total / max(1, rows.count))

    def _read(self, chunk: RowChunk) -> Float64s:
        """(rows, width + 2): the terms, the standardised outcome and the offset."""
        model = self.model
        y, offset = model.outcome(chunk)
        centre = model.mean if model.design.intercepts else 0.0
        return np.column_stack([model.design.matrix(chunk), (y - centre) / model.scale, offset])
