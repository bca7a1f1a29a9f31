"""Protects single rows in an update: limits the influence of each row, and adds noise.

DP-SGD (Abadi et al., arXiv:1607.00133, algorithm 1): in every step, the gradient of each row is
scaled down to a norm of at most `clip`. Then normal noise with the standard deviation `noise` ×
`clip` is added to the sum of the gradients. So the influence of one row on a step is at most
1 / `noise` times the deviation of the noise, for every base model.

Deviation from the paper: batches are a shuffled partition of the rows, not independent draws.

The usual noise is fast, but its tails are cut, so no ε is proven for it. Where an ε is promised,
`with_proof` gives noise for which it is.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s, Float64s
from compute.privacy.discrete import discrete_normals, secret_stream
from p2p_aios.errors import Invalid
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE

NOISE_CELLS_MAX: Final = 1 << 15
"""Largest number of components that get their noise at once, so that all stays in the cache."""
GRID_STEPS: Final = 1 << 12
"""A gradient with noise is rounded to this fraction of the deviation of the noise."""
PROVEN_STEPS: Final = 1 << 24
"""The same, for proven noise."""
CLIP_ERROR: Final = 2.0**-10
SUM_ERROR: Final = 2.0**-22
"""Room for float32, in clips: for the norm of a row, and for a sum with each of its rows."""
SCALE_MIN: Final = 1e-30
"""A smaller factor for a row has too few bits in float32 to limit its norm."""


def secret_normals(count: int) -> Float32s:
    """Standard normal numbers that nobody can predict (Box and Muller, 1958)."""
    half = -(-count // 2)
    words = np.frombuffer(secret_stream()(8 * half), np.uint32)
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


def proven_normals(count: int) -> Float64s:
    """The discrete Gaussian on a grid of 1 / `PROVEN_STEPS`. Float64 holds each value exactly."""
    return discrete_normals(count, PROVEN_STEPS) / PROVEN_STEPS


@dataclass(frozen=True, slots=True)
class DpSgd:
    """The largest influence of a row, and the noise that hides it."""

    clip: float = 4.0
    """Largest norm of the gradient of one row. Above 0."""
    noise: float = 0.25
    """Standard deviation of the noise, in units of `clip`. 0 means no noise."""
    normals: Callable[[int], Float32s | Float64s] = secret_normals
    """Source of the noise: this many standard normal numbers. Only a simulation may use another."""
    proven_for: int = 0
    """See `with_proof`. 0: the usual noise."""

    @staticmethod
    def of(protection: Protection) -> "DpSgd | None":
        """None if rows are not clipped."""
        if not protection.clip:
            return None
        return DpSgd(protection.clip / FIXED_ONE, protection.noise / FIXED_ONE)


def with_proof(dp_sgd: DpSgd, components: int) -> DpSgd:
    """The same with the noise that `p2p_aios.types.privacy` assumes. No row may cause an error.

    components: of all that gets noise in one step. Raises Invalid(`protection_impossible`).
    """
    if dp_sgd.noise * math.sqrt(components) > PROVEN_STEPS:
        raise Invalid("protection_impossible", "this noise is too strong for so large a model")
    return replace(dp_sgd, normals=proven_normals, proven_for=components)


def with_stock(dp_sgd: DpSgd) -> DpSgd:
    """For one training: the same, but it draws secret noise for several steps at once.

    A small model would need longer for a new key than for its noise. No number is given out twice.
    """
    stock: Float32s | Float64s = np.empty(0, np.float32)

    def normals(count: int) -> Float32s | Float64s:
        nonlocal stock
        if len(stock) < count:
            stock = dp_sgd.normals(count * max(1, NOISE_CELLS_MAX // count))
        taken, stock = stock[:count], stock[count:]
        return taken

    is_secret = dp_sgd.normals in (secret_normals, proven_normals)
    return replace(dp_sgd, normals=normals) if is_secret else dp_sgd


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
    is_usable = scale >= SCALE_MIN
    if not is_usable.all():
        scale = np.where(is_usable, scale, 0.0)
        # The rows themselves are finite. But 0 times an infinite activation would be NaN.
        for values in (*signals, *inputs[1:]):
            np.nan_to_num(values, copy=False, posinf=0.0, neginf=0.0)
    for signal in signals:
        signal *= scale.astype(np.float32)[..., np.newaxis]


def add_noise(dp_sgd: DpSgd, gradient: Float32s, rows: int) -> None:
    """Add noise to the mean gradient of this number of rows, in place.

    The sum is rounded, because the last bits of a floating-point number can reveal the value
    without the noise (Mironov, CCS 2012).
    """
    if not dp_sgd.noise:
        return
    grid = _grid_of(dp_sgd, rows) / rows
    flat = gradient.reshape(-1, copy=False)
    for start in range(0, len(flat), NOISE_CELLS_MAX):
        part = flat[start : start + NOISE_CELLS_MAX]
        if dp_sgd.proven_for:
            steps = np.rint(part.astype(np.float64) / grid)
            part[:] = (steps + dp_sgd.normals(len(part)) * PROVEN_STEPS) * grid
        else:
            part *= 1 / grid
            part += dp_sgd.normals(len(part)) * GRID_STEPS
            np.rint(part, out=part)
            part *= grid


def _grid_of(dp_sgd: DpSgd, rows: int) -> float:
    """One step g, for the sum of so many rows.

    Rounding d components moves a sum by up to g √d / 2, as if the clip were that much larger. So
    proven noise has (PROVEN_STEPS - 1) g = noise × (clip + g √d / 2). The one step to spare is for
    its being discrete (`compute.privacy.discrete`).
    """
    if not dp_sgd.proven_for:
        return dp_sgd.noise * dp_sgd.clip / GRID_STEPS
    clip = dp_sgd.clip * (1 + CLIP_ERROR + rows * SUM_ERROR)
    rounding = dp_sgd.noise * math.sqrt(dp_sgd.proven_for) / 2
    return dp_sgd.noise * clip / (PROVEN_STEPS - 1 - rounding)


def _squares(rows: Float32s) -> Float64s:
    """Squared norm of each row."""
    wide = rows.astype(np.float64)
    found: Float64s = np.vecdot(wide, wide)
    return found
