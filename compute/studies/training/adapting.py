"""Trains at one site alone, and adapts a joint model to that site by stacking.

The adapted margins are a weighted mean of those of the joint model, with a new intercept, and those
of the site's own models. No other site repeats this, so it may use floating point freely.
"""

from dataclasses import dataclass, replace
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact.margins import margins_of
from compute.exact.quantize import ONE, Int32s, Int64s, quantize
from compute.exact.tabular import GAP, Forest, TableGoal, TableModel
from compute.studies.training.blending import blend_models
from compute.studies.training.boosting import fit_trees
from compute.studies.training.growing import RIDGE
from compute.studies.training.linear import explain_excess, fit_linear
from compute.studies.training.losses import row_derivatives, row_losses
from compute.studies.training.settings import TrainSettings
from compute.studies.training.summing import at_home
from compute.studies.training.table import (
    CUTS_MAX,
    WEIGHT_MAX,
    CodedRows,
    FittedModels,
    PooledTable,
)

CROSS_ROWS_MAX: Final = 2000
STACKED_ROWS_MIN: Final = 20
"""With fewer rows to validate on, only the intercept changes."""
MIXED_TERMS_MAX: Final = 1024
"""Columns times outputs. A wider linear model would need too many trees."""
NUMBER_GOALS: Final = (TableGoal.REGRESSION, TableGoal.POISSON)
_LEAF_ROWS_MIN: Final = 3
_INTERCEPT_RIDGE: Final = 2
_PRIOR_STRENGTH: Final = 8
_STACKED_CELLS_MAX: Final = 50_000
_PULL_MAX: Final = 0.5
"""About three times the rate of a tree, since a row also sways its splits. Found by trial."""


@dataclass(frozen=True, slots=True)
class SiteModels:
    alone: TableModel
    adapted: TableModel
    shares: dict[str, float]
    """Of `joint`, and of the site's own `trees` and `linear` if they are in `adapted`."""


def fit_site(joint: TableModel, rows: CodedRows, settings: TrainSettings) -> SiteModels:
    """There must be a row. The joint model may or may not have learned from these."""
    held = tuple(np.unique(rows.folds).tolist())
    held = held if len(rows.labels) <= CROSS_ROWS_MAX else held[:1]
    fits = _train_alone(joint, rows, held, settings)
    alone = min(fits.values(), key=lambda fit: fit.loss).final
    joint, is_held = _shift_intercept(joint, rows), np.isin(rows.folds, held)
    if is_held.sum() < STACKED_ROWS_MIN or not np.ptp(rows.folds):
        return SiteModels(alone, joint, {"joint": 1.0})
    tried = take_rows(rows, is_held)
    margins = {"joint": margins_of(joint, tried.codes) - _find_optimism(joint, rows)[:, is_held]}
    for name, fit in fits.items():
        each = [margins_of(model, tried.codes) for model in fit.held]
        margins[name] = np.choose(np.searchsorted(held, tried.folds), each)
    losses = {name: _mean_loss(joint.goal, own, tried) for name, own in margins.items()}
    may_mix = len(joint.columns) * len(joint.bias) <= MIXED_TERMS_MAX
    if isinstance(joint, Forest):
        if not may_mix:
            margins.pop("linear", None)
    elif not may_mix or settings.model == "linear" or losses["trees"] > min(losses.values()):
        del margins["trees"]
    shares = dict(zip(margins, _stack(joint.goal, [*margins.values()], tried), strict=True))
    parts = {fits[name].final if name in fits else joint: share for name, share in shares.items()}
    cover = row_derivatives(joint.goal, margins["joint"], tried.labels)[1].mean()
    return SiteModels(alone, blend_models(parts, rows.codes, cover), shares)


def _find_optimism(model: TableModel, rows: CodedRows) -> Int64s:
    """About how far each row has pulled its own margins, if trees have learned from it.

    That is proportional to its gradient, and to 1 / cover of its leaves. The factor follows from
    the last trees: after early stopping, they agree with the remaining errors only by that pull.
    They show about half of it, and for new rows next to none. A linear model is not corrected.
    """
    if not isinstance(model, Forest):
        return np.zeros((len(model.bias), len(rows.labels)), np.int64)
    errors = -row_derivatives(model.goal, margins_of(model, rows.codes), rows.labels)[0]
    errors, reach = errors * rows.weights, quantize(1 / (model.covers + RIDGE))
    is_late = np.arange(len(reach))[:, None] >= len(reach) * 3 // 4
    late, late_reach, all_reach = (
        errors * margins_of(replace(model, bias=0 * model.bias, leaves=leaves), rows.codes)
        for leaves in (model.leaves * is_late, reach * is_late, reach)
    )
    pull = np.clip(2 * late.sum() / max(1, (errors * late_reach).sum()), 0, _PULL_MAX)
    return np.asarray(pull * all_reach, np.int64)


def take_rows(rows: CodedRows, is_kept: npt.NDArray[np.bool_]) -> CodedRows:
    codes = rows.codes.compress(is_kept, axis=1)
    return CodedRows(codes, rows.labels[is_kept], rows.weights[is_kept], rows.folds[is_kept])


def _train_alone(
    like: TableModel, rows: CodedRows, held: tuple[int, ...], settings: TrainSettings
) -> dict[str, FittedModels]:
    """With bins, depth and penalty of its own."""
    pairs = zip(like.columns, rows.codes, strict=True)
    rows = replace(rows, weights=np.minimum(rows.weights / rows.weights.mean(), WEIGHT_MAX))
    cuts = tuple(() if column.categories else _find_cuts(codes) for column, codes in pairs)
    shape = like.goal, len(like.bias), like.columns, cuts, len(rows.labels)
    table = PooledTable(*shape, held, _LEAF_ROWS_MIN, float(rows.weights.max()), settings.seed)
    learners = {} if explain_excess(table) else {"linear": fit_linear(table)}
    learners["trees"] = fit_trees(table, replace(settings.trees, depth=None))
    return {name: at_home(learner, rows) for name, learner in learners.items()}


def _find_cuts(codes: Int32s) -> tuple[int, ...]:
    """Quantiles, of which a frequent value takes only one."""
    values, counts = np.unique(codes[codes != GAP], return_counts=True)
    sizes = np.minimum(counts, 1 + len(codes) // CUTS_MAX)
    bins = (sizes.cumsum() - sizes) * CUTS_MAX // max(1, sizes.sum())
    middles = (values[1:].astype(np.int64) + values[:-1] + 1) // 2
    return tuple(middles[(np.diff(bins) > 0) | (len(middles) <= CUTS_MAX)].tolist())


def _shift_intercept(model: TableModel, rows: CodedRows) -> TableModel:
    """Newton's method. The steps of several classes add up, so each is halved."""
    margins, shift = margins_of(model, rows.codes), np.zeros(len(model.bias))
    for _ in range(16):
        moved = margins + quantize(shift)[:, None]
        slope, bend = (
            own @ rows.weights for own in row_derivatives(model.goal, moved, rows.labels)
        )
        step = (slope + _INTERCEPT_RIDGE * shift) / (bend + _INTERCEPT_RIDGE)
        shift -= np.clip(step / min(2, len(shift)), -1, 1)
    return replace(model, bias=quantize(model.bias / ONE + shift))


def _stack(goal: TableGoal, margins: list[Int64s], rows: CodedRows) -> list[float]:
    """The likeliest shares under a Dirichlet prior that counts the first twice, by Frank-Wolfe."""
    is_used = np.arange(len(rows.labels)) % (1 + margins[0].size // _STACKED_CELLS_MAX) == 0
    stacked, rows = np.compress(is_used, margins, axis=2).astype(float), take_rows(rows, is_used)
    shares = prior = np.array([2, 1, 1][: len(margins)]) / (1 + len(margins))
    least = min(_mean_loss(goal, own.astype(np.int64), rows) for own in stacked)
    # Weighted rows tell less than their number, and the noise of a number has no fixed size.
    noise = np.average(rows.weights, weights=rows.weights)
    noise *= 2 * least if goal in NUMBER_GOALS else 1
    for step in range(200):
        mixed = np.einsum("m,mor->or", shares, stacked).astype(np.int64)
        slopes = row_derivatives(goal, mixed, rows.labels)[0] * rows.weights / ONE
        costs = np.einsum("mor,or->m", stacked, slopes) - _PRIOR_STRENGTH * noise * prior / shares
        shares = shares + (np.eye(len(shares))[costs.argmin()] - shares) * 2 / (step + 4)
    return [*map(float, shares)]


def _mean_loss(goal: TableGoal, margins: Int64s, rows: CodedRows) -> float:
    return float(np.average(row_losses(goal, margins, rows.labels), weights=rows.weights))
