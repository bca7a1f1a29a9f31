"""Neural network, eq. (8): y = σ(W_2 σ(W_1 x + b_1) + b_2), with any number of layers.

Deviation: the outermost σ is left out. The last layer gives logits, and the loss contains their
softmax. This does not change the order of the classes.
"""

from collections.abc import Sequence

import numpy as np

from compute.exact.layout import Layer
from compute.exact.quantize import Float32s
from compute.models import linear
from p2p_aios.types.model import Activation


def sigma(kind: Activation, z: Float32s) -> Float32s:
    """σ(z), element by element."""
    if kind is Activation.RELU:
        return np.maximum(z, np.float32(0))
    one = np.float32(1)
    y: Float32s = one / (one + np.exp(-np.clip(z, np.float32(-60), np.float32(60))))
    return y


def sigma_slope(kind: Activation, y: Float32s) -> Float32s:
    """σ'(z), calculated from y = σ(z)."""
    if kind is Activation.RELU:
        return (y > 0).astype(np.float32)
    return y * (1 - y)


def forward(
    layers: Sequence[Layer[np.float32]], kind: Activation, x: Float32s
) -> tuple[list[Float32s], Float32s]:
    """Inputs of each layer, (…, rows, inputs) each, and the logits, (…, rows, classes)."""
    inputs = [x]
    for layer in layers[:-1]:
        inputs.append(sigma(kind, linear.logits(layer, inputs[-1])))
    return inputs, linear.logits(layers[-1], inputs[-1])


def signals(
    layers: Sequence[Layer[np.float32]],
    kind: Activation,
    inputs: Sequence[Float32s],
    d_logits: Float32s,
) -> list[Float32s]:
    """∂L/∂z of every layer, (…, rows, outputs) each, by back-propagation from ∂L/∂logits.

    `linear.gradient` calculates the gradient of a layer from these and from its `inputs`.
    """
    found = [d_logits]
    for index in reversed(range(1, len(layers))):
        found.append((found[-1] @ layers[index][0]) * sigma_slope(kind, inputs[index]))
    found.reverse()
    return found
