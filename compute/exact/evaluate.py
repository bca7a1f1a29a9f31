"""Exact evaluation: a fixed-point forward pass and an integer loss (DESIGN §9, "Evaluate").

Per layer: z = ⌊W x / 2^24⌋ + b, saturated at int32; then max(0, z) or the integer σ. The loss of
a row is softmax cross-entropy, max z + ln Σ e^(z_j - max z) - z_label, also in integers. Each row
is calculated independently. So the batch size, BLAS, threads and the machine make no difference:
honest scores are *equal*. Only PyTorch modules are an exception (`compute.models.torch_module`).
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate, islice
from typing import Final

import numpy as np

from compute.exact import arithmetic as exact
from compute.exact.quantize import Float64s, Int32s, Int64s
from compute.exact.shard import Shard
from compute.models.layout import split_layers
from compute.models.logistic import class_logits
from compute.models.torch_module import score_module
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, check_model, count_parameters
from p2p_aios.types.workload import check_evaluation

BATCH_CELLS_MAX: Final = 1 << 20
"""Largest number of activations in memory. It does not change the result."""
STACK_CELLS_MAX: Final = 1 << 16
"""Largest number of parameters of the models that are evaluated at once, except for a single one.
It does not change the result."""
TrailWatch = Callable[[Int32s], None]
"""Gets the logits of all rows, some rows at a time: (models, rows, classes), 24 fractional bits.
PyTorch modules show none."""


def evaluate(
    spec: ModelSpec, parameters: Int32s, shard: Shard, watch: TrailWatch | None = None
) -> Score:
    """Score of a model on every row of a shard.

    parameters: int32 with 24 fractional bits, shape (count_parameters(spec),). Raises Invalid:
    `evaluation_too_large`, and as `check_model` does.
    """
    check_model(spec)
    check_evaluation(spec, len(shard.labels))
    ((score,),) = evaluate_all(spec, [parameters], [shard], watch)
    return score


def evaluate_all(
    spec: ModelSpec,
    models: Iterable[Int32s],
    shards: Sequence[Shard],
    watch: TrailWatch | None = None,
) -> list[tuple[Score, ...]]:
    """For each model, its scores on all shards.

    For small models and shards, this is quicker than one by one.
    """
    if spec.kind is ModelKind.TORCH:
        return [tuple(score_module(spec, model, shard) for shard in shards) for model in models]
    size = max(1, STACK_CELLS_MAX // count_parameters(spec))
    waiting = iter(models)
    scores: list[tuple[Score, ...]] = []
    while stack := list(islice(waiting, size)):
        scores += _evaluate_stack(spec, np.stack(stack), shards, watch)
    return scores


def cross_entropy(z: Int32s, labels: Int64s) -> Int64s:
    """-ln softmax(z)[label] per row, 24 fractional bits, at least 0; z: (…, rows, classes)."""
    wide = z.astype(np.int64)
    top = wide.max(axis=-1)
    total = exact.exp_negative(top[..., np.newaxis] - wide).sum(axis=-1)
    chosen = wide[..., np.arange(len(labels)), labels]
    result: Int64s = top - chosen + exact.ln(total)
    return result


def _evaluate_stack(
    spec: ModelSpec, models: Int32s, shards: Sequence[Shard], watch: TrailWatch | None
) -> list[tuple[Score, ...]]:
    """models: (count, parameters)."""
    joined = _join(shards)
    split = split_layers(spec, models)
    layers = [(exact.limbs_of(weights), bias[:, np.newaxis]) for weights, bias in split]
    rows = len(joined.labels)
    step = max(1, BATCH_CELLS_MAX // (max(spec.layers) * len(models)))
    # Sums only: a task can ask for hundreds of small models on millions of rows.
    loss, correct = np.zeros((2, len(shards), len(models)), np.int64)
    ends = list(accumulate(len(shard.labels) for shard in shards))
    for start in range(0, rows, step):
        batch = slice(start, start + step)
        z = _forward(spec.activation, layers, joined.features[batch])
        if spec.kind is ModelKind.LOGISTIC:
            z = class_logits(z)
        if watch is not None:
            watch(z)
        labels = joined.labels[batch]
        losses, hits = cross_entropy(z, labels), z.argmax(axis=-1) == labels
        first = 0
        for number, end in enumerate(ends):
            own = slice(max(0, first - start), max(0, end - start))
            loss[number] += losses[:, own].sum(axis=-1)
            correct[number] += hits[:, own].sum(axis=-1)
            first = end
    scores = [
        [Score(*found, len(shard.labels)) for found in zip(*sums, strict=True)]
        for shard, sums in zip(
            shards, zip(loss.tolist(), correct.tolist(), strict=True), strict=True
        )
    ]
    return list(zip(*scores, strict=True))


def _join(shards: Sequence[Shard]) -> Shard:
    if len(shards) == 1:
        return shards[0]
    features = np.concatenate([shard.features for shard in shards])
    return Shard(features, np.concatenate([shard.labels for shard in shards]))


def _forward(
    activation: Activation,
    layers: list[tuple[tuple[Float64s, Float64s], Int32s]],
    x: Int32s,
) -> Int32s:
    for weights, bias in layers[:-1]:
        z = exact.affine(x, weights, bias)
        x = exact.relu(z) if activation is Activation.RELU else exact.sigmoid(z)
    weights, bias = layers[-1]
    return exact.affine(x, weights, bias)
