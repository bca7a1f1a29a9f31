"""The slope and the intercept of calibration, as TRIPOD asks for them.

The slope is that of a regression of the outcome on the prediction, which for a class is a logistic
one on the log odds. The intercept (calibration in the large) is fitted with the slope held at 1.
Only two logistic sums depend on the labels, however many steps the fit takes: the number of events,
and the sum of their log odds.
"""

from collections.abc import Generator, Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final, NamedTuple

import numpy as np

from compute.exact.quantize import ONE
from compute.studies.algorithm import COUNT_BITS
from compute.studies.distributions import Z_95, t_95
from compute.studies.result import ResultTable
from compute.studies.ring import SumLayout
from compute.studies.scoring.figures import HIDDEN, METRIC, MetricInterval
from compute.studies.scoring.questions import LIKELIEST, SUM_BITS, UNIT, ScoredBatch, ScoreSettings

TABLE: Final = "calibration_fit"
_NEWTON_STEPS_MAX: Final = 11
"""They share the steps of the ranking, and must not need more than it may."""
_CONVERGED: Final = Decimal("1e-9")
"""The squared length of the last step, in standard errors."""
_NO_INFORMATION: Final = Decimal("1e-6")

Calibrating = Generator[Any, list[int], dict[str, ResultTable]]
"""Yields a `ScoreQuestion` for each step."""


def calibrate(settings: ScoreSettings, rows: int, mean: float, cell_min: int) -> Calibrating:
    """Make the table, unless a class is too small or none is positive. mean: as in `SumErrors`."""
    if not settings.model.classes:
        return (yield from _calibrate_numbers(settings, rows, mean))
    if settings.watched == LIKELIEST:
        return {}
    (events,) = yield CountWatchedClass(settings.watched)
    if min(events, rows - events) < max(2, cell_min):
        return {}
    intercept = _InterceptFit()
    slope = _SlopeFit((Decimal(events) / (rows - events)).ln())
    for _ in range(_NEWTON_STEPS_MAX):
        total = yield SumCalibration(settings.watched, (intercept.line, slope.line))
        sums = [Decimal(value) / UNIT for value in total]
        intercept.step(_LineSums(*sums[:6]))
        slope.step(_LineSums(*sums[6:]))
        if intercept.found and slope.found:
            break
    return _tabulate(slope.found or HIDDEN, intercept.found or HIDDEN)


class _LineSums(NamedTuple):
    """At a line a + b x: the log-likelihood, its gradient, and the information."""

    likelihood: Decimal
    a: Decimal
    b: Decimal
    aa: Decimal
    ab: Decimal
    bb: Decimal


class _InterceptFit:
    def __init__(self) -> None:
        self.line = (0.0, 1.0)
        self.found: MetricInterval | None = None

    def step(self, sums: _LineSums) -> None:
        if sums.aa < _NO_INFORMATION:
            self.found = HIDDEN
            return
        start, step = Decimal(self.line[0]), sums.a / sums.aa
        if step * sums.a < _CONVERGED:
            self.found = _interval(start + step, 1 / sums.aa, Z_95)
        else:  # Far from the solution, Newton's step grows exponentially with the distance.
            self.line = (float(start + (1 + abs(step)).ln().copy_sign(step)), 1.0)


class _SlopeFit:
    """Newton's method from a flat line, which an overconfident model cannot lead astray."""

    def __init__(self, log_odds: Decimal) -> None:
        self.line = self._best_line = (float(log_odds), 0.0)
        self._best = Decimal("-Inf")
        self.found: MetricInterval | None = None

    def step(self, sums: _LineSums) -> None:
        a, b = self.line
        if sums.likelihood < self._best - 1:
            self.line = ((a + self._best_line[0]) / 2, (b + self._best_line[1]) / 2)
            return
        self._best, self._best_line = sums.likelihood, self.line
        information = sums.aa and sums.bb - sums.ab**2 / sums.aa
        if information < _NO_INFORMATION:
            self.found = HIDDEN
            return
        step_b = (sums.b - sums.a * sums.ab / sums.aa) / information
        step_a = (sums.a - step_b * sums.ab) / sums.aa
        if step_a * sums.a + step_b * sums.b < _CONVERGED:
            self.found = _interval(Decimal(b) + step_b, 1 / information, Z_95)
        else:
            self.line = (a + float(step_a), b + float(step_b))


def _calibrate_numbers(settings: ScoreSettings, rows: int, mean: float) -> Calibrating:
    if rows < 3:
        return {}
    scale = Decimal(settings.model.scale)
    total = yield SumResiduals(float(scale), mean)
    x, e, xx, xe, ee = (Decimal(value) / UNIT for value in total)
    xx, xe, ee = xx - x * x / rows, xe - x * e / rows, ee - e * e / rows
    intercept = _interval(scale * e / rows, scale**2 * ee / (rows - 1) / rows, t_95(rows - 1))
    if xx < _NO_INFORMATION:
        return _tabulate(HIDDEN, intercept)
    variance = (ee - xe * xe / xx) / (rows - 2) / xx
    return _tabulate(_interval(1 + xe / xx, variance, t_95(rows - 2)), intercept)


def _interval(estimate: Decimal, variance: Decimal, reach: Decimal) -> MetricInterval:
    half = reach * variance.max(0).sqrt()
    return float(estimate), float(estimate - half), float(estimate + half)


def _tabulate(slope: MetricInterval, intercept: MetricInterval) -> dict[str, ResultTable]:
    return {TABLE: ResultTable(METRIC, [("slope", *slope), ("intercept", *intercept)])}


@dataclass(frozen=True, slots=True)
class CountWatchedClass:
    TAG = "CountWatchedClass"

    place: int

    @property
    def layout(self) -> SumLayout:
        return ((1, COUNT_BITS),)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        yield int((batch.truth == self.place).sum())


@dataclass(frozen=True, slots=True)
class SumCalibration:
    """The `_LineSums` of each line, where x is the log odds of a class."""

    TAG = "SumCalibration"

    place: int
    lines: tuple[tuple[float, float], ...]

    @property
    def layout(self) -> SumLayout:
        return ((len(self.lines) * len(_LineSums._fields), SUM_BITS),)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        x, y = batch.scores(self.place) * (2 / ONE), batch.truth == self.place
        for intercept, slope in self.lines:
            eta = intercept + slope * x
            normaliser = np.logaddexp(0, eta)
            residual, weight = y - np.exp(eta - normaliser), np.exp(eta - 2 * normaliser)
            terms = y * eta - normaliser, residual, residual * x, weight, weight * x, weight * x * x
            yield from (round(float(term.sum()) * UNIT) for term in terms)


@dataclass(frozen=True, slots=True)
class SumResiduals:
    """The sums and products of the centred predictions x and the errors e, in the label's scale."""

    TAG = "SumResiduals"

    scale: float
    mean: float

    @property
    def layout(self) -> SumLayout:
        return ((5, SUM_BITS),)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        x, e = batch.decided / self.scale - self.mean, (batch.truth - batch.decided) / self.scale
        yield from (round(float(term.sum()) * UNIT) for term in (x, e, x * x, x * e, e * e))
