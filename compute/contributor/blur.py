"""Protects single rows in an update: limits the influence of each row, and adds noise.

DP-SGD (Abadi et al., arXiv:1607.00133, algorithm 1): in every step, the gradient of each row is
scaled down to a norm of at most `clip`. Then normal noise with the standard deviation `noise` ×
`clip` is added to the sum of the gradients. So the influence of one row on a step is at most
1 / `noise` times the deviation of the noise, for every base model.

Deviation from the paper: batches are a shuffled partition of the rows, not independent draws.
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np

from compute.exact.quantize import Float32s, Float64s
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE


def secret_normals(count: int) -> Float32s:
    """Standard normal numbers from the random source of the system (Box and Muller, 1958).

    A generator of numpy would not be safe. If a model ignores its rows, its update consists only of
    noise. From this, somebody could calculate the next numbers of such a generator.
    """
    half = -(-count // 2)
    words = np.frombuffer(os.urandom(8 * half), np.uint32).astype(np.float32)
    uniform = (words + np.float32(0.5)) * np.float32(2.0**-32)
    radius = np.sqrt(np.float32(-2) * np.log(uniform[:half]))
    angle = np.float32(2 * np.pi) * uniform[half:]
    return np.concatenate([radius * np.cos(angle), radius * np.sin(angle)])[:count]


@dataclass(frozen=True, slots=True)
class Blur:
    """The largest influence of a row, and the noise that hides it."""

    clip: float = 4.0
    """Largest norm of the gradient of one row. Above 0."""
    noise: float = 0.25
    """Standard deviation of the noise, in units of `clip`. 0 means no noise."""
    normals: Callable[[int], Float32s] = secret_normals
    """Source of the noise: this many standard normal numbers. Only a simulation may use another."""

    @staticmethod
    def of(protection: Protection) -> "Blur | None":
        """None if rows are not clipped."""
        if not protection.clip:
            return None
        return Blur(protection.clip / FIXED_ONE, protection.noise / FIXED_ONE)


def bound_rows(blur: Blur, inputs: Sequence[Float32s], signals: Sequence[Float32s]) -> None:
    """Scale the signals of each row, in place, so that the norm of its gradient is at most `clip`.

    inputs: the inputs of each layer, (…, rows, inputs). signals: ∂L/∂z of the mean loss for each
    layer, (…, rows, outputs). For one row and layer, the gradient is the outer product of the two.
    So its norm is the product of their norms (Goodfellow, arXiv:1510.01799).
    """
    rows = signals[0].shape[-2]
    squares = np.zeros(signals[0].shape[:-1], np.float64)
    for taken, signal in zip(inputs, signals, strict=True):
        squares += _squares(signal) * (_squares(taken) + 1)
    norms = np.sqrt(squares)
    limit = blur.clip / rows
    if norms.max() <= limit:
        return
    scale = limit / np.maximum(norms, limit)
    # If the model has diverged, a norm can be NaN or infinite. Such a row gets no influence.
    is_finite = np.isfinite(norms)
    if not is_finite.all():
        scale = np.where(is_finite, scale, 0.0)
        for signal in signals:
            np.nan_to_num(signal, copy=False, posinf=0.0, neginf=0.0)
    for signal in signals:
        signal *= scale.astype(np.float32)[..., np.newaxis]


def add_noise(blur: Blur, gradient: Float32s, rows: int) -> None:
    """Add noise to the mean gradient of this number of rows, in place.

    The sum is rounded, because the last bits of a floating-point number can reveal the value
    without the noise (Mironov, CCS 2012).
    """
    if not blur.noise:
        return
    deviation = np.float32(blur.noise * blur.clip / rows)
    grid = deviation * np.float32(2.0**-12)
    gradient += deviation * blur.normals(gradient.size).reshape(gradient.shape)
    np.rint(gradient / grid, out=gradient)
    gradient *= grid


def _squares(rows: Float32s) -> Float64s:
    """Squared norm of each row."""
    wide = rows.astype(np.float64)
    found: Float64s = np.vecdot(wide, wide)
    return found
