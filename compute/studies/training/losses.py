"""The loss of each row and its derivatives, with the same bits on every machine.

Libraries differ in the last bit of exp and ln, so both are series here. Each row is rounded before
it is added. Therefore no sum depends on how the rows are divided.
"""

import math
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import numpy as np

from compute.exact.compiling import compiled
from compute.exact.quantize import ONE, Float64s, Int32s, Int64s
from compute.exact.tabular import TableGoal
from compute.studies.ring import SumLayout
from compute.studies.training.summing import Summing
from compute.studies.training.table import CodedRows, PooledTable

LOSS_ONE: Final = 1 << 20
LOSS_MAX: Final = 1 << 14
"""Of one row, before its weight. The losses of 2^28 rows fit in 64 bits."""
_LN_2: Final = 0.6931471805599453


def row_derivatives(
    goal: TableGoal, margins: Int64s, labels: Float64s
) -> tuple[Float64s, Float64s]:
    """Gradients and diagonal hessians, both (outputs, rows)."""
    means = expected_labels(goal, margins)
    if goal is TableGoal.MULTICLASS:
        return means - (labels == np.arange(len(means))[:, None]), means * (1 - means)
    if goal is TableGoal.BINARY:
        return means - labels, means * (1 - means)
    return means - labels, means if goal is TableGoal.POISSON else np.ones_like(means)


def expected_labels(goal: TableGoal, margins: Int64s) -> Float64s:
    """Probabilities, or scaled labels: (outputs, rows)."""
    if goal is TableGoal.REGRESSION:
        return margins / ONE
    shifted = margins - margins.max(axis=0) if goal is TableGoal.MULTICLASS else margins
    powers = _exp(shifted.ravel(), np.empty(margins.size)).reshape(margins.shape)
    if goal is not TableGoal.POISSON:
        powers /= sum(powers, int(goal is TableGoal.BINARY))
    return powers


def row_losses(goal: TableGoal, margins: Int64s, labels: Float64s) -> Float64s:
    """Half the deviance: the log loss, or half the squared error. (rows,)"""
    means, logs = expected_labels(goal, margins), np.empty(len(labels))
    if goal is TableGoal.REGRESSION:
        losses: Float64s = np.square(means[0] - labels) / 2
    elif goal is TableGoal.POISSON:
        losses = means[0] - labels + labels * _ln(labels / means[0], logs)
    elif goal is TableGoal.BINARY:
        losses = -_ln(np.where(labels, means[0], 1 - means[0]), logs)
    else:
        losses = -_ln(means[labels.astype(np.int64), np.arange(len(labels))], logs)
    return losses


def sum_rounded(values: Float64s) -> int:
    """In units of 1 / `LOSS_ONE`."""
    return int(np.rint(values * LOSS_ONE).astype(np.int64).sum())


def sum_losses(goal: TableGoal, margins: Int64s, labels: Float64s, weights: Float64s) -> list[int]:
    """The weighted losses, and the weights."""
    losses = np.minimum(row_losses(goal, margins, labels), LOSS_MAX)
    return [sum_rounded(losses * weights), sum_rounded(weights)]


def find_intercepts(table: PooledTable) -> Summing[Int32s]:
    """The margins of the best constant for each fit: (fits, outputs)."""
    total = yield SumLabels(table.goal, table.outputs, table.fits)
    intercepts = []
    for weight, *sums in total.reshape(len(table.fits), -1).tolist():
        for own in sums:
            rest = weight - own if table.goal is TableGoal.BINARY else weight
            if table.goal is TableGoal.REGRESSION:
                intercepts.append(own * ONE // max(1, weight))
            else:  # Half a row more, since a fold may lack a class.
                ratio = Decimal(2 * own + LOSS_ONE) / (2 * rest + LOSS_ONE)
                intercepts.append(round(ratio.ln() * ONE))
    return np.clip(intercepts, -127 * ONE, 127 * ONE).astype(np.int32).reshape(-1, table.outputs)


@dataclass(frozen=True, slots=True)
class SumLabels:
    TAG = "SumLabels"

    goal: TableGoal
    outputs: int
    fits: tuple[int, ...]

    @property
    def layout(self) -> SumLayout:
        return ((len(self.fits) * (1 + self.outputs), 64),)

    def add(self, rows: CodedRows) -> Int64s:
        classes = [rows.labels == output for output in range(self.outputs)]
        terms = [1, *(classes if self.goal is TableGoal.MULTICLASS else [rows.labels])]
        used = (rows.weights * (rows.folds != fold) for fold in self.fits)
        return np.array([sum_rounded(weights * term) for weights in used for term in terms])


@compiled
def _exp(margins: Int64s, powers: Float64s) -> Float64s:
    """Right to ten digits between -32 and 32, and constant beyond."""
    for row in range(len(margins)):
        x, power = min(max(margins[row] / ONE, -32.0), 32.0) / 512, 1.0
        for inverse in (1 / 7, 1 / 6, 1 / 5, 1 / 4, 1 / 3, 1 / 2, 1.0):
            power = 1 + power * (x * inverse)
        for _ in range(9):
            power *= power
        powers[row] = power
    return powers


@compiled
def _ln(values: Float64s, logs: Float64s) -> Float64s:
    """Right to ten decimals, and finite at 0."""
    for row in range(len(values)):
        mantissa, exponent = math.frexp(max(values[row], 1e-300))
        z, series = (mantissa - math.sqrt(0.5)) / (mantissa + math.sqrt(0.5)), 0.0
        for inverse in (1 / 13, 1 / 11, 1 / 9, 1 / 7, 1 / 5, 1 / 3, 1.0):
            series = inverse + series * (z * z)
        logs[row] = 2 * z * series + (exponent - 0.5) * _LN_2
    return logs
