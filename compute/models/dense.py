"""The built-in families: linear models, logistic regression and MLPs.

They train in float32. Their initial parameters, scores and outputs use only integers, and are the
same on every machine.
"""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice, pairwise
from math import isqrt
from typing import Final

import numpy as np

from compute.exact.forward import TrailWatch, forward, score_stack
from compute.exact.layout import GraphNodes, Layer, NamedShape, join_layers, split_layers
from compute.exact.logistic import class_logits
from compute.exact.quantize import FRACTION_BITS, Float32s, Float64s, Int32s, Int64s, dequantize
from compute.exact.shard import Shard
from compute.models import linear, mlp
from compute.models.descent import descend, descend_corrected
from compute.models.family import ModelFamily
from compute.models.local_data import Labels, LocalData
from compute.models.mitigation import d_mitigated, divide_protection
from compute.models.overtime import check_overtime
from compute.models.scaffold import CorrectedSteps
from compute.privacy.dp_sgd import DpSgd, bound_rows
from p2p_aios.types.learning import Score
from p2p_aios.types.model import (
    Activation,
    ModelKind,
    ModelSpec,
    Objective,
    TrainingPlan,
    count_parameters,
)

STACK_CELLS_MAX: Final = 1 << 16
"""Largest number of parameters of the models that are scored at once, except for a single one.
It does not change the result."""
SUMMED_CELLS_MAX: Final = 1 << 20
"""Largest number of activations of a layer in memory, for a sum of gradients."""
_DOMAIN: Final = b"aios/initial/v1"
_WORDS_PER_DIGEST: Final = 8


@dataclass(frozen=True, slots=True)
class DenseFamily(ModelFamily):
    spec: ModelSpec

    @property
    def title(self) -> str:
        shape = "–".join(map(str, self.spec.layers))
        if self.spec.kind is ModelKind.MLP:
            return f"MLP {shape} with {self.spec.activation.name.lower()}"
        return f"{self.spec.kind.name.lower()} model {shape}"

    def check_protectable(self) -> None:
        """It always is."""

    def initial(self, seed: bytes) -> Int32s:
        """Weights are uniform in ±√(6 / inputs) for ReLU (He), else in ±√(6 / (inputs + outputs))
        (Glorot). Biases are zero."""
        is_he = self.spec.kind is ModelKind.MLP and self.spec.activation is Activation.RELU
        layers: list[Layer[np.int32]] = []
        for index, (inputs, outputs) in enumerate(pairwise(self.spec.layers)):
            spread = inputs if is_he else inputs + outputs
            bound = isqrt((6 << (2 * FRACTION_BITS)) // spread)
            words = _random_words(seed, index, inputs * outputs)
            weights = ((words * (2 * bound + 1)) >> 32) - bound
            layers.append(
                (weights.astype(np.int32).reshape(outputs, inputs), np.zeros(outputs, np.int32))
            )
        return join_layers(layers)

    def train(
        self,
        plan: TrainingPlan,
        base: Int32s,
        data: Sequence[LocalData],
        seeds: Sequence[bytes],
        dp_sgd: DpSgd | None,
    ) -> Float32s:
        models = np.tile(dequantize(base), (len(data), 1))
        gradient = np.empty_like(models)
        layers, parts = split_layers(self.spec, models), split_layers(self.spec, gradient)
        dp_sgd, for_gaps = divide_protection(plan.mitigation, dp_sgd)

        def mean_gradient(batch: LocalData) -> Float32s:
            d_loss = d_cross_entropy
            if plan.mitigation is not None:
                d_loss = partial(d_mitigated, plan.mitigation, batch.groups, for_gaps)
            inputs, signals = backpropagate(self.spec, layers, batch.x, batch.y, d_loss)
            if dp_sgd is not None:
                bound_rows(dp_sgd, inputs, signals)
            if dp_sgd is not None and dp_sgd.proven_for:
                # The error of a long sum in float32 could exceed the room that the noise leaves.
                signals = [signal.astype(np.float64) for signal in signals]
            for taken, signal, part in zip(inputs, signals, parts, strict=True):
                linear.gradient(taken, signal, out=part)
            return gradient

        descend(plan, models, data, seeds, dp_sgd, mean_gradient)
        return models

    def train_corrected(
        self, plan: TrainingPlan, steps: CorrectedSteps, base: Int32s, data: LocalData, seed: bytes
    ) -> Float32s:
        model, gradient = dequantize(base), np.empty(len(base), np.float32)
        layers, parts = split_layers(self.spec, model), split_layers(self.spec, gradient)

        def mean_gradient(batch: LocalData) -> Float32s:
            inputs, signals = backpropagate(self.spec, layers, batch.x, batch.y)
            for taken, signal, part in zip(inputs, signals, parts, strict=True):
                linear.gradient(taken, signal, out=part)
            return gradient

        descend_corrected(plan, steps, model, data, seed, mean_gradient)
        return model

    def sum_gradients(
        self, plan: TrainingPlan, base: Int32s, data: LocalData, clip: float
    ) -> Float64s:
        layers, total = split_layers(self.spec, dequantize(base)), np.zeros(len(base))
        size = max(1, SUMMED_CELLS_MAX // max(self.spec.layers))
        for start in range(0, len(data.y), size):
            part, d_loss = data.select(slice(start, start + size)), d_cross_entropy
            if plan.mitigation is not None:
                d_loss = partial(d_mitigated, plan.mitigation, part.groups, None)
            with np.errstate(over="ignore", invalid="ignore"):
                inputs, signals = backpropagate(self.spec, layers, part.x, part.y, d_loss)
                bound_rows(DpSgd(clip, 0), inputs, signals)
            for taken, signal, sums in zip(
                inputs, signals, split_layers(self.spec, total), strict=True
            ):
                # Signals are those of the mean loss. A row with infinite inputs has none.
                wide = signal.astype(np.float64) * (len(part.y) / clip)
                weights, bias = sums
                weights += wide.T @ np.nan_to_num(taken.astype(np.float64), posinf=0, neginf=0)
                bias += wide.sum(axis=0)
            check_overtime()
        return total

    def signals(self, parameters: Int32s, x: Float32s, y: Labels) -> list[Float32s]:
        return backpropagate(self.spec, split_layers(self.spec, dequantize(parameters)), x, y)[1]

    def score(
        self, models: Iterable[Int32s], shards: Sequence[Shard], watch: TrailWatch | None
    ) -> list[tuple[Score, ...]]:
        size = max(1, STACK_CELLS_MAX // count_parameters(self.spec))
        waiting = iter(models)
        scores: list[tuple[Score, ...]] = []
        while stack := list(islice(waiting, size)):
            scores += score_stack(self.spec, np.stack(stack), shards, watch)
        return scores

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        return np.concatenate([z[0] for z in forward(self.spec, parameters[np.newaxis], x)])

    def tensors(self) -> tuple[NamedShape, ...]:
        """The names and shapes of a `torch.nn.ModuleList` of `Linear`s that is called `layers`."""
        return tuple(
            NamedShape(f"layers.{number}.{name}", shape)
            for number, (inputs, outputs) in enumerate(pairwise(self.spec.layers))
            for name, shape in (("weight", (outputs, inputs)), ("bias", (outputs,)))
        )

    def add_outputs(self, graph: GraphNodes, parameters: Int32s, x: str) -> str:
        activation = "Relu" if self.spec.activation is Activation.RELU else "Sigmoid"
        for number, (weights, bias) in enumerate(split_layers(self.spec, dequantize(parameters))):
            if number:
                x = graph.add(activation, x)
            if self.spec.kind is ModelKind.LOGISTIC:  # the logit of class 0 is always 0
                weights, bias = np.pad(weights, ((1, 0), (0, 0))), np.pad(bias, (1, 0))
            # The exact forward pass saturates, too.
            x = graph.add("Gemm", x, weights, bias, transB=1)
            x = graph.add("Clip", x, np.float32(-128), np.float32(128))
        return x


def d_cross_entropy(logits: Float32s, y: Labels) -> Float32s:
    """∂(mean cross-entropy)/∂logits = (softmax - onehot(y)) / rows.

    logits: (…, rows, classes); y: (…, rows).
    """
    shifted = np.exp(logits - logits.max(axis=-1, keepdims=True))
    gradient: Float32s = np.divide(shifted, shifted.sum(axis=-1, keepdims=True))
    by_row = gradient.reshape(-1, gradient.shape[-1])
    by_row[np.arange(len(by_row)), y.ravel()] -= 1
    gradient /= np.float32(y.shape[-1])
    return gradient


def d_squared_error(f: Float32s, y: Labels) -> Float32s:
    """∂(mean squared error)/∂f = 2 (f - y) / rows. f: (…, rows, 1); y: (…, rows)."""
    gradient: Float32s = np.subtract(f, y[..., np.newaxis], dtype=np.float32)
    gradient *= np.float32(2 / y.shape[-1])
    return gradient


def backpropagate(
    spec: ModelSpec,
    layers: list[Layer[np.float32]],
    x: Float32s,
    y: Labels,
    d_loss: Callable[[Float32s, Labels], Float32s] = d_cross_entropy,
) -> tuple[list[Float32s], list[Float32s]]:
    """For each layer: its inputs, (…, rows, inputs), and ∂(mean loss)/∂z, (…, rows, outputs).

    d_loss: for a classification, as `d_cross_entropy`.
    """
    inputs, z = mlp.forward(layers, spec.activation, x)
    if spec.objective is Objective.REGRESSION:
        d_z = d_squared_error(z, y)
    elif spec.kind is ModelKind.LOGISTIC:
        d_z = d_loss(class_logits(z), y)[..., 1:]
    else:
        d_z = d_loss(z, y)
    return inputs, mlp.signals(layers, spec.activation, inputs, d_z)


def _random_words(seed: bytes, layer: int, count: int) -> Int64s:
    """sha256("aios/initial/v1" ‖ sha256(seed) ‖ layer ‖ counter): eight big-endian words each."""
    prefix = _DOMAIN + hashlib.sha256(seed).digest() + layer.to_bytes(2, "big")
    digests = b"".join(
        hashlib.sha256(prefix + counter.to_bytes(8, "big")).digest()
        for counter in range(-(-count // _WORDS_PER_DIGEST))
    )
    return np.frombuffer(digests, ">u4")[:count].astype(np.int64)
