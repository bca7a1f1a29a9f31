"""Clipping: updates that are too long are scaled down.

Static clipping has a fixed norm. Adaptive robust clipping (ARC) takes it from the updates: with f
hostile seats of n, it scales the ⌊2 f/n (n - f)⌋ longest updates down to the next one. Source:
Allouah et al., "Adaptive gradient clipping for robust federated learning", ICLR 2025, algorithm 2
(arXiv:2405.14432).
"""

from collections.abc import Sequence
from itertools import accumulate
from math import isqrt

import numpy as np

from compute.exact.aggregation.blend import SHARE_ONE, scale
from compute.exact.aggregation.prepared import Prepared
from compute.exact.products import inner_products
from compute.exact.quantize import Int32s


def clip(updates: Int32s, weights: Sequence[int], norm: int) -> Prepared:
    """norm: the largest one, with 24 fractional bits."""
    return _scale(updates, weights, norms_of(updates), norm)


def clip_adaptively(updates: Int32s, weights: Sequence[int], hostile: int) -> Prepared:
    """The weight of the clipped updates is at most the fraction 2 f/n (1 - f/n) of all."""
    count, norms = len(updates), norms_of(updates)
    limit = 2 * hostile * (count - hostile) * sum(weights)
    longest = sorted(zip(norms, weights, strict=True), reverse=True)
    passed = accumulate(count * count * weight for _, weight in longest)
    norm = next(norm for (norm, _), each in zip(longest, passed, strict=True) if each > limit)
    return _scale(updates, weights, norms, norm)


def norms_of(updates: Int32s) -> list[int]:
    """Euclidean norms, rounded down."""
    return [isqrt(length) for length in inner_products(updates, updates).diagonal()]


def _scale(updates: Int32s, weights: Sequence[int], norms: Sequence[int], limit: int) -> Prepared:
    factors = [min(SHARE_ONE, SHARE_ONE * limit // max(norm, 1)) for norm in norms]
    rows = np.stack([scale(*pair) for pair in zip(updates, np.array(factors), strict=True)])
    count = len(updates)
    sources = [[factors[i] if i == row else 0 for i in range(count)] for row in range(count)]
    return Prepared(rows, weights, sources, [SHARE_ONE] * count)
