"""Linear model, eq. (5): f(x) = θ_0 + Σ θ_i x_i, with one such function for each class."""

import numpy as np

from compute.exact.layout import Layer
from compute.exact.quantize import Float32s


def logits(theta: Layer[np.float32], x: Float32s) -> Float32s:
    """f(x) for each row and class.

    theta: (θ_i with shape (…, classes, n), θ_0 with shape (…, classes)); x: (…, rows, n);
    result: (…, rows, classes).
    """
    weights, theta_0 = theta
    found: Float32s = x @ weights.swapaxes(-1, -2)
    found += theta_0[..., np.newaxis, :]
    return found


def gradient(
    x: Float32s, d_logits: Float32s, out: Layer[np.float32] | None = None
) -> Layer[np.float32]:
    """∂L/∂θ from ∂L/∂f; x: (…, rows, n), d_logits: (…, rows, classes). out: where to write it."""
    d_weights, d_bias = out or (None, None)
    return np.matmul(d_logits.swapaxes(-1, -2), x, out=d_weights), d_logits.sum(-2, out=d_bias)
