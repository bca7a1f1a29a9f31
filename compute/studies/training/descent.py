"""Minimises a loss with a ridge penalty, from its sums at one point after another.

A direction is that of L-BFGS (the two-loop recursion), whose estimate of the Hessian starts
from the last curvature that was summed. With a fresh and whole Hessian, that is Newton's step.
Floats are combined only element by element or in a running sum, so all machines get the same bits.
"""

from dataclasses import dataclass, field
from itertools import combinations
from typing import Final

import numpy as np

from compute.exact.quantize import ONE, Float64s, Int32s, Int64s, quantize
from compute.exact.tabular import TableGoal
from compute.studies.training.linear_sums import LinearTerms

INTERCEPT_PENALTY: Final = 1 / 16
"""Towards the best constant. It keeps the intercept finite if a class has no rows."""
_COEFFICIENT_MAX: Final = 127
_MOVES_MAX: Final = 20
_STRIDE_MAX: Final = 4.0
"""How far a coefficient on a logarithmic scale may move in one step."""


@dataclass(slots=True, eq=False)
class RidgeDescent:
    """One fit. Points are (outputs, used terms). No field is changed in place, so `copy` works."""

    terms: LinearTerms
    start: Float64s
    point: Float64s
    loss: float = np.inf
    """Without the penalty, as the gradient and the curvature are. So they serve every penalty."""
    held: tuple[int, ...] = ()
    gradient: Float64s = field(init=False)
    curvature: Float64s = field(init=False)
    curvature_loss: float = np.inf
    """The loss where the curvature was summed."""
    moves: tuple[tuple[Float64s, Float64s], ...] = ()
    """The last changes of the point and of the gradient."""
    length: float = 1.0
    """Below 1 after a step that was too long."""

    def propose(self, penalty: float) -> tuple[Int32s, float]:
        """The next point, and about how much it gains. Lies can raise FloatingPointError."""
        ridge = self._ridge(penalty)
        slope = self.gradient + ridge * (self.point - self.start)
        is_free = (np.abs(self.point) < _COEFFICIENT_MAX) | (slope * self.point > 0)
        with np.errstate(all="raise", under="ignore"):
            step = self._direction(slope * is_free, ridge) * is_free
        if self.terms.goal is not TableGoal.REGRESSION:
            step /= max(1.0, np.abs(step).max() / _STRIDE_MAX)
        ahead = np.clip(self.point - self.length * step, -_COEFFICIENT_MAX, _COEFFICIENT_MAX)
        return quantize(ahead), self.length * _dot(slope, step) / 2

    def observe(self, tried: Int32s, total: Int64s, penalty: float) -> None:
        """Move there if that is better. total: this fit's part of `SumSlopes`."""
        point, ridge, sums = tried / ONE, self._ridge(penalty), total[2:] / self.terms.root**2
        loss, gradient = float(sums[0]), sums[1 : 1 + point.size].reshape(point.shape)
        if self.held:
            move, pull = point - self.point, ridge * (self.point - self.start)
            if (rise := loss - self.loss + _dot(pull + ridge * move / 2, move)) > 0:
                fall = abs(_dot(self.gradient + pull, move))
                self.length *= max(0.1, fall / (fall + rise) / 2)  # the minimum of a parabola
                return
            if _dot(move, gradient - self.gradient) > 0:
                self.moves = (*self.moves, (move, gradient - self.gradient))[-_MOVES_MAX:]
        self.point, self.loss, self.gradient, self.length = point, loss, gradient, 1.0
        self.held = (int(total[0]), int(total[1]))
        if len(curvature := sums[1 + point.size :]):
            self.curvature, self.curvature_loss = curvature, loss
            if self.terms.is_dense:
                self.curvature, self.moves = _hessian(curvature, *point.shape), ()

    def _ridge(self, penalty: float) -> Float64s:
        return np.where(self.terms.used, penalty, INTERCEPT_PENALTY)

    def _direction(self, slope: Float64s, ridge: Float64s) -> Float64s:
        moves, shares = [(s, y + ridge * s) for s, y in self.moves], []
        for s, y in reversed(moves):
            shares.append((_dot(s, slope) / (bend := _dot(s, y)), bend))
            slope = slope - shares[-1][0] * y
        step = self._divide(slope, ridge)
        for s, y in () if self.terms.is_dense else moves[-1:]:
            step *= _dot(s, y) / _dot(y, self._divide(y, ridge))
        for (s, y), (share, bend) in zip(moves, reversed(shares), strict=True):
            step += (share - _dot(y, step) / bend) * s
        # What all classes have in common changes no probability.
        return step - sum(step) / len(step) if len(step) > 1 else step

    def _divide(self, slope: Float64s, ridge: Float64s) -> Float64s:
        """By the Hessian, or else by the diagonal that it has once the inputs are centred."""
        if self.terms.is_dense:
            hessian = self.curvature + np.diag(np.tile(ridge, len(slope)))
            return _solve(hessian, slope.ravel()).reshape(slope.shape)
        sums, squares = np.hsplit(self.curvature.reshape(len(slope), -1), [len(ridge)])
        means, diagonal, numbers = sums / (sums[:, :1] + ridge[0]), sums.copy(), self.terms.numbers
        means[:, 0], diagonal[:, numbers] = 0, np.abs(squares - (sums * means)[:, numbers])
        step: Float64s = (slope - means * slope[:, :1]) / (diagonal + ridge)
        step[:, 0] -= [*map(_dot, means, step)]
        return step


def _dot(left: Float64s, right: Float64s) -> float:
    return float((left * right).cumsum()[-1])


def _hessian(triangles: Float64s, outputs: int, size: int) -> Float64s:
    """That of the softmax is a sum over pairs of classes: p_k p_l (e_k - e_l)(e_k - e_l)ᵀ."""
    contrasts = [one - other for one, other in combinations(np.eye(outputs), 2)] or [np.ones(1)]
    hessian, gram = np.zeros((outputs * size, outputs * size)), np.zeros((size, size))
    for contrast, triangle in zip(contrasts, np.split(triangles, len(contrasts)), strict=True):
        gram[np.tri(size, dtype=bool)] = gram.T[np.tri(size, dtype=bool)] = triangle
        hessian += np.kron(np.outer(contrast, contrast), gram)
    return hessian


def _solve(matrix: Float64s, vector: Float64s) -> Float64s:
    """Gauss-Jordan elimination. A positive definite matrix needs no exchange of rows."""
    columns = np.vstack([matrix, vector])
    for place in range(len(vector)):
        ratios = columns[place + 1 :, place] / columns[place, place]
        columns[place + 1 :] -= ratios[:, None] * columns[place]
        columns[place + 1 :, place] = ratios
    return np.array(columns[-1])
