"""Exact scores of the built-in families: a fixed-point forward pass and an integer loss.

Per layer: z = ⌊W x / 2^24⌋ + b, saturated at int32; then max(0, z) or the integer σ. The loss of
a row is softmax cross-entropy, max z + ln Σ e^(z_j - max z) - z_label, or the squared error of a
regression, also in integers. Each row is calculated independently. So the batch size, BLAS, threads
and the machine make no difference: honest scores are *equal*.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact import arithmetic as exact
from compute.exact.layout import split_layers
from compute.exact.logistic import class_logits
from compute.exact.quantize import FRACTION_BITS, ONE, Float64s, Int32s, Int64s, quantize
from compute.exact.shard import Shard, join_shards
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, Objective

BATCH_CELLS_MAX: Final = 1 << 20
"""Largest number of activations in memory. It does not change the result."""
ERROR_MAX: Final = 16 * ONE
"""A larger error of a regression counts as this one. So the loss of a row is at most 256, which is
about the largest cross-entropy, and the sum over the largest shard is at most 2^54."""
OUTPUT_MAX: Final = 100.0
"""Largest number of a regression, and largest difference between two logits of a row."""
TrailWatch = Callable[[Int32s], None]
"""Gets the outputs of all rows, some rows at a time: (models, rows, outputs), 24 fractional bits.
Models without exact scores show none."""


def score_stack(
    spec: ModelSpec, models: Int32s, shards: Sequence[Shard], watch: TrailWatch | None
) -> list[tuple[Score, ...]]:
    """For each model, its scores on all shards. models: (count, parameters)."""
    joined = join_shards(shards)
    # Sums only: a task can ask for hundreds of small models on millions of rows.
    loss, correct = np.zeros((2, len(shards), len(models)), np.int64)
    ends = list(accumulate(len(shard.labels) for shard in shards))
    start = 0
    for z in forward(spec, models, joined.features):
        if watch is not None:
            watch(z)
        labels = joined.labels[start : start + z.shape[1]]
        losses, hits = score_rows(spec.objective, z, labels)
        first = 0
        for number, end in enumerate(ends):
            own = slice(max(0, first - start), max(0, end - start))
            loss[number] += losses[:, own].sum(axis=-1)
            correct[number] += hits[:, own].sum(axis=-1)
            first = end
        start += len(labels)
    scores = [
        [Score(*found, len(shard.labels)) for found in zip(*sums, strict=True)]
        for shard, sums in zip(
            shards, zip(loss.tolist(), correct.tolist(), strict=True), strict=True
        )
    ]
    return list(zip(*scores, strict=True))


def forward(spec: ModelSpec, models: Int32s, x: Int32s) -> Iterator[Int32s]:
    """The outputs for the rows of x, some rows at a time: (models, rows, outputs)."""
    split = split_layers(spec, models)
    layers = [(exact.limbs_of(weights), bias[:, np.newaxis]) for weights, bias in split]
    activate = exact.relu if spec.activation is Activation.RELU else exact.sigmoid
    step = max(1, BATCH_CELLS_MAX // (max(spec.layers) * len(models)))
    for start in range(0, len(x), step):
        z = exact.affine(x[start : start + step], *layers[0])
        for layer in layers[1:]:
            z = exact.affine(activate(z), *layer)
        yield class_logits(z) if spec.kind is ModelKind.LOGISTIC else z


def fixed_outputs(objective: Objective, outputs: Float64s) -> Int32s:
    """Outputs in fixed point, (rows, outputs). NaN counts as a wild guess, so its loss is high."""
    if objective is Objective.REGRESSION:
        return quantize(np.nan_to_num(outputs, nan=OUTPUT_MAX).clip(-OUTPUT_MAX, OUTPUT_MAX))
    # Only differences between logits matter, and large logits would not fit in fixed point.
    logits = np.nan_to_num(outputs, posinf=ONE, neginf=-ONE)
    logits[np.isnan(outputs).any(axis=1)] = -OUTPUT_MAX * np.arange(outputs.shape[1])
    return quantize(np.maximum(logits - logits.max(axis=1, keepdims=True), -OUTPUT_MAX))


def score_rows(
    objective: Objective, z: Int32s, labels: Int64s
) -> tuple[Int64s, npt.NDArray[np.bool_]]:
    """The loss of each row, and whether its class is right. In a regression, none is.

    z: (…, rows, outputs); both results: (…, rows).
    """
    if objective is Objective.REGRESSION:
        return squared_error(z, labels), np.zeros(z.shape[:-1], np.bool_)
    return cross_entropy(z, labels), z.argmax(axis=-1) == labels


def cross_entropy(z: Int32s, labels: Int64s) -> Int64s:
    """-ln softmax(z)[label] per row, 24 fractional bits, at least 0; z: (…, rows, classes)."""
    wide = z.astype(np.int64)
    top = wide.max(axis=-1)
    total = exact.exp_negative(top[..., np.newaxis] - wide).sum(axis=-1)
    chosen = wide[..., np.arange(len(labels)), labels]
    result: Int64s = top - chosen + exact.ln(total)
    return result


def squared_error(z: Int32s, labels: Int64s) -> Int64s:
    """⌊min(|z - label|, 16)²⌋ per row. All have 24 fractional bits; z: (…, rows, 1)."""
    error = np.minimum(np.abs(z[..., 0] - labels), ERROR_MAX)
    result: Int64s = (error * error) >> FRACTION_BITS
    return result
