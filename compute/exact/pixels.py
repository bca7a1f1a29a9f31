"""Resizes an image in integers, so that every machine gets the same pixels.

The filter is bilinear with antialiasing, as in Pillow: a triangle around the centre of each new
pixel, as wide as two pixels of the coarser of the two grids. The sums are rounded only once, so
it makes no difference whether an image is turned or mirrored before or after.
"""

from collections.abc import Callable
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Int64s

STRIP_PIXELS_MAX: Final = 1 << 20
"""So many are read at once. It does not change the result."""

Pixels = npt.NDArray[np.uint8]
"""(height, width, channels), or several such images."""


def resize(columns: Callable[[int, int], Pixels], height: int, width: int, side: int) -> Pixels:
    """The whole image as (side, side, channels). Halves are rounded up.

    columns: gives those from a start to before a stop, so that the image is never copied whole.
    The sums fit into 64 bits for up to 80 million pixels.
    """
    down, across = _triangles(height, side), _triangles(width, side)
    step = max(1, STRIP_PIXELS_MAX // max(height, side))
    strips = (columns(start, min(start + step, width)) for start in range(0, width, step))
    lowered = np.concatenate([_weigh(strip, *down).swapaxes(0, 1) for strip in strips])
    sums = _weigh(lowered, *across).swapaxes(0, 1)
    totals = np.outer(down[1].sum(axis=0), across[1].sum(axis=0))[:, :, None]
    return np.ascontiguousarray((sums + totals // 2) // totals, np.uint8)


def _triangles(count: int, side: int) -> tuple[Int64s, Int64s]:
    """Which old pixels make each new one, and their weights: both (taps, side)."""
    # In units of 1 / (2 * count * side) of the image, all centres are integers.
    reach, centres = 2 * max(count, side), (2 * np.arange(side) + 1) * count
    first = np.maximum((centres - reach + side) // (2 * side), 0)
    places = first + np.arange(min(reach // side + 1, count))[:, None]
    weights = np.maximum(reach - abs(centres - (2 * places + 1) * side), 0)
    return np.minimum(places, count - 1), weights * (places < count)


def _weigh(values: npt.NDArray[Any], places: Int64s, weights: Int64s) -> Int64s:
    """Along the first of three axes."""
    sums = np.zeros((places.shape[1], *values.shape[1:]), np.int64)
    for place, weight in zip(places, weights, strict=True):
        sums += values[place] * weight[:, None, None]
    return sums
