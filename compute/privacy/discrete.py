"""Noise in whole numbers, with exactly the distribution that the analysis assumes.

The discrete Gaussian gives k a chance in proportion to exp(-k² / 2s²). It is sampled with integers
alone (Canonne, Kamath and Steinke, arXiv:2004.00010, algorithms 1 to 3, with t = s).

`p2p_aios.types.privacy` counts it as normal noise. For s ≥ 8, that is right up to a distance of
10^-70 in each parameter:

- A sum of discrete Gaussians is that near to one with the sum of their variances (Kairouz, Liu and
  Steinke, arXiv:2102.06387).
- This is that near to normal noise with a variance that is less by 9, which is then rounded at
  random (Peikert, CRYPTO 2010, theorem 3.1). Rounding afterwards cannot weaken a guarantee.
"""

import os
from collections.abc import Callable
from typing import Final

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from compute.exact.quantize import Int64s
from p2p_aios.errors import invariant

BATCH_MAX: Final = 1 << 16
_SCALE_MAX: Final = 1 << 25
_STEPS_MAX: Final = 60
"""No sample is larger than so many deviations. A true one is with a chance of 10^-780."""

RandomBytes = Callable[[int], bytes]
_Flags = npt.NDArray[np.bool_]


def secret_stream(key: bytes | None = None) -> RandomBytes:
    """Bytes that nobody can predict: AES-256 in counter mode, by default with a new key.

    `os.urandom` itself would need many times as long. A generator of numpy would not be safe: an
    update that is only noise would show its next numbers.
    """
    stream = Cipher(algorithms.AES(key or os.urandom(32)), modes.CTR(bytes(16))).encryptor()
    return lambda size: stream.update(bytes(size))


def discrete_normals(count: int, deviation: int, chance: RandomBytes | None = None) -> Int64s:
    """chance: a `secret_stream`, except in a simulation."""
    invariant(0 < deviation <= _SCALE_MAX, "the squares of the samples fit into 63 bits")
    chance = chance or secret_stream()
    found, filled = np.empty(count, np.int64), 0
    while filled < count:
        # A little less than half of all attempts succeed.
        kept = _attempt(min(BATCH_MAX, 5 * (count - filled) // 2 + 16), deviation, chance)
        kept = kept[: count - filled]
        found[filled : filled + len(kept)] = kept
        filled += len(kept)
    return found


def _attempt(count: int, scale: int, chance: RandomBytes) -> Int64s:
    """Samples of the discrete Laplace distribution, thinned out to a Gaussian."""
    low = _below(scale, count, chance)
    low = low[_exp_of_fraction(low, scale, chance)]
    high = _count_successes(len(low), chance)
    size, is_negative = low + scale * high, _below(2, len(low), chance) == 1
    whole, rest = np.divmod((size - scale) ** 2, 2 * scale**2)
    is_kept = (high < _STEPS_MAX) & ~(is_negative & (size == 0))
    is_kept &= _exp_of_fraction(rest, 2 * scale**2, chance)
    while len(far := np.flatnonzero(is_kept & (whole > 0))):
        is_kept[far] = _exp_of_fraction(np.ones(len(far), np.int64), 1, chance)
        whole[far] -= 1
    signed: Int64s = np.where(is_negative, -size, size)[is_kept]
    return signed


def _count_successes(count: int, chance: RandomBytes) -> Int64s:
    """How often in a row an event with the chance 1/e happens."""
    found, going = np.zeros(count, np.int64), np.arange(count)
    while len(going):
        going = going[_exp_of_fraction(np.ones(len(going), np.int64), 1, chance)]
        found[going] += 1
    return found


def _exp_of_fraction(numerators: Int64s, denominator: int, chance: RandomBytes) -> _Flags:
    """True with the chance exp(-numerator / denominator), for fractions from 0 to 1."""
    found, going, trial = np.empty(len(numerators), np.bool_), np.arange(len(numerators)), 1
    while len(going):
        found[going] = trial % 2
        going = going[_below(denominator * trial, len(going), chance) < numerators[going]]
        trial += 1
    return found


def _below(bound: int, count: int, chance: RandomBytes) -> Int64s:
    """Uniform numbers from 0. Words from the last, incomplete run of `bound` are drawn again."""
    words = (np.frombuffer(chance(8 * count), np.uint64) >> 1).view(np.int64)
    if len(again := np.flatnonzero(words > (1 << 63) // bound * bound - 1)):
        words[again] = _below(bound, len(again), chance)
    return words - words // bound * bound
