"""Newton's method on summed derivatives, in `decimal`.

A column without information of its own at the start is *collinear*. Where terms *separate* the
outcome, the likelihood rises for ever along some direction, and each step gains only 1/e of the
last. One long stride then takes the weight off the separated rows, and the information along that
direction vanishes. Coefficients that depend on it have no estimate. The others are at their limit.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import islice
from operator import mul
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import Asking, SumQuestion
from compute.studies.ring import SumLayout
from p2p_aios.errors import Invalid

NEWTON_STEPS_MAX: Final = 60
FRACTION_BITS: Final = 128
COEFFICIENT_COLUMNS: Final = ("term", "estimate", "std_error", "conf_low", "conf_high", "p_value")
_ZERO: Final = Decimal(0)
_CONVERGED: Final = Decimal("1e-15")
"""The decrement, which is the squared length of the next step in standard errors."""
_ROUNDING: Final = Decimal("1e-8")
"""What the sites' floats may make of a decrement, or of a log-likelihood relative to its size."""
_VANISHED: Final = Decimal("1e-13")
"""The share of a column's information that is as good as none."""
_STRIDE: Final = 40


def derivatives_layout(width: int, extras: int = 0) -> SumLayout:
    """Overflows, log-likelihood, gradient, lower triangle of the information, further sums."""
    return ((2 + width * (width + 3) // 2 + extras, 320),)


def pack_derivatives(likelihood: float, gradient: Float64s, information: Float64s) -> list[int]:
    return pack_floats([likelihood, *gradient, *information[np.tril_indices(len(gradient))]])


def pack_floats(values: Sequence[float]) -> list[int]:
    """Fixed-point values, behind a flag that says whether one is too large or not a number."""
    if all(abs(value) < 1e50 for value in values):
        return [0, *(round(value * 2.0**FRACTION_BITS) for value in values)]
    return [1, *[0] * len(values)]


def dot(left: Iterable[Decimal], right: Iterable[Decimal]) -> Decimal:
    return sum(map(mul, left, right), _ZERO)


class SymmetricSolver:
    """A = L D Lᵀ, in the order of the columns. One whose pivot is not above its floor is left out.

    matrix: its rows, at least up to the diagonal.
    """

    def __init__(self, matrix: Sequence[Sequence[Decimal]], floors: Sequence[Decimal]) -> None:
        self._lower: list[list[Decimal]] = []
        self.pivots: list[Decimal] = []
        self.left_out: dict[int, Decimal] = {}
        """The true pivots, where `pivots` has 0."""
        for place, (row, floor) in enumerate(zip(matrix, floors, strict=True)):
            reduced = self.reduce(row)
            self._lower.append(self._divide(reduced))
            pivot = row[place] - dot(reduced, self._lower[-1])
            self.pivots.append(pivot if pivot > floor else _ZERO)
            if pivot <= floor:
                self.left_out[place] = pivot
        self.rank = sum(map(bool, self.pivots))

    def reduce(self, vector: Sequence[Decimal]) -> list[Decimal]:
        """L⁻¹ vector."""
        reduced: list[Decimal] = []
        for value, row in zip(vector, self._lower, strict=False):
            reduced.append(value - dot(row, reduced))
        return reduced

    def solve(self, vector: Sequence[Decimal]) -> list[Decimal]:
        solution = self._divide(self.reduce(vector))
        for row in reversed(self._lower):
            for place, weight in enumerate(row):
                solution[place] -= weight * solution[len(row)]
        return solution

    def square(self, vector: Sequence[Decimal]) -> Decimal:
        """vectorᵀ A⁻¹ vector."""
        return dot(reduced := self.reduce(vector), self._divide(reduced))

    def inverse(self) -> list[list[Decimal]]:
        """A⁻¹, with zeros for what was left out. It grows from its last row (Takahashi, 1973)."""
        inverse: list[list[Decimal]] = []
        for place, pivot in reversed(list(enumerate(self.pivots))):
            below = [row[place] for row in self._lower[place + 1 :]]
            edge = [-dot(below, row) for row in inverse]
            corner = 1 / pivot - dot(below, edge) if pivot else _ZERO
            widened = ([value, *row] for value, row in zip(edge, inverse, strict=True))
            inverse = [[corner, *edge], *widened]
        return inverse

    def whitening(self) -> Float64s:
        """Make a matrix T, (rank, width), with |Tv|² = `square(v)`. Its floats are for one site."""
        inverse, pivots = np.eye(len(self.pivots)), np.array(self.pivots, float)
        for place, row in enumerate(self._lower):
            inverse[place] -= np.array(row, float) @ inverse[:place]
        return np.asarray(inverse[pivots > 0] / np.sqrt(pivots[pivots > 0])[:, None])

    def _divide(self, vector: Sequence[Decimal]) -> list[Decimal]:
        return [v / pivot if pivot else _ZERO for v, pivot in zip(vector, self.pivots, strict=True)]


@dataclass(frozen=True, slots=True)
class Derivatives:
    likelihood: Decimal
    """The log-likelihood, or -∞ after an overflow."""
    gradient: list[Decimal]
    information: list[list[Decimal]]
    extras: list[Decimal]


def read_derivatives(total: Sequence[int], width: int) -> Derivatives:
    values = (Decimal(value) / 2**FRACTION_BITS for value in total[1:])
    likelihood, *gradient = islice(values, 1 + width)
    triangle = [list(islice(values, place + 1)) for place in range(width)]
    return Derivatives(Decimal("-Inf") if total[0] else likelihood, gradient, triangle, [*values])


@dataclass(frozen=True, slots=True)
class NewtonFit:
    coefficients: list[Decimal]
    """Of the centred and scaled columns."""
    first: Derivatives
    last: Derivatives
    solver: SymmetricSolver
    floors: list[Decimal]
    """Below these, information has vanished. Infinite for a collinear column."""
    point: tuple[float, ...] | None = None
    """The coefficients at which `last` was taken. None after the first step."""

    @property
    def rank(self) -> int:
        return sum(floor.is_finite() for floor in self.floors)

    def unseen(self, vector: Sequence[Decimal]) -> Decimal:
        """The least that vanished information would add to `solver.square`."""
        parts = zip(self.solver.reduce(vector), self.solver.pivots, self.floors, strict=True)
        return sum((value**2 / floor for value, pivot, floor in parts if not pivot), _ZERO)


def take_first_step(first: Derivatives, rows: int, digits: int) -> NewtonFit:
    """Step from zero. A column is collinear if under 10^-digits of its information is its own."""
    size, share = Decimal(max(1, rows)), Decimal(10) ** -digits
    bounds = [max(size, row[-1] / 10**8) * share for row in first.information]
    solver = SymmetricSolver(first.information, bounds)
    floors = [
        max(min(pivot, size) * _VANISHED, bound / 1000) if pivot else Decimal("Inf")
        for pivot, bound in zip(solver.pivots, bounds, strict=True)
    ]
    return NewtonFit(solver.solve(first.gradient), first, first, solver, floors)


def maximise(
    question_at: Callable[[tuple[float, ...]], SumQuestion],
    width: int,
    rows: int,
    start: NewtonFit | None = None,
) -> Asking[NewtonFit]:
    """question_at: coefficients to a question with `derivatives_layout`.
    rows: about the information of a scaled column; for Cox, the events.
    start: a first guess, which need not be better than zero.

    Raises Invalid(`model_not_converged`).
    """
    base, best = [_ZERO] * width, Decimal("-1e60")
    if start is None:
        first = read_derivatives((yield question_at((0.0,) * width)), width)
        start, best = take_first_step(first, rows, digits=10), first.likelihood
    step, length, floors = start.coefficients, Decimal(1), start.floors
    previous, stride_below = Decimal("Inf"), Decimal("0.2")
    for _ in range(NEWTON_STEPS_MAX - 1):
        point = tuple(float(b + length * s) for b, s in zip(base, step, strict=True))
        here = read_derivatives((yield question_at(point)), width)
        fit = _step_from(point, here, start.first, floors)
        noise = _ROUNDING * (1 + min(abs(here.likelihood), abs(best)))
        # A slope without information means that rows were pushed far to their wrong side.
        if here.likelihood < best - noise or fit.unseen(here.gradient) > 1 + noise:
            length = Decimal(1) if length > 1 else length / (2 if 8 * length >= 1 else 8)
            continue
        base, best, floors = list(map(Decimal, point)), here.likelihood, fit.floors
        step = [ahead - b for ahead, b in zip(fit.coefficients, base, strict=True)]
        decrement = dot(step, here.gradient)
        if decrement < _CONVERGED or (length == 1 and previous * 9 / 10 < decrement < _ROUNDING):
            return fit
        length = Decimal(1)
        if previous / 4 < decrement < min(previous / 2, stride_below):
            length, stride_below = Decimal(_STRIDE), decrement / 10
        previous = decrement
    raise Invalid(
        "model_not_converged",
        f"the model has not converged in {NEWTON_STEPS_MAX} steps; use fewer terms, or transform "
        "columns with extreme values",
    )


def _step_from(
    point: Sequence[float], here: Derivatives, first: Derivatives, floors: list[Decimal]
) -> NewtonFit:
    """One extreme value, such as 999999999, looks like separation until its row has lost its
    weight. But the little information that remains still promises a gain, so its floor sinks."""
    solver, lowered = SymmetricSolver(here.information, floors), list(floors)
    slopes, size = solver.reduce(here.gradient), 1 + abs(here.likelihood)
    noise = max(solver.pivots, default=_ZERO) / 10**22
    for place, pivot in solver.left_out.items():
        if max(noise, pivot * _ROUNDING) < slopes[place] ** 2 / size < 10 * pivot:
            lowered[place] = pivot / 10**6
    if lowered != floors:
        solver = SymmetricSolver(here.information, lowered)
    ahead = [Decimal(p) + s for p, s in zip(point, solver.solve(here.gradient), strict=True)]
    return NewtonFit(ahead, first, here, solver, lowered, tuple(point))
