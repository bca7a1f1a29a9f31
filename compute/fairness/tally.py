"""Counts the decisions of a model in each group. Every machine gets the same counts.

The errors of a regression are float64 in the unit of the label. IEEE 754 fixes each step, and
`math.fsum` rounds a sum only once, whatever the order of the rows.
"""

import math
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import ONE, Float64s, Int32s, Int64s
from compute.exact.shard import Shard, join_shards
from compute.features.api import choose_positive
from compute.features.document import ClassLabel, FeatureLabel, FeaturesDocument, NumberLabel
from compute.models.decision import PositiveClass, choose_classes
from compute.models.opening import family_of
from p2p_aios.errors import require
from p2p_aios.types.fairness import DEVIATION_MAX, FairnessTerms, GroupTally, group_ranges
from p2p_aios.types.learning import METRIC_ONE, SubmitTask

CELLS_MAX: Final = 1 << 20
"""Largest number of outputs in memory. It does not change the result."""
Decisions = npt.NDArray[Any]
"""(rows,): class numbers, or numbers in the unit of the label."""


def tally(
    terms: FairnessTerms, label: FeatureLabel, decided: Decisions, ideal: Decisions, groups: Int64s
) -> tuple[GroupTally, ...]:
    """groups: (rows, sensitive columns). Raises Invalid as `choose_positive`."""
    if isinstance(label, ClassLabel):
        positive = label.classes.index(choose_positive(label, terms.positive))
        is_selected, is_positive = decided == positive, ideal == positive
        errors = (decided != ideal).astype(np.float64)
    else:
        is_selected, is_positive = decided >= float(terms.positive), ideal >= float(terms.positive)
        errors = np.minimum(np.abs(decided - ideal), DEVIATION_MAX)
    tallies = []
    for numbers, own in zip(groups.T, group_ranges(terms.columns), strict=True):
        for rows in (np.flatnonzero(numbers == number) for number in own):
            squares = np.square(errors[rows]) if isinstance(label, NumberLabel) else np.zeros(0)
            counts = (is_positive[rows], is_selected[rows], is_positive[rows] & is_selected[rows])
            positives, selected, hits = (int(is_counted.sum()) for is_counted in counts)
            deviation, norm = map(_millionths, (_sum(errors[rows]), math.sqrt(_sum(squares))))
            tallies.append(GroupTally(len(rows), positives, selected, hits, deviation, norm))
    return tuple(tallies)


def tally_rows(
    task: SubmitTask,
    label: FeatureLabel,
    parameters: Int32s,
    shards: Sequence[Shard],
    positive: PositiveClass | None = None,
) -> tuple[GroupTally, ...]:
    """On the test rows of a round, whose labels are f_ideal. Empty if the task names no groups."""
    if task.fairness is None:
        return ()
    rows, family = join_shards(shards), family_of(task.model)
    step = max(1, CELLS_MAX // task.model.layers[-1])
    parts = (rows.features[start : start + step] for start in range(0, len(rows.labels), step))
    decided = np.concatenate(
        [decide(label, family.outputs(parameters, x), positive) for x in parts]
    )
    ideal = _unscaled(label, rows.labels) if isinstance(label, NumberLabel) else rows.labels
    groups = require(rows.groups, "the shards were read with the task's sensitive columns")
    return tally(task.fairness, label, decided, ideal, groups)


def decide(label: FeatureLabel, outputs: Int32s, positive: PositiveClass | None) -> Decisions:
    """outputs: those of a model, (rows, outputs)."""
    if isinstance(label, NumberLabel):
        return _unscaled(label, outputs[:, 0])
    return choose_classes(outputs, positive)


def positive_of(features: FeaturesDocument) -> PositiveClass | None:
    """None if the features have no decision rule."""
    rule, label = features.decision, features.label
    if rule is None or not isinstance(label, ClassLabel):
        return None
    threshold = None if rule.threshold is None else float(rule.threshold)
    return PositiveClass(label.classes.index(rule.positive), threshold)


def _unscaled(label: NumberLabel, values: Int32s | Int64s) -> Float64s:
    return values / ONE * float(label.scale) + float(label.center)


def _sum(values: Float64s) -> float:
    return math.fsum(values[values != 0].tolist())


def _millionths(value: float) -> int:
    return min(DEVIATION_MAX, round(value * METRIC_ONE))
