"""Combines the updates of a round as its task says, eq. (7): M_new = M + aggregate.

Source: paper §4.1, eq. (7). Deviation: the index k under the paper's sum is read as the number of
participants K, and the previous model is written out: M_new = M + (1/K) Σ ΔM_k.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial

import numpy as np

from compute.exact.aggregation.blend import Blend, scale
from compute.exact.aggregation.bucketing import bucket
from compute.exact.aggregation.centered import centered_clipping
from compute.exact.aggregation.clipping import clip, clip_adaptively
from compute.exact.aggregation.combination import mean
from compute.exact.aggregation.geometric import geometric_median
from compute.exact.aggregation.krum import krum, multi_krum
from compute.exact.aggregation.majority import cap_majority
from compute.exact.aggregation.meamed import mean_around_median
from compute.exact.aggregation.mixing import mix
from compute.exact.aggregation.prepared import Prepared
from compute.exact.aggregation.trimmed import median, trimmed_mean
from compute.exact.aggregation.weights import fit_weights
from compute.exact.products import BLOCK_COLUMNS
from compute.exact.quantize import Int32s, Int64s, saturate
from p2p_aios.errors import invariant
from p2p_aios.types.aggregation import (
    MEANS,
    Aggregation,
    AggregationRule,
    Preparation,
    check_aggregation,
)
from p2p_aios.units import Hash


@dataclass(frozen=True, slots=True)
class Aggregate:
    """One update for all. It is the exact sum of a part for each seat and a centre."""

    updates: Int32s
    """(n, d): the updates, in the order of the seats."""
    blend: Blend

    @property
    def delta(self) -> Int32s:
        """The aggregate: (d,), 24 fractional bits."""
        return self.blend.delta

    def part(self, seat: int) -> Int32s:
        """What the update of this seat gave to `delta`: (d,). For all seats, use `parts`."""
        found = np.empty_like(self.delta)
        for columns, parts in self._blocks():
            found[columns] = parts[seat]
        return found

    def parts(self) -> Int32s:
        """The parts of all seats: (n, d). They need as much memory as the updates."""
        found = np.empty_like(self.updates)
        for columns, parts in self._blocks():
            found[:, columns] = parts
        return found

    def centre(self) -> Int64s:
        """`delta` minus all parts: (d,). It contains what no seat gave, and what rounding left."""
        found = self.delta.astype(np.int64)
        for columns, parts in self._blocks():
            found[columns] -= parts.sum(axis=0, dtype=np.int64)
        return found

    def _blocks(self) -> Iterator[tuple[slice, Int32s]]:
        """All parts, some columns at a time."""
        for start in range(0, len(self.delta), BLOCK_COLUMNS):
            columns = slice(start, start + BLOCK_COLUMNS)
            yield columns, scale(self.updates[:, columns], self.blend.shares(columns))


def aggregate(
    aggregation: Aggregation, updates: Int32s, weights: Sequence[int], seed: Hash, version: int = 1
) -> Aggregate:
    """Combine the updates of a round.

    updates: (n, d), 1 <= n <= 256, d <= 2^24, 24 fractional bits. weights: a positive integer for
    each seat. seed: decides which updates share a bucket. It must become known after the updates
    are fixed. version: that of `learning`; from 3 on, robust rules cap a `majority`.

    The order of the seats changes only the order of the parts. Raises Invalid as
    `check_aggregation`.
    """
    invariant(len(updates) == len(weights) > 0 < min(weights), "each update has a weight")
    check_aggregation(aggregation, len(updates))
    rows, fitted, steps = updates, fit_weights(weights), list[Prepared]()
    for preparation in aggregation.preparations:
        prepared = _prepare(preparation, aggregation, rows, fitted, seed)
        if prepared is not None:
            rows, fitted = prepared.rows, fit_weights(prepared.weights)
            steps.append(prepared)
    if version >= 3 and aggregation.rule not in MEANS:
        found = cap_majority(partial(_apply, aggregation), rows, fitted)
    else:
        found = _apply(aggregation, rows, fitted)
    for prepared in reversed(steps):
        found = prepared.blend(found)
    return Aggregate(updates, found)


def next_model(base: Int32s, delta: Int32s) -> Int32s:
    """M + ΔM, limited to the range of int32. Both have the shape (d,) and 24 fractional bits."""
    return saturate(base.astype(np.int64) + delta)


def _prepare(
    preparation: Preparation,
    aggregation: Aggregation,
    updates: Int32s,
    weights: Sequence[int],
    seed: Hash,
) -> Prepared | None:
    match preparation:
        case Preparation.SCREENING:
            return None  # It needs test rows: `compute.valuation.screening`.
        case Preparation.BUCKETING:
            return bucket(updates, weights, aggregation.bucket_size, seed)
        case Preparation.MIXING:
            return mix(updates, weights, aggregation.hostile)
        case Preparation.CLIPPING:
            return clip(updates, weights, aggregation.clip_norm)
        case Preparation.ADAPTIVE_CLIPPING:
            return clip_adaptively(updates, weights, aggregation.hostile)


def _apply(aggregation: Aggregation, rows: Int32s, weights: Sequence[int]) -> Blend:
    match aggregation.rule:
        case AggregationRule.MEAN:
            return mean(rows, [1] * len(rows))
        case AggregationRule.WEIGHTED_MEAN:
            return mean(rows, weights)
        case AggregationRule.MEDIAN:
            return median(rows, weights)
        case AggregationRule.TRIMMED_MEAN:
            return trimmed_mean(rows, weights, aggregation.hostile)
        case AggregationRule.MEAMED:
            return mean_around_median(rows, weights, aggregation.hostile)
        case AggregationRule.KRUM:
            return krum(rows, weights, aggregation.hostile)
        case AggregationRule.MULTI_KRUM:
            return multi_krum(rows, weights, aggregation.hostile)
        case AggregationRule.GEOMETRIC_MEDIAN:
            return geometric_median(rows, weights)
        case AggregationRule.CENTERED_CLIPPING:
            return centered_clipping(rows, weights)
