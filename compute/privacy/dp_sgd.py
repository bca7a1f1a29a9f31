"""Protects single rows in an update: limits the influence of each row, and adds noise.

DP-SGD (Abadi et al., arXiv:1607.00133, algorithm 1): in every step, the gradient of each row is
scaled down to a norm of at most `clip`. Then normal noise with the standard deviation `noise` ×
`clip` is added to the sum of the gradients. So the influence of one row on a step is at most
1 / `noise` times the deviation of the noise, for every base model.

Deviation from the paper: batches are a shuffled partition of the rows, not independent draws.
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from compute.exact.quantize import Float32s, Float64s
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE

NOISE_CELLS_MAX: Final = 1 << 15
"""Largest number of components that get their noise at once, so that all stays in the cache."""
GRID_STEPS: Final = 1 << 12
"""A gradient with noise is rounded to this fraction of the deviation of the noise."""


def secret_normals(count: int) -> Float32s:
    """Standard normal numbers that nobody can predict (Box and Muller, 1958).

    The random bits are the key stream of AES-256 in counter mode, with a new key from the system
    for each call. The system itself would need many times as long for all of them.

    A generator of numpy would not be safe. If a model ignores its rows, its update consists only of
    noise. From this, somebody could calculate the next numbers of such a generator.
    """
    half = -(-count // 2)
    stream = Cipher(algorithms.AES(os.urandom(32)), modes.CTR(bytes(16))).encryptor()
    words = np.frombuffer(stream.update(bytes(8 * half)), np.uint32)
    radius, angle = words.reshape(2, half).astype(np.float32)
    radius += 0.5
    radius *= 2.0**-32
    np.log(radius, out=radius)
    radius *= -2
    np.sqrt(radius, out=radius)
    angle *= 2 * np.pi * 2.0**-32
    normals = np.empty((2, half), np.float32)
    np.cos(angle, out=normals[0])
    np.sin(angle, out=normals[1])
    normals *= radius
    return normals.ravel()[:count]


@dataclass(frozen=True, slots=True)
class DpSgd:
    """The largest influence of a row, and the noise that hides it."""

    clip: float = 4.0
    """Largest norm of the gradient of one row. Above 0."""
    noise: float = 0.25
    """Standard deviation of the noise, in units of `clip`. 0 means no noise."""
    normals: Callable[[int], Float32s] = secret_normals
    """Source of the noise: this many standard normal numbers. Only a simulation may use another."""

    @staticmethod
    def of(protection: Protection) -> "DpSgd | None":
        """None if rows are not clipped."""
        if not protection.clip:
            return None
        return DpSgd(protection.clip / FIXED_ONE, protection.noise / FIXED_ONE)


def with_stock(dp_sgd: DpSgd) -> DpSgd:
    """For one training: the same, but it draws secret noise for several steps at once.

    A small model would need longer for a new key than for its noise. No number is given out twice.
    """
    stock: Float32s = np.empty(0, np.float32)

    def normals(count: int) -> Float32s:
        nonlocal stock
        if len(stock) < count:
            stock = secret_normals(count * max(1, NOISE_CELLS_MAX // count))
        taken, stock = stock[:count], stock[count:]
        return taken

    return replace(dp_sgd, normals=normals) if dp_sgd.normals is secret_normals else dp_sgd


def bound_rows(dp_sgd: DpSgd, inputs: Sequence[Float32s], signals: Sequence[Float32s]) -> None:
    """Scale the signals of each row, in place, so that the norm of its gradient is at most `clip`.

    inputs: the inputs of each layer, (…, rows, inputs). signals: ∂L/∂z of the mean loss for each
    layer, (…, rows, outputs). For one row and layer, the gradient is the outer product of the two.
    So its norm is the product of their norms (Goodfellow, arXiv:1510.01799).
    """
    rows = signals[0].shape[-2]
    squares = np.zeros(signals[0].shape[:-1], np.float64)
    for taken, signal in zip(inputs, signals, strict=True):
        # Float32 is enough for inputs: beside the 1 of the bias, no underflow can hide a norm.
        squares += _squares(signal) * (np.vecdot(taken, taken) + 1)
    norms = np.sqrt(squares)
    limit = dp_sgd.clip / rows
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


def add_noise(dp_sgd: DpSgd, gradient: Float32s, rows: int) -> None:
    """Add noise to the mean gradient of this number of rows, in place.

    The sum is rounded, because the last bits of a floating-point number can reveal the value
    without the noise (Mironov, CCS 2012).
    """
    if not dp_sgd.noise:
        return
    grid = dp_sgd.noise * dp_sgd.clip / rows / GRID_STEPS
    flat = gradient.reshape(-1, copy=False)
    for start in range(0, len(flat), NOISE_CELLS_MAX):
        part = flat[start : start + NOISE_CELLS_MAX]
        part *= 1 / grid
        part += dp_sgd.normals(len(part)) * GRID_STEPS
        np.rint(part, out=part)
        part *= grid


def _squares(rows: Float32s) -> Float64s:
    """Squared norm of each row."""
    wide = rows.astype(np.float64)
    found: Float64s = np.vecdot(wide, wide)
    return found
