"""Values of models on the test rows of several owners.

The value of a model is minus its mean loss. The median of the owners counts, so one owner with
wrong rows decides nothing.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Final

import numpy as np

from compute.exact.quantize import FRACTION_BITS, Int32s
from compute.exact.shard import Shard
from compute.models.evaluate import evaluate_all, paid_rows
from compute.models.metrics import add_scores
from p2p_aios.types.learning import Score
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.workload import valued_rows

VALUE_BITS: Final = 32
"""Fractional bits of all values and impacts. Their unit is thus 2^-32 of mean loss."""


@dataclass(frozen=True, slots=True)
class GroupedValue:
    """Minus the mean loss of a model on the rows of one owner, rounded down."""

    whole: int
    by_group: tuple[int, ...]
    """The same for each group of these rows."""


def choose_rows(spec: ModelSpec, shards: Sequence[Shard], updates: int) -> list[Shard]:
    """The rows of each owner on which this number of updates is valued, at equal distances."""
    rows = valued_rows(spec, sum(len(shard.labels) for shard in shards), updates)
    return [paid_rows(spec, _thin(shard, max(1, rows // len(shards)))) for shard in shards]


def values_of(
    spec: ModelSpec, models: Iterable[Int32s], shards: Sequence[Shard]
) -> list[list[int]]:
    """For each owner of a shard: minus the mean loss of each model, rounded down."""
    by_owner = grouped_values_of(spec, models, shards, groups=1)
    return [[value.whole for value in values] for values in by_owner]


def grouped_values_of(
    spec: ModelSpec, models: Iterable[Int32s], shards: Sequence[Shard], groups: int
) -> list[list[GroupedValue]]:
    """For each owner of a shard: the value of each model. Its rows are dealt into these groups."""
    by_model = evaluate_all(spec, models, shards, parts=groups)
    ends = pairwise(accumulate((min(groups, len(shard.labels)) for shard in shards), initial=0))
    return [[_grouped(scores[start:end]) for scores in by_model] for start, end in ends]


def median(values: Sequence[int]) -> int:
    """The median. Of an even number of values, the lower one of the two in the middle."""
    return sorted(values)[(len(values) - 1) // 2]


def _grouped(scores: Sequence[Score]) -> GroupedValue:
    return GroupedValue(_value_of(add_scores(scores)), tuple(map(_value_of, scores)))


def _value_of(score: Score) -> int:
    return (-score.loss << (VALUE_BITS - FRACTION_BITS)) // score.rows


def _thin(shard: Shard, rows_max: int) -> Shard:
    rows = len(shard.labels)
    if rows <= rows_max:
        return shard
    chosen = np.arange(rows_max) * rows // rows_max
    return shard.select(chosen)
