"""What a site adds up for a linear model. Its *terms* are the intercept and then the inputs.

Each row is rounded before it is added, so no total depends on how the rows are divided.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import combinations
from typing import Final

import numpy as np

from compute.exact.compiling import compiled, count_threads, on_cores
from compute.exact.quantize import FRACTION_BITS, ONE, Float64s, Int32s, Int64s
from compute.exact.tabular import GAP, InputColumn, LinearModel, TableGoal
from compute.studies.algorithm import COUNT_BITS
from compute.studies.ring import SumLayout, layout_values
from compute.studies.training import losses
from compute.studies.training.table import CodedRows

ROW_BITS: Final = 24
"""A row adds at most 2^24 to any sum. Half the square of the largest label fits."""
_ROW_MAX: Final = float(1 << ROW_BITS)
_BLOCK_ROWS: Final = 1 << 13
_FACTOR_MAX: Final = 1 << 20
"""A block's sum of products of such integers is exact in float64, in whatever order BLAS adds."""


@dataclass(frozen=True, slots=True)
class CountTerms:
    """The rows behind each term."""

    TAG = "CountTerms"

    columns: tuple[InputColumn, ...]

    @property
    def layout(self) -> SumLayout:
        return ((1 + sum(column.width for column in self.columns), COUNT_BITS),)

    def add(self, rows: CodedRows) -> Int64s:
        counts = [np.array([len(rows.labels)])]
        for column, codes in zip(self.columns, rows.codes, strict=True):
            places = codes if column.categories else codes == GAP
            counts.append(np.bincount(places, minlength=column.width)[: column.width])
        return np.concatenate(counts)


@dataclass(frozen=True, slots=True, eq=False)
class LinearTerms:
    TAG = "LinearTerms"

    goal: TableGoal
    columns: tuple[InputColumn, ...]
    shapes: Int64s
    """(columns, 3): the first term, the width, and the number of categories."""
    used: Int64s
    """The terms that get a coefficient."""
    numbers: Int64s
    """The places in `used` of those that are not just 0 or 1."""
    is_dense: bool
    """Whether the whole Hessian is summed, or only its diagonal and the row of the intercept."""
    root: int
    """Its square stands for 1 in the sums."""

    @property
    def width(self) -> int:
        return 1 + int(self.shapes[:, 1].sum())

    def model_at(self, point: Int32s) -> LinearModel:
        """point: (outputs, used terms)."""
        full = np.zeros((len(point), self.width), np.int32)
        full[:, self.used] = point
        return LinearModel(self.goal, self.columns, full[:, 0].copy(), full[:, 1:].copy())


@dataclass(frozen=True, slots=True, eq=False)
class SumSlopes:
    """For each fit: held-back loss and weight, and the other rows' loss, gradient and curvature."""

    TAG = "SumSlopes"

    terms: LinearTerms
    fits: tuple[int, ...]
    points: Int32s
    """(fits, outputs, used terms)"""
    has_curvature: bool

    @property
    def layout(self) -> SumLayout:
        fits, outputs, size = self.points.shape
        dense = max(1, outputs * (outputs - 1) // 2) * size * (size + 1) // 2
        curvature = dense if self.terms.is_dense else outputs * (size + len(self.terms.numbers))
        return ((fits * (3 + outputs * size + self.has_curvature * curvature), 64),)

    def add(self, rows: CodedRows) -> Int64s:
        models = [self.terms.model_at(point) for point in self.points]
        starts, threads = range(0, len(rows.labels), _BLOCK_ROWS), count_threads(rows.codes.size)

        def add_blocks(thread: int) -> Int64s:
            total = np.zeros(layout_values(self.layout), np.int64)
            for start in starts[thread::threads]:
                sums = self._sums(models, rows, slice(start, start + _BLOCK_ROWS))
                total += np.concatenate([part.ravel() for part in sums])
            return total

        first, *others = on_cores(add_blocks, range(threads), rows.codes.size)
        return sum(others, first)

    def _sums(self, models: list[LinearModel], rows: CodedRows, block: slice) -> Iterator[Int64s]:
        terms, goal, unit = self.terms, self.terms.goal, float(self.terms.root**2)
        codes, labels = np.ascontiguousarray(rows.codes[:, block]), rows.labels[block]
        inputs = _inputs(terms, codes) if self.has_curvature and terms.is_dense else None

        def by_term(values: Float64s, squares: bool = False) -> Int64s:
            sums = np.zeros((len(values), terms.width), np.int64)
            # Scaled numbers are below 2^7.
            bound = _ROW_MAX / (1 << 14 if squares else 1 << 7)
            _add_terms(codes, terms.shapes, np.clip(values, -bound, bound) * unit, squares, sums)
            return sums[:, terms.used]

        for fold, model in zip(self.fits, models, strict=True):
            held = rows.weights[block] * (rows.folds[block] == fold)
            weights = rows.weights[block] - held
            margins = model.bias.astype(np.int64)[:, None].repeat(len(labels), axis=1)
            _add_margins(codes, terms.shapes, model.weights, margins)
            loss = losses.row_losses(goal, margins, labels)
            yield np.array(
                [*map(losses.sum_rounded, (loss.clip(max=losses.LOSS_MAX) * held, held))]
            )
            yield np.rint((loss * weights).clip(max=_ROW_MAX) * unit).astype(np.int64).sum()
            gradients, hessians = losses.row_derivatives(goal, margins, labels)
            yield by_term(gradients * weights)
            if inputs is not None and goal is TableGoal.MULTICLASS:
                pairs = combinations(losses.expected_labels(goal, margins), 2)
                yield from (_gram(inputs, p * q * weights, terms.root) for p, q in pairs)
            elif inputs is not None:
                yield _gram(inputs, hessians[0] * weights, terms.root)
            elif self.has_curvature:
                squares = by_term(hessians * weights, squares=True)[:, terms.numbers]
                yield np.hstack([by_term(hessians * weights), squares])


def _inputs(terms: LinearTerms, codes: Int32s) -> Float64s:
    """(used terms, rows). Only Newton's method needs them, so they are few."""
    inputs = np.ones((terms.width, codes.shape[1]))
    for (start, width, categories), own in zip(terms.shapes, codes, strict=True):
        if categories:
            inputs[start : start + width] = own == np.arange(width)[:, None]
        else:
            inputs[start], inputs[start + 1 : start + width] = own * (own != GAP) / ONE, own == GAP
    return inputs[terms.used]


def _gram(inputs: Float64s, weights: Float64s, root: int) -> Int64s:
    """The lower triangle of X W Xᵀ. With rounded factors, it stays positive semidefinite."""
    factors, bound = inputs * (np.sqrt(weights) * root), min(_FACTOR_MAX, root << ROW_BITS // 2)
    np.rint(factors, out=factors).clip(-bound, bound, out=factors)
    triangle: Float64s = (factors @ factors.T)[np.tri(len(inputs), dtype=bool)]
    return triangle.astype(np.int64)


@compiled
def _add_margins(codes: Int32s, shapes: Int64s, weights: Int32s, margins: Int64s) -> None:
    """As `margins_of`, which is slower so that a linear model predicts without Numba."""
    for output in range(len(weights)):
        for column in range(len(codes)):
            own, out = weights[output, shapes[column, 0] - 1 :], margins[output]
            cells, width, first = codes[column], shapes[column, 1], np.int64(own[0])
            is_number, last = shapes[column, 2] == 0, own[width - 1]
            for row in range(len(out)):
                if is_number:
                    out[row] += last if cells[row] == GAP else first * cells[row] >> FRACTION_BITS
                elif 0 <= cells[row] < width:
                    out[row] += own[cells[row]]


@compiled
def _add_terms(
    codes: Int32s, shapes: Int64s, values: Float64s, squares: bool, sums: Int64s
) -> None:
    """Add each row's value times its terms, or their squares. values: (outputs, rows)."""
    for output in range(len(values)):
        own, out = values[output], sums[output]
        for row in range(len(own)):
            out[0] += int(np.rint(own[row]))
        for column in range(len(codes)):
            start, width, total = shapes[column, 0], shapes[column, 1], 0
            is_number, cells = shapes[column, 2] == 0, codes[column]
            for row in range(len(own)):
                if is_number and cells[row] != GAP:
                    x = cells[row] / ONE
                    total += int(np.rint(own[row] * (x * x if squares else x)))
                elif 0 <= (place := 1 if is_number else cells[row]) < width:
                    out[start + place] += int(np.rint(own[row]))
            out[start] += total
