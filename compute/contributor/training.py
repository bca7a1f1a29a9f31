"""Local training: SGD on softmax cross-entropy in float32, with protection of single rows (`blur`).

The result is an update in fixed point: quantize(local parameters) - base. Nobody else can calculate
the same update, because the data and the noise are secret. This is not necessary either.
"""

import math
from collections.abc import Sequence
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.contributor.blur import Blur, add_noise, bound_rows
from compute.contributor.local_data import LocalData
from compute.contributor.overtime import check_overtime
from compute.exact.quantize import INT32_MAX, Float32s, Int32s, dequantize, quantize
from compute.models import linear, mlp
from compute.models.layout import Layer, split_layers
from compute.models.logistic import class_logits
from compute.models.torch_module import mean_gradient
from p2p_aios.errors import Invalid, invariant
from p2p_aios.types.model import (
    ModelKind,
    ModelSpec,
    TrainingPlan,
    check_model,
    count_classes,
    count_parameters,
)

RATE_ONE: Final = 10**9
"""1.0 in the unit of `TrainingPlan.learning_rate`."""
STEP_CELLS_MAX: Final = 1 << 26
"""Largest number of activations of one layer in one step: 256 MiB. A task chooses the model and the
batch size, and must not use up the memory of a contributor."""
STEP_WORK_MAX: Final = 1 << 35
"""Largest number of rows times parameters in one step. A step then takes only seconds. This is
necessary because a training can be stopped only between steps."""

STACK_CELLS_MAX: Final = 1 << 18
"""Largest number of parameters of the models that learn together, except for a single one. They
should stay in the cache of the processor."""


def train_update(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: LocalData,
    seed: bytes,
    blur: Blur | None = None,
) -> Int32s:
    """Update ΔM = M_local - M; base: int32 with 24 fractional bits, (count_parameters(spec),).

    Raises Invalid: `training_diverged`, `training_too_large`, `data_misshapen`, codes of
    `check_model` and, for a PyTorch module, of `mean_gradient`; Unavailable: `training_too_slow`.
    """
    (update,) = train_updates(spec, plan, base, [data], [seed], blur)
    return update


def train_updates(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: Sequence[LocalData],
    seeds: Sequence[bytes],
    blur: Blur | None = None,
) -> list[Int32s]:
    """The updates of many contributors, for simulations. Each is as that of `train_update`.

    All must have the same number of rows. They learn together, in stacks of matrices, because numpy
    needs longer to begin a small product than to calculate it. Raises as `train_update`.
    """
    found: list[Int32s] = []
    size = max(1, STACK_CELLS_MAX // len(base))
    for start in range(0, len(data), size):
        group = slice(start, start + size)
        models = _train(spec, plan, base, data[group], seeds[group], blur)
        updates = np.subtract(models, base, dtype=np.int64)
        if max(updates.max(), -updates.min()) > INT32_MAX:
            raise _diverged()
        found += list(updates.astype(np.int32))
    return found


def train_model(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: LocalData,
    seed: bytes,
    blur: Blur | None = None,
) -> Int32s:
    """Train a model, and return its parameters in fixed point.

    This is also the reference for central training. seed: for the order of the rows. blur: None if
    the result is not published. Raises as `train_update`.
    """
    model: Int32s = _train(spec, plan, base, [data], [seed], blur)[0]
    return model


def _train(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: Sequence[LocalData],
    seeds: Sequence[bytes],
    blur: Blur | None,
) -> Int32s:
    """One model for each contributor: (contributors, parameters)."""
    check_model(spec)
    for own in data:
        check_data(spec, own)
    rows = len(data[0].y)
    _check_step(spec, len(data) * min(plan.batch, rows))
    models = np.tile(dequantize(base), (len(data), 1))
    layers = split_layers(spec, models)
    randoms = [np.random.Generator(np.random.PCG64(int.from_bytes(seed, "big"))) for seed in seeds]
    rate = np.float32(plan.learning_rate / RATE_ONE)
    # Steps of nearly equal size. A last step with few rows would get most of the noise.
    steps = np.array_split(np.arange(rows), -(-rows // plan.batch))
    with np.errstate(over="ignore", invalid="ignore"):
        for _ in range(plan.epochs):
            orders = [random.permutation(rows) for random in randoms]
            x = np.stack([own.x[order] for own, order in zip(data, orders, strict=True)])
            y = np.stack([own.y[order] for own, order in zip(data, orders, strict=True)])
            for step in steps:
                _descend(spec, layers, x[:, step], y[:, step], rate, blur)
                check_overtime()
    try:
        return quantize(models)
    except Invalid:
        raise _diverged() from None


def d_cross_entropy(logits: Float32s, y: npt.NDArray[np.int64]) -> Float32s:
    """∂(mean cross-entropy)/∂logits = (softmax - onehot(y)) / rows.

    logits: (…, rows, classes); y: (…, rows).
    """
    shifted = np.exp(logits - logits.max(axis=-1, keepdims=True))
    gradient: Float32s = shifted / shifted.sum(axis=-1, keepdims=True)
    by_row = gradient.reshape(-1, gradient.shape[-1])
    by_row[np.arange(len(by_row)), y.ravel()] -= 1
    gradient /= np.float32(y.shape[-1])
    return gradient


def _descend(
    spec: ModelSpec,
    layers: list[Layer[np.float32]],
    x: Float32s,
    y: npt.NDArray[np.int64],
    rate: np.float32,
    blur: Blur | None,
) -> None:
    """One step of SGD, in place. x: (contributors, rows, columns); y: (contributors, rows)."""
    gradients = _mean_gradients(spec, layers, x, y, blur)
    if blur is not None:
        add_noise(blur, gradients, y.shape[-1])
    for (weights, bias), (d_weights, d_bias) in zip(layers, gradients, strict=True):
        weights -= rate * d_weights
        bias -= rate * d_bias


def _mean_gradients(
    spec: ModelSpec,
    layers: list[Layer[np.float32]],
    x: Float32s,
    y: npt.NDArray[np.int64],
    blur: Blur | None,
) -> list[Layer[np.float32]]:
    """Gradients of the mean loss, by layer. With `blur`, no row has more influence than allowed."""
    if spec.kind is ModelKind.TORCH:
        ((models, nothing),) = layers
        clip = math.inf if blur is None else blur.clip
        found = [mean_gradient(spec, *own, clip) for own in zip(models, x, y, strict=True)]
        return [(np.stack(found), nothing.copy())]
    inputs, signals = backpropagate(spec, layers, x, y)
    if blur is not None:
        bound_rows(blur, inputs, signals)
    return [linear.gradient(*pair) for pair in zip(inputs, signals, strict=True)]


def backpropagate(
    spec: ModelSpec, layers: list[Layer[np.float32]], x: Float32s, y: npt.NDArray[np.int64]
) -> tuple[list[Float32s], list[Float32s]]:
    """For each layer: its inputs, (…, rows, inputs), and ∂(mean loss)/∂z, (…, rows, outputs).

    A PyTorch module has no such layers.
    """
    match spec.kind:
        case ModelKind.LINEAR:
            return [x], [d_cross_entropy(linear.logits(layers[0], x), y)]
        case ModelKind.LOGISTIC:
            f = linear.logits(layers[0], x)
            return [x], [d_cross_entropy(class_logits(f), y)[..., 1:]]
    invariant(spec.kind is ModelKind.MLP, "a PyTorch module has no layers here")
    inputs, logits = mlp.forward(layers, spec.activation, x)
    return inputs, mlp.signals(layers, spec.activation, inputs, d_cross_entropy(logits, y))


def check_data(spec: ModelSpec, data: LocalData) -> None:
    if data.x.shape != (len(data.y), spec.layers[0]) or not len(data.y):
        raise Invalid(
            "data_misshapen",
            f"the data has shape {data.x.shape}, but the model needs {spec.layers[0]} columns",
        )
    if int(data.y.min()) < 0 or int(data.y.max()) >= count_classes(spec):
        raise Invalid(
            "data_misshapen",
            f"the model knows only {count_classes(spec)} classes",
        )


def _check_step(spec: ModelSpec, rows: int) -> None:
    is_wide = rows * max(spec.layers) > STEP_CELLS_MAX
    if is_wide or rows * count_parameters(spec) > STEP_WORK_MAX:
        raise Invalid(
            "training_too_large",
            f"a step with {rows} rows is too large for this model; use a smaller batch",
        )


def _diverged() -> Invalid:
    return Invalid(
        "training_diverged", "the parameters became too large; use a lower learning rate"
    )
