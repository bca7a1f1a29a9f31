"""The order of a model's parameters in a flat vector.

The layers come in order, starting at the inputs. Each has first its weights W, row-major with shape
(outputs, inputs), and then its biases b, shape (outputs,). Linear and logistic models have one
layer.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, TypeVar

import numpy as np
import numpy.typing as npt

from p2p_aios.types.model import ModelKind, ModelSpec

Scalar = TypeVar("Scalar", bound=np.generic)
Layer = tuple[npt.NDArray[Scalar], npt.NDArray[Scalar]]
"""(W, b) with shapes (outputs, inputs) and (outputs,). In a stack of models, both have the same
dimensions before these."""


def split_layers(spec: ModelSpec, flat: npt.NDArray[Scalar]) -> list[Layer[Scalar]]:
    """Split `flat`, of shape (…, count_parameters(spec)), into (W, b) pairs. They are views.

    A PyTorch module divides its parameters itself. Here, it has one layer with all of them as W.
    """
    if spec.kind is ModelKind.TORCH:
        return [(flat, flat[..., :0])]
    layers: list[Layer[Scalar]] = []
    start = 0
    for inputs, outputs in pairwise(spec.layers):
        end = start + outputs * inputs
        weights = flat[..., start:end].reshape(*flat.shape[:-1], outputs, inputs)
        layers.append((weights, flat[..., end : end + outputs]))
        start = end + outputs
    return layers


def join_layers(layers: Sequence[Layer[Any]]) -> npt.NDArray[Any]:
    """Inverse of `split_layers` for a single model: one flat vector."""
    return np.concatenate([part.ravel() for layer in layers for part in layer])
