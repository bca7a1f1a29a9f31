"""The loss of a task with mitigation: its gradient for training, and its exact score for the panel.

    L = 1/n Σ_i w_i ℓ_i  +  λ Σ_g n_g/n (m_g - m)²

ℓ_i is the cross-entropy of row i, and w_i its weight by group and label (reweighing). The second
part is the penalty. m_g is the mean probability of the positive class in group g, m that of all
rows, and g runs through the groups of all sensitive columns.

The panel must score by this loss, too. By the plain one, it would take every step towards fairness
for harm: it would leave such updates out, and call the least fair round the best.

**Privacy.** The weights are public. But the penalty makes the gradient of a row depend on the other
rows, through m_g - m. So each step first measures these gaps with noise, and then treats them as
public. Both parts share the clip (`divide_protection`), so a step costs the same ε as without.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import accumulate, pairwise
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact import arithmetic as exact
from compute.exact.forward import TrailWatch, score_rows
from compute.exact.quantize import ONE, Float32s, Float64s, Int32s, Int64s
from compute.exact.shard import Shard, deal, join_shards
from compute.models.local_data import Labels
from compute.privacy.dp_sgd import DpSgd, add_noise
from p2p_aios.errors import require
from p2p_aios.types.fairness import GROUPS_MAX, WEIGHT_MAX, Mitigation
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Objective
from p2p_aios.units import FIXED_ONE

GAPS_SHARE: Final = 0.3
"""Of the clip, for measuring the gaps. The gradient keeps √(1 - 0.3²), which is 95 %."""
WEIGHT_ONE: Final = 1 << 16
CELLS_MAX: Final = 1 << 20
"""Largest number of outputs in memory. It does not change the result."""
_FIRST_ROWS: Final = 16
"""Scored before the number of outputs is known."""


def score_mitigated(
    shards: Sequence[Shard],
    models: Iterable[Callable[[Int32s], Int32s]],
    watch: TrailWatch | None,
    parts: int = 1,
) -> Iterator[tuple[Score, ...]]:
    """As `evaluate_all`. A loss is n L, in integers. models: each gives its logits for some rows.

    The gaps are those of a whole shard. In its small parts, chance alone would make large ones.
    """
    rows = join_shards(shards)
    mitigation = require(rows.mitigation, "only shards with a mitigation are scored by it")
    groups = _groups(rows.groups)
    weights = _exact_weights(mitigation, groups, rows.labels)
    ends = accumulate((len(shard.labels) for shard in shards), initial=0)
    owners = [slice(*pair) for pair in pairwise(ends)]
    for model in models:
        losses, hits, chances = _score_rows(model, rows, mitigation.positive, watch)
        losses = losses * weights // WEIGHT_ONE
        scores = []
        for own in owners:
            if mitigation.penalty:
                losses[own] += _penalties(mitigation, groups[own], chances[own])
            for part in deal(own.stop - own.start, parts):
                dealt = losses[own][part]
                scores.append(Score(int(dealt.sum()), int(hits[own][part].sum()), len(dealt)))
        yield tuple(scores)


def _score_rows(
    model: Callable[[Int32s], Int32s], shard: Shard, positive: int, watch: TrailWatch | None
) -> Int64s:
    """(3, rows): the loss, 1 for a right class, and the probability of the positive class."""
    results = np.empty((3, len(shard.labels)), np.int64)
    own = slice(0, _FIRST_ROWS)
    while own.start < len(shard.labels):
        z = model(shard.features[own])
        if watch is not None:
            watch(z[np.newaxis])
        results[:2, own] = score_rows(Objective.CLASSIFICATION, z, shard.labels[own])
        powers = exact.exp_negative(z.max(axis=1, keepdims=True).astype(np.int64) - z)
        results[2, own] = powers[:, positive] * ONE // powers.sum(axis=1)
        own = slice(own.stop, own.stop + max(1, CELLS_MAX // z.shape[1]))
    return results


def _penalties(mitigation: Mitigation, groups: Int64s, chances: Int64s) -> Int64s:
    """Each row's share of λ Σ n_g d_g², where d_g = m_g - m: λ d_g (2 (p - m) - d_g).

    So the shares of some rows vary as the penalty would with other rows, which the noise margin
    needs. They are rounded up, so that their sum is never negative.
    """
    # The sums stay below 2^53, so float64 holds them exactly.
    counts, sums = (part.astype(np.int64) for part in _sum_by_group(groups, chances))
    mean = int(chances.sum()) // len(chances)
    apart, excess = chances - mean, sums - counts * mean
    # Rounded towards 0, so that the shares of each group add up to 0 or more.
    gaps = (np.sign(excess) * (np.abs(excess) // np.maximum(counts, 1)))[groups]
    shares = -(-(gaps * (2 * apart[:, np.newaxis] - gaps)).sum(axis=1) // ONE)
    penalties: Int64s = -(-shares * (mitigation.penalty * WEIGHT_ONE // FIXED_ONE) // WEIGHT_ONE)
    return penalties


def row_weights(mitigation: Mitigation, groups: Int64s | None, y: Labels) -> Float32s:
    """w of each row, in the shape of y."""
    weights = _exact_weights(mitigation, _groups(groups), y) / WEIGHT_ONE
    return weights.astype(np.float32)


def divide_protection(
    mitigation: Mitigation | None, dp_sgd: DpSgd | None
) -> tuple[DpSgd | None, DpSgd | None]:
    """The protection of the gradient, and that of the gaps.

    A step costs ρ = 2 / noise² (`compute.privacy.budget`), and costs are added. So the two have
    1 / noise² together. The noise of the gradient keeps its size, and its clip shrinks.
    """
    if dp_sgd is None or mitigation is None or not mitigation.penalty:
        return dp_sgd, None
    kept = math.sqrt(1 - GAPS_SHARE**2)
    return (
        replace(dp_sgd, clip=dp_sgd.clip * kept, noise=dp_sgd.noise / kept),
        replace(dp_sgd, noise=dp_sgd.noise / GAPS_SHARE),
    )


def d_mitigated(
    mitigation: Mitigation, groups: Int64s | None, for_gaps: DpSgd | None, z: Float32s, y: Labels
) -> Float32s:
    """∂L/∂z. z: logits, (models, rows, classes); y: (models, rows); groups: (models, rows, …)."""
    powers = np.exp(z - z.max(axis=-1, keepdims=True))
    p, classes = powers / powers.sum(axis=-1, keepdims=True), np.arange(z.shape[-1])
    gradient = (p - (y[..., np.newaxis] == classes)) * row_weights(mitigation, groups, y)[..., None]
    if mitigation.penalty:
        chances = p[..., mitigation.positive]
        gaps = [_measure_gaps(*own, for_gaps) for own in zip(_groups(groups), chances, strict=True)]
        slopes = 2 * mitigation.penalty / FIXED_ONE * np.stack(gaps) * chances
        gradient += slopes[..., np.newaxis] * ((classes == mitigation.positive) - p)
    mean: Float32s = (gradient / y.shape[-1]).astype(np.float32)
    return mean


def _measure_gaps(groups: Int64s, chances: Float32s, dp_sgd: DpSgd | None) -> Float64s:
    """For each row: m_g - m, summed over its groups. groups: (rows, sensitive columns)."""
    columns, doubt = groups.shape[1], 0.0
    # A NaN would reach every other row through the sums, and no clip would limit that.
    totals = np.stack(_sum_by_group(groups, np.nan_to_num(chances))).astype(np.float32)
    if dp_sgd is not None:
        # In each column, a row adds 1 to a count and at most 1 to a sum.
        bounded = replace(dp_sgd, clip=math.sqrt(2 * columns))
        add_noise(bounded, totals, rows=1)
        doubt = bounded.clip * bounded.noise
    counts, sums = totals.astype(np.float64)
    # Noise must not look like a gap where a group has hardly any rows.
    mean = np.clip(sums.sum() / (columns * len(chances)), 0, 1)
    gaps = (sums - mean * counts) / np.maximum(counts, 1 + 3 * doubt)
    by_row: Float64s = np.clip(gaps, -1, 1)[groups].sum(axis=1)
    return by_row


def _sum_by_group(groups: Int64s, values: npt.NDArray[Any]) -> tuple[Float64s, Float64s]:
    """The rows of each group, and the sum of their values: both (GROUPS_MAX,)."""
    numbers = groups.ravel()
    counts = np.bincount(numbers, minlength=GROUPS_MAX).astype(np.float64)
    sums = np.bincount(numbers, np.repeat(values, groups.shape[1]), GROUPS_MAX)
    return counts, sums.astype(np.float64)


def _exact_weights(mitigation: Mitigation, groups: Int64s, y: Labels) -> Int64s:
    """The product of the weights of a row's groups, in units of 1 / WEIGHT_ONE."""
    weights = np.full(y.shape, WEIGHT_ONE, np.int64)
    if mitigation.weights:
        table = np.array([(own.negative, own.positive) for own in mitigation.weights], np.int64)
        is_positive = (y == mitigation.positive).astype(np.int64)
        for column in np.moveaxis(groups, -1, 0):
            weights = weights * table[column, is_positive] // FIXED_ONE
    return np.clip(weights, WEIGHT_ONE // WEIGHT_MAX, WEIGHT_ONE * WEIGHT_MAX)


def _groups(groups: Int64s | None) -> Int64s:
    return require(groups, "rows for a task with mitigation have groups")
