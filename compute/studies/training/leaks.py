"""Measures target leakage: how much of the label's variance a single column leaves unexplained."""

import math
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.quantize import ONE, Float64s, Int32s, Int64s
from compute.exact.tabular import InputColumn, TableGoal
from compute.features.api import name_columns
from compute.features.document import ClassLabel, FeaturesDocument
from compute.studies.training.table import PooledTable

CLASS_REST, NUMBER_REST = 0.2, 0.1
"""A column leaks if it leaves less than this share of the variance within the sites."""
EVIDENCE_ROWS: Final = 16
"""In so few rows, a column can fit the label perfectly by chance."""
_LEVELS_MAX: Final = 8
"""Numbers with so few values are judged as categories."""
_LABEL_REACH: Final = 3
"""In units of its scale. Otherwise one outlier could hold all the variance."""


def find_leaks(features: FeaturesDocument, codes: Int32s, labels: Int64s) -> list[str]:
    """Name the leaking columns of rows that are all here. labels: as in a `Shard`."""
    if isinstance(features.label, ClassLabel):
        targets = LabelTargets(len(features.label.classes), labels, np.ones(len(labels)))
        allowed, row_variance = CLASS_REST, 0.5
    else:
        values = (labels / ONE).clip(-_LABEL_REACH, _LABEL_REACH)
        targets = LabelTargets(1, np.zeros_like(labels), values)
        allowed, row_variance = NUMBER_REST, float(values.var())
    columns = [(own.name, column) for own in features.features for _, column in name_columns(own)]
    leaks = set()
    for (name, column), cells in zip(columns, codes, strict=True):
        rest, by_chance = estimate_unexplained(column, cells, targets)
        if allowed * by_chance - rest > allowed * row_variance * EVIDENCE_ROWS:
            leaks.add(name)
    return sorted(leaks)


def count_classes(table: PooledTable) -> int:
    return {TableGoal.BINARY: 2, TableGoal.MULTICLASS: table.outputs}.get(table.goal, 0)


@dataclass(frozen=True, slots=True, eq=False)
class LabelTargets:
    """A sparse matrix of (rows, width), with one value in each row."""

    width: int
    places: Int64s
    values: Float64s

    @classmethod
    def of(cls, table: PooledTable, labels: Float64s) -> "LabelTargets":
        if classes := count_classes(table):
            return cls(classes, labels.astype(np.int64), np.ones(len(labels)))
        # The root evens out the variance of counts.
        values = np.sqrt(labels) - 1 if table.goal is TableGoal.POISSON else labels
        return cls(1, np.zeros(len(labels), np.int64), values.clip(-_LABEL_REACH, _LABEL_REACH))

    def means(self) -> Float64s:
        return np.bincount(self.places, self.values, self.width) / len(self.values)

    def squared_deviations(self) -> Float64s:
        means = self.means()
        squares: Float64s = self.values * (self.values - 2 * means[self.places])
        return squares + math.fsum(means * means)


def estimate_unexplained(
    column: InputColumn, codes: Int32s, targets: LabelTargets
) -> tuple[float, float]:
    """Estimate the sum of squares that a column leaves, and what an unrelated one would leave.

    Rows with one value, or without any, are a group. For categories, the rest is that within the
    groups. For numbers, the differences between neighbouring groups count too (as in von Neumann's
    successive differences), but for the few jumps that even a perfect column needs.
    """
    _, groups, sizes = np.unique(codes, return_inverse=True, return_counts=True)
    rows, cells = len(codes), groups * targets.width + targets.places
    sums = np.bincount(cells, targets.values, len(sizes) * targets.width).reshape(len(sizes), -1)
    means, deviations = sums / sizes[:, None], targets.squared_deviations()
    within = np.square(targets.values).sum() - (sums * means).sum()
    if column.categories or len(sizes) <= min(_LEVELS_MAX, rows // 3):
        return within, deviations.sum() * (rows - len(sizes)) / max(1, rows - 1)
    weights = sizes[1:] * sizes[:-1] / (sizes[1:] + sizes[:-1])
    jumps = np.sort(weights * np.square(np.diff(means, axis=0)).sum(axis=1))
    needed = max(1, int(np.count_nonzero(targets.means())) - 1)
    return within + jumps[:-needed].sum(), max(0.0, deviations.sum() - needed * deviations.max())
