"""Standardised differences between two groups, before and after weighting.

Both are divided by the same pooled deviation, that without weights (Stuart 2008), so that only a
change of the means can improve them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s, Int64s
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, together
from compute.studies.regression.design import SCALE_LAYOUT, Design, read_scale, sum_scale
from compute.studies.regression.irls import RowWeights
from compute.studies.regression.terms import TRANSFORMS, Factor
from compute.studies.result import Figure, ResultTable, StudyResult, list_names
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

BALANCE_STEPS: Final = 2
BALANCED_MAX: Final = 0.1
"""The customary limit of a standardised difference."""
_FIGURES: Final = (
    *("mean_0_before", "mean_1_before", "smd_before"),
    *("mean_0_after", "mean_1_after", "smd_after"),
)
_UNIT: Final = 1 << 64


@dataclass(frozen=True, slots=True)
class TreatmentGroups:
    TAG = "TreatmentGroups"

    column: str
    levels: tuple[str, ...]
    rows: tuple[int, ...]
    """Two of each."""

    def of(self, chunk: RowChunk) -> Int64s:
        return chunk.codes(self.column, self.levels)

    def split(self, chunk: RowChunk) -> list[NDArray[np.bool_]]:
        group = self.of(chunk)
        return [group == 0, group == 1]


@dataclass(frozen=True, slots=True)
class Confounder:
    """A line of the table: a factor's numbers, or the indicator of one of its levels."""

    TAG = "Confounder"

    factor: Factor
    level: str | None = None

    def values(self, chunk: RowChunk) -> Float64s:
        if self.level is None:
            return self.factor.numbers(chunk)
        return np.asarray(chunk.codes(self.factor.column, [self.level]) == 0, float)


@dataclass(frozen=True, slots=True)
class ConfounderScale:
    TAG = "ConfounderScale"

    confounder: Confounder
    means: tuple[float, ...]
    """Of each group, without weights."""
    deviation: float
    """The root of the mean of the groups' variances. It is 0 for a constant."""


def find_balance(
    design: Design, groups: TreatmentGroups, weights: RowWeights, study: StudyFacts
) -> Asking[StudyResult]:
    """Make the table `balance` of the factors of a design, and warn of those that stay uneven."""
    confounders = dict.fromkeys(_list_confounders(design))
    scales = yield from together(*(_find_scale(each, groups) for each in confounders))
    totals = yield SumBalance(tuple(scales), groups, weights)
    weight_sums = totals[:2]
    lines: list[tuple[Confounder, list[Figure]]] = []
    hidden, uneven = set(), set()
    for place, scale in enumerate(scales):
        own = totals[2 + 4 * place : 6 + 4 * place]
        above, shifts = own[:2], [a / b for a, b in zip(own[2:], weight_sums, strict=True)]
        after = [m + shift * scale.deviation for m, shift in zip(scale.means, shifts, strict=True)]
        differences = _standardise(scale.means, scale), _standardise(after, scale)
        lines.append((scale.confounder, [*scale.means, differences[0], *after, differences[1]]))
        cells = [*above, *(rows - count for rows, count in zip(groups.rows, above, strict=True))]
        if any(0 < cell < study.rules.cell_min for cell in cells):
            hidden.add(scale.confounder.factor.column)
        if abs(differences[1]) > BALANCED_MAX:
            uneven.add(scale.confounder.factor.column)
    rows: list[list[Figure]] = []
    for confounder, figures in lines:
        # The shares of a column's other levels would give the hidden one away.
        shown = [None] * len(figures) if confounder.factor.column in hidden else figures
        rows.append([confounder.factor.name, confounder.level, *shown])
    warning = (
        f"Poor balance: after weighting, the groups still differ by more than {BALANCED_MAX} "
        f"standard deviations in {list_names(uneven)}. Add powers or interactions to --propensity, "
        "or choose a narrower cohort."
    )
    table = ResultTable(("term", "level", *_FIGURES), rows)
    return StudyResult({"balance": table}, {}, [warning] if uneven else [])


def _list_confounders(design: Design) -> Iterator[Confounder]:
    """A spline is judged by its column, and a pair of levels by the second."""
    levels = dict(design.levels)
    for factor in (factor for term in design.terms for factor in term):
        if names := levels.get(factor):
            for level in names[1:] if len(names) == 2 else names:
                yield Confounder(Factor(factor.column), level)
        else:
            yield Confounder(factor if factor.form in TRANSFORMS else Factor(factor.column))


def _find_scale(confounder: Confounder, groups: TreatmentGroups) -> Asking[ConfounderScale]:
    sums = yield SumConfounder(confounder, groups)
    means, pooled = [], Decimal(0)
    for total, squares, rows in zip(sums[::2], sums[1::2], groups.rows, strict=True):
        mean, variance = read_scale(total, squares, rows)
        if confounder.level is None and rows > 1:
            variance *= Decimal(rows) / (rows - 1)
        means.append(float(mean))
        if variance > (mean / 10**14) ** 2:  # Less is the rounding of a constant.
            pooled += variance / 2
    return ConfounderScale(confounder, tuple(means), float(pooled.sqrt()))


def _standardise(means: Sequence[float], scale: ConfounderScale) -> float:
    return (means[1] - means[0]) / scale.deviation if scale.deviation else 0.0


@dataclass(frozen=True, slots=True)
class SumConfounder:
    TAG = "SumConfounder"

    confounder: Confounder
    groups: TreatmentGroups

    @property
    def layout(self) -> SumLayout:
        return SCALE_LAYOUT * 2

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._sum)

    def _sum(self, chunk: RowChunk) -> list[int]:
        values = self.confounder.values(chunk)
        return [n for members in self.groups.split(chunk) for n in sum_scale(values[members])]


@dataclass(frozen=True, slots=True)
class SumBalance:
    """Each group's weight. Then, for each confounder, each group's rows above its mean, and its
    weighted distances from that mean. If there are only two values, those rows are a cell."""

    TAG = "SumBalance"

    scales: tuple[ConfounderScale, ...]
    groups: TreatmentGroups
    weights: RowWeights

    @property
    def layout(self) -> SumLayout:
        return ((2, 128), *((2, COUNT_BITS), (2, 128)) * len(self.scales))

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._sum)

    def _sum(self, chunk: RowChunk) -> list[int]:
        group, weights = self.groups.of(chunk), self.weights.of(chunk)
        sums = _sum_by_group(group, weights)
        for scale in self.scales:
            distances = scale.confounder.values(chunk) - np.array(scale.means)[group]
            sums += np.bincount(group[distances > 0], minlength=2).tolist()
            sums += _sum_by_group(group, weights * distances / (scale.deviation or np.inf))
        return sums


def _sum_by_group(group: Int64s, values: Float64s) -> list[int]:
    return [round(total * _UNIT) for total in np.bincount(group, values, 2).tolist()]
