"""Gradient-boosted trees from summed histograms, with early stopping.

A step across sites is slow, and gives a tree only one level. So several trees begin in every
round, and all unfinished ones grow by a level in each step, on the current gradients. Each level
sees other columns, which keeps the trees apart. A tree's last histogram gives its leaves.
"""

from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Final

import numpy as np

from compute.exact.margins import margins_of
from compute.exact.quantize import ONE, Int64s, quantize
from compute.exact.tabular import Forest, TableGoal
from compute.studies.ring import SumLayout
from compute.studies.training.growing import CELLS_MIN, BoostingPlan, GrowingForest
from compute.studies.training.histograms import SumHistograms, cell_bits
from compute.studies.training.losses import LOSS_ONE, expected_labels, find_intercepts, sum_rounded
from compute.studies.training.settings import TreeSettings
from compute.studies.training.summing import Summing
from compute.studies.training.table import LABEL_MAX, CodedRows, FittedModels, PooledTable
from p2p_aios.errors import Invalid

STEP_BYTES: Final = 1_600_000
MODEL_BYTES_MAX: Final = 2_000_000
"""So that the result fits in one message. Its bitmap adds an eighth to the sets."""
LEAF_BYTES: Final = 17
PATIENCE: Final = 6
"""Rounds without a better loss."""
LANES: Final = 8
"""Trees that begin in each round for one output. Many classes get fewer."""
ROUND_RATE: Final = 1.2
"""Of all trees of a round together. They correct the same errors, so 2 would diverge."""
WARM_UP: Final = 10
"""Rounds in which the rate rises, so that a table with little to learn can stop in time."""


def fit_trees(
    table: PooledTable, settings: TreeSettings, fixed_rounds: int | None = None
) -> Summing[FittedModels]:
    """Boost until the held-back loss stops falling, or for `fixed_rounds` of the settings' rounds.

    Without a fold that is held back, it runs all rounds. Raises Invalid(`study_too_large`).
    """
    plan, run, losses = plan_boosting(table, settings), object(), list[float]()
    starts = zip(table.fits, (yield from find_intercepts(table)), strict=True)
    forests = [GrowingForest(table, plan, fold, bias) for fold, bias in starts]
    best, is_full = 0, False
    for rounds in range(1 - plan.depth, settings.rounds + 1):
        question = SumHistograms(tuple(forest.ask() for forest in forests), table, run)
        totals = question.by_fit((yield question))
        if rounds >= 0:
            loss, weight = (sum(int(total[place]) for total in totals) for place in (0, 1))
            losses.append(loss / max(1, weight))
            best = losses.index(min(losses)) if table.held and fixed_rounds is None else rounds
        if rounds in (best + PATIENCE, settings.rounds, fixed_rounds):
            break
        for forest, fit, total in zip(forests, question.fits, totals, strict=True):
            forest.grow(fit.level, total[2:].reshape(2, -1))
        leaves = (rounds + 1) * plan.trees << plan.depth
        if is_full := leaves * LEAF_BYTES + forests[-1].set_bytes * 9 // 8 > MODEL_BYTES_MAX:
            break
    models = [forest.forest(best) for forest in forests]
    if table.goal is TableGoal.POISSON:
        sums = (yield SumPredictions(table.fits, models)).reshape(-1, 2).tolist()
        models = [_balance(model, *own) for model, own in zip(models, sums, strict=True)]
    *held, final = models
    facts = {"trees": best * plan.trees, "depth": plan.depth, "rounds": best}
    curve = [(rounds * plan.trees, loss) for rounds, loss in enumerate(losses)]
    warnings = []
    if fixed_rounds is None and losses[-1] < 0.99 * losses[-PATIENCE:][0]:
        limit = "the largest model; try a lower --depth" if is_full else "the last of the --rounds"
        warnings.append(f"The trees were still improving when they reached {limit}.")
    return FittedModels(final, tuple(held), losses[best], facts, curve, warnings)


def _balance(model: Forest, labels: int, predictions: int) -> Forest:
    """`STEP_MAX` cuts only steps upwards, so with a long tail, few trees predict too little."""
    shift = (Decimal(labels + LOSS_ONE) / (predictions + LOSS_ONE)).ln()
    return replace(model, bias=quantize(model.bias / ONE + float(shift)))


@dataclass(frozen=True, slots=True)
class SumPredictions:
    """For each Poisson fit: the labels and the predictions of the rows that it has learned from."""

    TAG = "SumPredictions"

    fits: tuple[int, ...]
    models: list[Forest] = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((2 * len(self.fits), 64),)

    def add(self, rows: CodedRows) -> Int64s:
        sums = []
        for fold, model in zip(self.fits, self.models, strict=True):
            means = expected_labels(model.goal, margins_of(model, rows.codes)).clip(max=LABEL_MAX)
            weights = rows.weights * (rows.folds != fold)
            sums += [sum_rounded(weights * own) for own in (rows.labels, means)]
        return np.array(sums)


def plan_boosting(table: PooledTable, settings: TreeSettings) -> BoostingPlan:
    """At the greatest depth, one coarse column for each tree fills three quarters of a step."""
    lanes = count_lanes(table)
    trees, cells = lanes * table.outputs, 8 * STEP_BYTES // sum(cell_bits(table)) // len(table.fits)
    deepest = (3 * cells // (4 * CELLS_MIN * trees)).bit_length() - 1
    depth = settings.depth or min(max(3, table.rows.bit_length() - 6), 6, deepest - 1)
    if depth > deepest:
        raise Invalid("study_too_large", f"this table allows a --depth of at most {deepest}")
    rates = plan_rates(table, settings.rounds, ROUND_RATE)
    return BoostingPlan(depth, trees, rates, (len(table.columns) + 3) // 4, cells)


def count_lanes(table: PooledTable) -> int:
    return max(1, min(LANES, 3 * LANES // table.outputs))


def plan_rates(table: PooledTable, rounds: int, round_rate: float) -> tuple[float, ...]:
    """Find the learning rate of each round's trees."""
    damping = 0.7 if table.goal is TableGoal.MULTICLASS else 1
    rate = min(0.5, round_rate / count_lanes(table) * damping)
    return tuple(rate * min(1, (2 + number) / WARM_UP) for number in range(rounds))
