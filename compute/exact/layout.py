"""The order of a model's parameters in a flat vector.

In the built-in families, the layers come in order, starting at the inputs. Each has first its
weights W, row-major with shape (outputs, inputs), and then its biases b, shape (outputs,). Linear
and logistic models have one layer.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Annotated, Any, Protocol, TypeVar

import numpy as np
import numpy.typing as npt

from p2p_aios.codec.limits import Range, Size
from p2p_aios.types.model import PARAMETERS_MAX, ModelSpec

Scalar = TypeVar("Scalar", bound=np.generic)
Layer = tuple[npt.NDArray[Scalar], npt.NDArray[Scalar]]
"""(W, b) with shapes (outputs, inputs) and (outputs,). In a stack of models, both have the same
dimensions before these."""


@dataclass(frozen=True, slots=True)
class NamedShape:
    """One tensor of a model."""

    name: Annotated[str, Size(1, 256)]
    shape: Annotated[tuple[Annotated[int, Range(0, PARAMETERS_MAX)], ...], Size(0, 8)]


class GraphNodes(Protocol):
    """The part of `compute.export.graph` that a family needs to export its tensors."""

    def add(self, operator: str, *inputs: Any, **attributes: Any) -> str:
        """Add an ONNX node, and return the name of its output. Inputs are names or constants."""


def split_layers[Scalar: np.generic](
    spec: ModelSpec, flat: npt.NDArray[Scalar]
) -> list[Layer[Scalar]]:
    """Split `flat`, of shape (…, count_parameters(spec)), into (W, b) pairs. They are views."""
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
