"""Gradient-boosted trees with early stopping. A step grows all unfinished trees by one level.

A further forest grows without each held fold. Their loss there says how many rounds are kept.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.exact.tabular import DEPTH_MAX, UNSPLIT
from compute.fitting.formats import (
    CHECKPOINT_BYTES_MAX,
    FailureCause,
    FitResult,
    TrainingRecipe,
    blaming,
    demand,
)
from compute.fitting.learner import Learner, PreparedRows, TrialSettings, draw_setting
from compute.fitting.matrices import ArrayReader
from compute.fitting.options import FitOptions
from compute.fitting.tabular.rows import (
    OpenedTable,
    outline_table,
    read_table,
    whole_loss,
    write_table,
)
from compute.models.overtime import check_overtime
from compute.studies.training.boosting import count_lanes, plan_rates
from compute.studies.training.growing import CELLS_MIN, BoostingPlan, GrowingForest
from compute.studies.training.histograms import CELLS_MAX, SumHistograms, TreeLevel, count_bins
from compute.studies.training.losses import find_intercepts
from compute.studies.training.splitting import NodeSplits
from compute.studies.training.summing import at_home
from compute.studies.training.table import CUTS_MAX, PooledTable
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid

ROUNDS_MAX: Final = 200
PATIENCE: Final = 10
"""Rounds without a better loss."""
LEAVES_MAX: Final = 240_000
"""Of a forest. Even if each split has a set of categories, the family can store it."""
_STEP_CELLS: Final = 1 << 20
"""Of the histograms of one forest."""
_MARGINS_MAX: Final = 1 << 24
"""Rows times outputs. It bounds the memory, as does the next."""
_BINS_MAX: Final = 1 << 28
"""Of all columns, times the forests and their steps."""
_NODE_BYTES: Final = 50
_GAIN_MAX: Final = 2.0**128


@dataclass(frozen=True, slots=True)
class ForestSettings:
    depth: Annotated[int, Range(1, DEPTH_MAX)]
    rounds: Annotated[int, Range(1, ROUNDS_MAX)]
    rate_percent: Annotated[int, Range(1, 150)]
    """Of all trees of a round together."""
    columns_percent: Annotated[int, Range(1, 100)]
    """Those that a level of a tree sees."""
    ridge: Annotated[int, Range(1, 1000)]


class TreeLearner:
    def write_rows(self, rows: PreparedRows) -> list[bytes]:
        return write_table(rows)

    def read_rows(self, blobs: Sequence[bytes]) -> OpenedTable:
        return read_table(blobs)

    def choose(self, rows: PreparedRows, options: FitOptions, draw: int) -> TrialSettings:
        table = outline_table(rows)
        if table.rows > (most := _MARGINS_MAX // table.outputs):
            why = f"with {table.outputs} classes, trees take at most {most:,} rows; use --model mlp"
            raise Invalid("too_many_rows", why)
        depth, rate, columns, ridge = min(max(3, table.rows.bit_length() - 6), 6), 60, 25, 10
        if draw:
            among = partial(draw_setting, options.seed, draw)
            depth = among("depth", range(depth - 2, depth + 3))
            rate = among("rate", (30, 45, 60, 100))
            columns = among("columns", (15, 25, 40, 70))
            ridge = among("ridge", (1, 3, 10, 30, 100))
        settings = ForestSettings(depth, _count_rounds_max(table, depth), rate, columns, ridge)
        steps, step_us = settings.rounds + depth, _count_step_us(table, _plan(table, settings))
        log_bytes = steps * _count_step_bytes(table, depth)
        return TrialSettings(schema.encode(settings), steps, step_us, log_bytes)

    def describe(self, settings: bytes) -> dict[str, str]:
        forest = schema.decode(ForestSettings, settings)
        return {
            "depth": str(forest.depth),
            "rate": f"{forest.rate_percent / 100:g}",
            "columns": f"{forest.columns_percent} %",
            "ridge": str(forest.ridge),
        }

    def start(
        self,
        recipe: TrainingRecipe,
        rows: OpenedTable,
        _base: object,
        steps: int,
        checkpoint: bytes,
    ) -> "BoostingRun":
        run = BoostingRun(recipe, rows)
        run.restore(steps, checkpoint)
        return run


class BoostingRun:
    def __init__(self, recipe: TrainingRecipe, opened: OpenedTable) -> None:
        with blaming(FailureCause.RECIPE):
            settings = schema.decode(ForestSettings, recipe.settings)
        table, self._rows = opened.for_learning(recipe)
        demand(recipe.steps == settings.rounds + settings.depth, FailureCause.RECIPE)
        demand(settings.rounds <= _count_rounds_max(table, settings.depth), FailureCause.TOO_LARGE)
        demand(table.rows * table.outputs <= _MARGINS_MAX, FailureCause.TOO_LARGE)
        log_bytes = recipe.steps * _count_step_bytes(table, settings.depth)
        demand(log_bytes <= CHECKPOINT_BYTES_MAX, FailureCause.TOO_LARGE)
        plan = _plan(table, settings)
        starts = zip(table.fits, at_home(find_intercepts(table), self._rows), strict=True)
        self._forests = [GrowingForest(table, plan, fold, bias) for fold, bias in starts]
        self._recipe, self._opened, self._table, self._depth = recipe, opened, table, plan.depth
        self._losses: list[float] = []
        """After 0, 1, 2 … whole rounds."""
        self._log: list[bytes] = []
        self._key = object()
        self.step_us = _count_step_us(table, plan)

    @property
    def is_done(self) -> bool:
        return bool(self._losses) and len(self._losses) > self._best_rounds() + PATIENCE

    def step(self, number: int) -> float | None:
        fits = tuple(forest.ask() for forest in self._forests)
        question = SumHistograms(fits, self._table, self._key)
        if self._losses and not self._rows.memo:
            rounds = len(self._losses)
            question.resume(self._rows, [forest.forest(rounds) for forest in self._forests])
        totals = question.by_fit(question.add(self._rows))
        held = np.sum([total[:2] for total in totals], axis=0)
        self._log.append(held.astype("<i8").tobytes())
        if number + 1 < self._recipe.steps:  # The last step only scores the last round.
            for forest, fit, total in zip(self._forests, fits, totals, strict=True):
                splits, ranked = forest.find_splits(fit.level, total[2:].reshape(2, -1))
                forest.apply_splits(fit.level, splits, ranked)
                self._log.append(_write_level(splits, ranked))
        return self._note_loss(number, held)

    def save(self) -> bytes:
        return b"".join(self._log)

    def restore(self, steps: int, checkpoint: bytes) -> None:
        """Build the trees from the log. The next step sends the rows down them."""
        reader, bins = ArrayReader(checkpoint, FailureCause.STATE), count_bins(self._table)
        for number in range(steps):
            check_overtime()
            self._note_loss(number, reader.take("<i8", 2))
            for forest in self._forests:
                level = forest.ask().level
                forest.apply_splits(level, *_read_level(reader, level, bins))
        reader.end()
        self._log = [checkpoint]

    def finish(self) -> FitResult:
        model = self._forests[-1].forest(self._best_rounds())
        return self._opened.make_result(self._recipe, model, min(self._losses))

    def _best_rounds(self) -> int:
        return self._losses.index(min(self._losses))

    def _note_loss(self, number: int, held: Int64s) -> float:
        total, weight = map(int, held)
        loss = whole_loss(self._table, total / max(1, weight))
        if number + 1 >= self._depth:
            self._losses.append(loss)
        return loss


def _plan(table: PooledTable, settings: ForestSettings) -> BoostingPlan:
    rates = plan_rates(table, settings.rounds, settings.rate_percent / 100)
    columns = -(-len(table.columns) * settings.columns_percent // 100)
    trees, ridge = _count_trees(table), float(settings.ridge)
    return BoostingPlan(settings.depth, trees, rates, columns, _STEP_CELLS, ridge)


def _count_trees(table: PooledTable) -> int:
    """Of a round."""
    return count_lanes(table) * table.outputs


def _count_rounds_max(table: PooledTable, depth: int) -> int:
    by_model = LEAVES_MAX // (_count_trees(table) << depth)
    by_log = CHECKPOINT_BYTES_MAX // _count_step_bytes(table, depth) - depth
    by_bins = _BINS_MAX // (len(table.fits) * len(table.columns) * CUTS_MAX)
    return max(1, min(ROUNDS_MAX, by_model, by_log, by_bins))


def _count_step_bytes(table: PooledTable, depth: int) -> int:
    """The most that a step adds to the log."""
    ranked = sum(own.categories + 1 for own in table.columns if own.categories >= CELLS_MIN)
    return 16 + len(table.fits) * (_NODE_BYTES * (_count_trees(table) << depth) + 16 * ranked)


def _count_step_us(table: PooledTable, plan: BoostingPlan) -> int:
    nodes = plan.trees << plan.depth
    columns = min(plan.columns, 2 * plan.cells // (nodes * CELLS_MIN))
    row_ns = plan.trees * plan.depth * (columns + 2) + len(table.columns) + 20 * table.outputs
    cells = min(plan.cells, nodes * columns * CELLS_MAX // 2)
    fixed_us = 1000 + 5 * len(table.columns)
    return len(table.fits) * (fixed_us + (table.rows * row_ns + 20 * cells) // 1000)


def _write_level(splits: NodeSplits, ranked: Int64s) -> bytes:
    arrays = (
        splits.columns.astype("<i2"),
        np.packbits(splits.rights, axis=1),
        splits.sums.astype("<i8"),
        splits.gains.astype("<f8"),
        ranked.astype("<i8"),
    )
    return b"".join(array.tobytes() for array in arrays)


def _read_level(reader: ArrayReader, level: TreeLevel, bins: Int64s) -> tuple[NodeSplits, Int64s]:
    """Compiled loops follow these splits without checking any bounds."""
    nodes = int(level.nodes.sum())
    columns = reader.take("<i2", nodes).astype(np.int64)
    rights = np.unpackbits(reader.take("u1", nodes, CELLS_MAX // 8), axis=1)
    sums, gains = reader.take("<i8", nodes, 2, 2), reader.take("<f8", nodes)
    demand(UNSPLIT <= columns.min() <= columns.max() < len(bins), FailureCause.STATE)
    demand(not rights[columns == UNSPLIT].any(), FailureCause.STATE)
    demand(((gains >= 0) & (gains <= _GAIN_MAX)).all(), FailureCause.STATE)
    ranked = reader.take("<i8", 2, int(bins[list(level.ranked)].sum()))
    return NodeSplits(columns, rights, sums, gains), ranked


LEARNER: Final[Learner] = TreeLearner()
