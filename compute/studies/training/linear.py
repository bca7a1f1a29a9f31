"""Linear, logistic, multinomial and Poisson regression with a ridge penalty.

All fits go down a path of penalties together, each from its last solution, until the held-back loss
rises. They then converge at the best penalty.
"""

from copy import copy
from typing import Final

import numpy as np

from compute.exact.quantize import ONE, Int32s, Int64s, quantize
from compute.exact.tabular import TableGoal
from compute.studies.result import Figure
from compute.studies.rules import DisclosureRules
from compute.studies.training.descent import RidgeDescent
from compute.studies.training.linear_sums import ROW_BITS, CountTerms, LinearTerms, SumSlopes
from compute.studies.training.losses import find_intercepts
from compute.studies.training.summing import Summing
from compute.studies.training.table import FittedModels, PooledTable
from p2p_aios.errors import Invalid

NEWTON_TERMS_MAX: Final = 120
PENALTIES: Final = tuple(4096 / 4**place for place in range(10))
"""Each times half the squared weights is added to the sum of the losses."""
VALUES_MAX: Final = 187_000
"""Of one step, which then has under 1.5 MB."""
_STEPS_MAX: Final = 97
_FIXED_STEPS_MAX: Final = 80
"""Of a second fit in the same study, at the penalty that the first has chosen."""
_PENALTY_STEPS_MAX: Final = 5
_PLATEAU_PENALTY: Final = 16
"""Stronger ones leave rare categories almost without weight, so the path never ends there."""


def count_terms(table: PooledTable) -> int:
    return table.outputs * (1 + sum(column.width for column in table.columns))


def is_wide(table: PooledTable, rules: DisclosureRules) -> bool:
    """Whether the model needs the sites' consent to wide models."""
    return count_terms(table) > min(NEWTON_TERMS_MAX, table.rows * rules.parameters_percent // 100)


def explain_excess(table: PooledTable, values_max: int = VALUES_MAX) -> str | None:
    """Why the model is too large even with that consent, if it is."""
    most = (values_max // len(table.fits) - table.outputs * len(table.columns)) // 2
    why = f"it has {count_terms(table):,} terms, and at most {max(0, most):,} fit in a step"
    return why if count_terms(table) > most else None


def fit_linear(
    table: PooledTable, values_max: int = VALUES_MAX, fixed_penalty: float | None = None
) -> Summing[FittedModels]:
    """In at most 100 steps. Raises Invalid(`study_too_large`)."""
    if why := explain_excess(table, values_max):
        raise Invalid("study_too_large", f"use fewer columns for a linear model: {why}")
    terms = _choose_terms(table, (yield CountTerms(table.columns)))
    starts = np.zeros((len(table.fits), table.outputs, len(terms.used)), np.int32)
    starts[:, :, 0] = yield from find_intercepts(table)
    fits = {
        fold: RidgeDescent(terms, start, start)
        for fold, start in zip(table.fits, starts / ONE, strict=True)
    }
    yield from _try_points(fits, dict(zip(fits, starts, strict=True)), 0, has_curvature=True)
    penalties = PENALTIES if any(fit.held[1] for fit in fits.values()) else (1.0,)
    left = _STEPS_MAX
    if fixed_penalty:
        penalties, left = (fixed_penalty,), _FIXED_STEPS_MAX
    curve, best, kept = dict[float, float](), penalties[0], fits
    for penalty in penalties:
        left -= yield from _descend(fits, penalty, 1e-4, _PENALTY_STEPS_MAX)
        curve[penalty] = _held_loss(fits)
        if curve[penalty] < curve[best] or penalty == best:
            best, kept = penalty, {fold: copy(fit) for fold, fit in fits.items()}
        elif penalty <= _PLATEAU_PENALTY and curve[penalty] > curve[4 * penalty]:
            break
    left -= yield from _descend(kept, best, 1e-7 if terms.is_dense else 2e-5, left)
    curve[best] = _held_loss(kept)
    *held, final = (terms.model_at(quantize(fit.point)) for fit in kept.values())
    solver = "Newton" if terms.is_dense else "L-BFGS"
    facts: dict[str, Figure] = {"penalty": best, "terms": starts[0].size, "solver": solver}
    warnings = [] if left else ["The linear model was still improving at its last step."]
    return FittedModels(final, tuple(held), curve[best], facts, [*curve.items()], warnings)


def _choose_terms(table: PooledTable, counts: Int64s) -> LinearTerms:
    """The coefficient of a term with very few rows would show their labels, so it stays 0."""
    widths, categories = np.array([(own.width, own.categories) for own in table.columns]).T
    starts = 1 + widths.cumsum() - widths
    is_used = np.append(True, counts[1:] >= table.cell_min)
    for start, size, cuts in zip(starts, categories, table.cuts, strict=True):
        own = start + np.flatnonzero(is_used[start : start + size])
        if len(own) and 0 < counts[0] - counts[own].sum() < table.cell_min:
            # A column's coefficients add up to a multiple of the error of the rows without one.
            is_used[own[counts[own].argmin()]] = False
        elif not (size or cuts) and table.cell_min > 1:  # Too few of its numbers differ.
            is_used[start] = False
    used = np.flatnonzero(is_used)
    numbers = np.flatnonzero(np.isin(used, starts[categories == 0]))
    root = 1 << min(10, (63 - ROW_BITS - table.rows.bit_length()) // 2)
    shapes = np.column_stack([starts, widths, categories])
    is_dense = count_terms(table) <= NEWTON_TERMS_MAX
    return LinearTerms(table.goal, table.columns, shapes, used, numbers, is_dense, root)


def _descend(
    fits: dict[int, RidgeDescent], penalty: float, tolerance: float, steps_max: int
) -> Summing[int]:
    """Until no step promises this share of the loss. Returns the number of steps."""
    moving = list(fits)
    for fit in fits.values():
        fit.length = max(fit.length, 0.01)  # It may have been stuck at the last penalty.
    for step in range(steps_max):
        points, is_stale = {}, False
        for fold in moving:
            point, gain = (fit := fits[fold]).propose(penalty)
            if gain > tolerance * fit.loss + 1e-4:
                points[fold] = point
                # Curvature costs most, and changes little while the loss does.
                change = abs(fit.curvature_loss - fit.loss) + gain
                is_stale |= fit.terms.goal is not TableGoal.REGRESSION and change > fit.loss / 20
        if not (moving := list(points)):
            return step
        yield from _try_points(fits, points, penalty, is_stale)
    return steps_max


def _try_points(
    fits: dict[int, RidgeDescent], points: dict[int, Int32s], penalty: float, has_curvature: bool
) -> Summing[None]:
    terms = fits[min(fits)].terms
    total = yield SumSlopes(terms, tuple(points), np.stack([*points.values()]), has_curvature)
    for (fold, point), own in zip(points.items(), total.reshape(len(points), -1), strict=True):
        fits[fold].observe(point, own, penalty)


def _held_loss(fits: dict[int, RidgeDescent]) -> float:
    loss, weight = (sum(fit.held[place] for fit in fits.values()) for place in (0, 1))
    return loss / max(1, weight)
