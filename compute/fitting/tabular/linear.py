"""Linear and logistic regression. A step adds up the rows for one question of `fit_linear`."""

import decimal
from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.fitting.formats import FailureCause, FitResult, TrainingFault, TrainingRecipe, demand
from compute.fitting.learner import Learner, PreparedRows, TrialSettings
from compute.fitting.matrices import ArrayReader
from compute.fitting.options import FitOptions
from compute.fitting.tabular.rows import (
    OpenedTable,
    outline_table,
    read_table,
    whole_loss,
    write_table,
)
from compute.studies.course import DECIMALS
from compute.studies.ring import layout_values
from compute.studies.training.linear import (
    NEWTON_TERMS_MAX,
    count_terms,
    explain_excess,
    fit_linear,
)
from compute.studies.training.linear_sums import SumSlopes
from compute.studies.training.table import FittedModels, PooledTable
from p2p_aios.errors import Invalid, require

STEPS: Final = 100
"""`fit_linear` never asks more questions."""
_VALUES_MAX: Final = 83_000
"""Of an answer, so that a checkpoint holds all answers."""


class LinearLearner:
    """It has no settings: it tries a path of ridge penalties by itself."""

    def write_rows(self, rows: PreparedRows) -> list[bytes]:
        return write_table(rows)

    def read_rows(self, blobs: Sequence[bytes]) -> OpenedTable:
        return read_table(blobs)

    def choose(self, rows: PreparedRows, _options: FitOptions, _draw: int) -> TrialSettings:
        table = outline_table(rows)
        if why := explain_excess(table, _VALUES_MAX):
            raise Invalid("training_too_large", f"use fewer columns, or another --model: {why}")
        return TrialSettings(b"", STEPS, _count_step_us(table), 8 * STEPS * _VALUES_MAX)

    def describe(self, _settings: bytes) -> dict[str, str]:
        return {"penalty": "ridge"}

    def start(
        self,
        recipe: TrainingRecipe,
        rows: OpenedTable,
        _base: object,
        steps: int,
        checkpoint: bytes,
    ) -> "LinearRun":
        run = LinearRun(recipe, rows)
        run.restore(steps, checkpoint)
        return run


class LinearRun:
    def __init__(self, recipe: TrainingRecipe, opened: OpenedTable) -> None:
        demand(recipe.steps == STEPS and not recipe.settings, FailureCause.RECIPE)
        self._recipe, self._opened = recipe, opened
        self._table, self._rows = opened.for_learning(recipe)
        demand(not explain_excess(self._table, _VALUES_MAX), FailureCause.TOO_LARGE)
        self._learner = fit_linear(self._table, _VALUES_MAX)
        self._question = next(self._learner)
        self._fitted: FittedModels | None = None
        self._log: list[bytes] = []
        self.step_us = _count_step_us(self._table)

    @property
    def is_done(self) -> bool:
        return self._fitted is not None

    def step(self, _number: int) -> float | None:
        question, total = self._question, self._question.add(self._rows)
        self._answer(total, FailureCause.DIVERGED)
        if not (isinstance(question, SumSlopes) and {*self._table.held} <= {*question.fits}):
            return None
        loss, weight = total.reshape(len(question.fits), -1)[:, :2].sum(axis=0).tolist()
        return whole_loss(self._table, loss / max(1, weight))

    def save(self) -> bytes:
        return b"".join(self._log)

    def restore(self, steps: int, checkpoint: bytes) -> None:
        reader = ArrayReader(checkpoint, FailureCause.STATE)
        for _ in range(steps):
            total = reader.take("<i8", layout_values(self._question.layout))
            self._answer(total, FailureCause.STATE)
            demand(not self.is_done, FailureCause.STATE)
        reader.end()

    def finish(self) -> FitResult:
        fitted = require(self._fitted, "the learner ends within its steps")
        loss = whole_loss(self._table, fitted.loss)
        return self._opened.make_result(self._recipe, fitted.final, loss)

    def _answer(self, total: Int64s, cause: FailureCause) -> None:
        self._log.append(total.astype("<i8").tobytes())
        try:
            with decimal.localcontext(DECIMALS), np.errstate(all="raise", under="ignore"):
                self._question = self._learner.send(total)
        except StopIteration as end:
            self._fitted = end.value
        except (ArithmeticError, Invalid) as fault:
            raise TrainingFault(cause) from fault


def _count_step_us(table: PooledTable) -> int:
    terms = count_terms(table)
    hessian_ns = terms * terms // 50 if terms <= NEWTON_TERMS_MAX else 0
    row_ns = table.outputs * (3 * len(table.columns) + 40) + hessian_ns
    return len(table.fits) * (1000 + table.rows * row_ns // 1000)


LEARNER: Final[Learner] = LinearLearner()
