"""The coded rows of trees and linear models, and the result that both make of their model."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import ONE, Int32s, Int64s
from compute.exact.tabular import GAP, InputColumn, TableGoal, TableModel
from compute.features.api import input_columns
from compute.features.document import outputs_of
from compute.fitting.formats import (
    LOSS_MAX,
    FailureCause,
    FitResult,
    RowSplit,
    TrainingRecipe,
    blaming,
    decode_bulky,
    demand,
)
from compute.fitting.learner import PreparedRows
from compute.fitting.matrices import ROWS_MAX, read_matrix, write_matrix
from compute.fitting.scores import score_constant, score_outputs
from compute.models.recipe import encode_recipe
from compute.models.tabular.family import coded_outputs
from compute.models.tabular.recipe import flatten_model
from compute.studies.training.binning import ValueGrid
from compute.studies.training.table import CLASSES_MAX, CUTS_MAX, FOLDS, CodedRows, PooledTable
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range, Size

COLUMNS_MAX: Final = 1 << 14
CATEGORIES_MAX: Final = 258
"""Those that features list, and the codes for unknown and missing values."""
TEST_ROWS_MAX: Final = 1 << 18
CROSS_VALIDATED_ROWS: Final = 5000
"""With fewer rows to learn from, the validation rows alone would choose by chance."""
_BINNED_ROWS: Final = 1 << 15
"""So many rows give the quantiles."""


@dataclass(frozen=True, slots=True)
class TableHeader:
    """The first input blob. The matrix of codes follows."""

    outputs: Annotated[int, Range(1, CLASSES_MAX)]
    """The number of classes, or 1 for a regression."""
    columns: Annotated[tuple[InputColumn, ...], Size(1, COLUMNS_MAX)]
    cuts: Annotated[tuple[Annotated[bytes, Size(0, 4 * CUTS_MAX)], ...], Size(1, COLUMNS_MAX)]
    """As in `PooledTable`, as little-endian int32."""
    folds: Annotated[bytes, Size(1, ROWS_MAX)]
    """One for each row before the test rows."""


@dataclass(frozen=True, slots=True, eq=False)
class OpenedTable:
    header: TableHeader
    cuts: tuple[tuple[int, ...], ...]
    codes: Int32s
    """(columns, all rows)"""
    labels: Int64s

    def for_learning(self, recipe: TrainingRecipe) -> tuple[PooledTable, CodedRows]:
        """Give a learner all but the test rows. Raises TrainingFault."""
        header, count = self.header, len(self.header.folds)
        demand(recipe.rows.total == len(self.labels) == count + recipe.rows.test, FailureCause.ROWS)
        demand(recipe.rows.test <= TEST_ROWS_MAX, FailureCause.TOO_LARGE)
        table = _pool(header.outputs, header.columns, self.cuts, recipe.rows, recipe.seed)
        labels = self.labels[:count] / (ONE if table.goal is TableGoal.REGRESSION else 1)
        folds = np.frombuffer(header.folds, np.uint8)
        return table, CodedRows(self.codes[:, :count], labels, np.ones(count), folds)

    def make_result(self, recipe: TrainingRecipe, model: TableModel, loss: float) -> FitResult:
        """Score the final model. loss: on the validation rows, from `whole_loss`."""
        shape, parameters = flatten_model(model)
        document = encode_recipe(shape)
        spec, test = shape.describe(cid_of(document)), slice(len(self.header.folds), None)
        outputs = coded_outputs(model, self.codes[:, test])
        return FitResult(
            spec,
            (document,),
            parameters.astype("<i4").tobytes(),
            round(min(max(loss, 0), LOSS_MAX) * ONE),
            score_outputs(recipe, spec.objective, outputs, self.labels[test]),
            score_constant(recipe, spec.objective, self.header.outputs, self.labels),
        )


def write_table(rows: PreparedRows) -> list[bytes]:
    """Make the input blobs."""
    table = outline_table(rows)
    sample = rows.x[: min(table.rows, _BINNED_ROWS)].T
    cuts = tuple(
        b"" if column.categories else _find_cuts(codes)
        for column, codes in zip(table.columns, sample, strict=True)
    )
    if len(table.held) == FOLDS:
        folds = rows.groups[: table.rows] * FOLDS // rows.groups[table.rows]
    else:
        folds = np.repeat([1, 0], [rows.split.train, rows.split.validation])
    outputs, _ = outputs_of(rows.features)
    header = TableHeader(outputs, table.columns, cuts, folds.astype(np.uint8).tobytes())
    return [schema.encode(header), *write_matrix(rows.x, rows.labels)]


def read_table(blobs: Sequence[bytes]) -> OpenedTable:
    """Check all that the compiled loops rely on. Raises TrainingFault."""
    cause = FailureCause.ROWS
    with blaming(cause):
        header = decode_bulky(TableHeader, blobs[0])
    x, labels = read_matrix(blobs[1:], by_columns=True)
    demand(x.shape[1] == len(header.columns) == len(header.cuts), cause)
    demand(max(header.folds) < FOLDS and not any(len(own) % 4 for own in header.cuts), cause)
    demand(header.outputs == 1 or 0 <= labels.min() <= labels.max() < header.outputs, cause)
    cuts = tuple(tuple(np.frombuffer(own, "<i4").tolist()) for own in header.cuts)
    for column, codes, own in zip(header.columns, x.T, cuts, strict=True):
        demand(0 <= column.categories <= CATEGORIES_MAX, cause)
        demand(all(low < high for low, high in pairwise((GAP + 1, *own))), cause)
        if column.categories:
            demand(0 <= codes.min() <= codes.max() < column.categories + column.has_gaps, cause)
    return OpenedTable(header, cuts, x.T, labels)


def outline_table(rows: PreparedRows) -> PooledTable:
    """Describe the rows for choosing settings, which needs neither cuts nor the seed."""
    columns = input_columns(rows.features)
    return _pool(outputs_of(rows.features)[0], columns, ((),) * len(columns), rows.split, 0)


def whole_loss(table: PooledTable, loss: float) -> float:
    """Convert a learner's loss to that of scores: the learners halve the squared error."""
    return 2 * loss if table.goal is TableGoal.REGRESSION else loss


def _pool(
    outputs: int,
    columns: tuple[InputColumn, ...],
    cuts: tuple[tuple[int, ...], ...],
    split: RowSplit,
    seed: int,
) -> PooledTable:
    goal = {1: TableGoal.REGRESSION, 2: TableGoal.BINARY}.get(outputs, TableGoal.MULTICLASS)
    margins = outputs if goal is TableGoal.MULTICLASS else 1
    rows = split.train + split.validation
    held = tuple(range(FOLDS)) if rows < CROSS_VALIDATED_ROWS else (0,)
    return PooledTable(goal, margins, columns, cuts, rows, held, cell_min=1, seed=seed)


def _find_cuts(codes: Int32s) -> bytes:
    values, counts = np.unique(codes[codes != GAP].astype(np.float64), return_counts=True)
    return bytes(np.ceil(ValueGrid(values, values, counts, 0).cuts(1)).astype("<i4"))
