"""Boosted trees and linear models for tables, as integers with 24 fractional bits.

Both take *codes*: int32, (columns, rows). A number is its scaled input, or `GAP`. A category is the
place of its one-hot input. Both give *margins*: int64, (outputs, rows), before the link function.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import INT32_MIN, Int32s

GAP: Final = INT32_MIN
"""A missing number that has a mark. Without a mark it is 0, which stands for the center."""
UNSPLIT: Final = -1
DEPTH_MAX: Final = 8

UInt8s = npt.NDArray[np.uint8]


class TableGoal(IntEnum):
    BINARY = 1
    """One output: the log odds of the second class."""
    MULTICLASS = 2
    REGRESSION = 3
    POISSON = 4
    """The logarithm of the label in its scale, which is about its mean. Its center is 0."""


@dataclass(frozen=True, slots=True)
class InputColumn:
    """Consecutive inputs of a features document that make one code. A date gives several."""

    TAG = "InputColumn"

    categories: int
    """The number of one-hot inputs, with those for unknown and missing values. 0 for a number."""
    has_gaps: bool = False
    """For a number: a second input marks a missing value. For the cycle of a date: all inputs can
    be 0, and the code is then `categories`."""

    @property
    def width(self) -> int:
        return self.categories or 1 + self.has_gaps


@dataclass(frozen=True, slots=True, eq=False)
class LinearModel:
    goal: TableGoal
    columns: tuple[InputColumn, ...]
    bias: Int32s
    """(outputs,)"""
    weights: Int32s
    """(outputs, inputs of the features document)"""


@dataclass(frozen=True, slots=True, eq=False)
class Forest:
    """Complete trees of one depth. Node n has the children 2n + 1 and 2n + 2."""

    goal: TableGoal
    columns: tuple[InputColumn, ...]
    bias: Int32s
    """(outputs,)"""
    outputs: Int32s
    """(trees,): to which margin each adds. There may be no tree."""
    splits: Int32s
    """(trees, 2^depth - 1): the column. At `UNSPLIT`, all go left, where a split may follow."""
    thresholds: Int32s
    """As `splits`. A number goes right from this code on. For categories: a place in `sets`."""
    gaps_right: UInt8s
    """As `splits`: 1 if `GAP` goes right."""
    sets: UInt8s
    """Category c goes right if `sets[threshold + c // 8] >> c % 8 & 1`."""
    leaves: Int32s
    """(trees, 2^depth)"""
    covers: Int32s
    """As `leaves`: their sums of hessians, rounded up to whole numbers. 0 if no way leads there."""


TableModel = LinearModel | Forest
