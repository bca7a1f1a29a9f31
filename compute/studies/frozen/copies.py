"""Finds the rows of a site that must stay on one side of a split: copies, and a person's rows."""

from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact.pixels import Pixels, resize
from compute.exact.quantize import Int64s

THUMBNAIL_SIDE: Final = 16
THUMBNAIL_BYTES: Final = THUMBNAIL_SIDE**2
CORRELATION_MIN: Final = 0.995
"""Of the thumbnails of an image and its copy, which may be saved again, or in another size."""
FAINT_CORRELATION_MIN: Final = 0.9
"""Saving moves a value by about one level, so for a faint image the limit falls, down to this."""
_LENGTH: Final = 4000
"""Of a thumbnail as a vector of integers. All sums of products are then exact in float32."""
_CELLS_MAX: Final = 1 << 22


def thumbnail_of(pixels: Pixels) -> bytes:
    grey = (pixels.sum(axis=2, keepdims=True) // 3).astype(np.uint8)
    return resize(lambda a, b: grey[:, a:b], len(grey), len(grey), THUMBNAIL_SIDE).tobytes()


def find_alike(thumbnails: npt.NDArray[np.uint8]) -> Int64s:
    """For each image the earlier one that is most like it, if that is a copy, or else itself."""
    centred = thumbnails - thumbnails.mean(axis=1, keepdims=True).astype(np.float32)
    lengths = np.sqrt(np.square(centred).sum(axis=1, keepdims=True))
    units = np.rint(centred * _LENGTH / lengths.clip(1))
    noise = THUMBNAIL_BYTES / 2 / np.square(lengths[:, 0].clip(1))
    limits = (CORRELATION_MIN - noise).clip(FAINT_CORRELATION_MIN) * _LENGTH**2
    alike, step = np.arange(len(units)), 1 + _CELLS_MAX // max(1, len(units))
    for start in range(0, len(units), step):
        products = np.tril(units[start : start + step] @ units[: start + step].T, start - 1)
        found = np.flatnonzero(products.max(axis=1) >= limits[start : start + step])
        alike[start + found] = products[found].argmax(axis=1)
    return alike


def join_rows(names: Int64s, *links: Int64s) -> Int64s:
    """For each row the least name among all rows that equal names or links lead to.

    links: for each row, the place of a row that belongs to it.
    """
    distinct, own = np.unique(names, return_inverse=True)
    parents = list(range(len(distinct)))

    def root(node: int) -> int:
        while parents[node] != node:
            parents[node] = node = parents[parents[node]]
        return node

    for link in links:
        for row in np.flatnonzero(own != own[link]):
            least, other = sorted((root(own[row]), root(own[link[row]])))
            parents[other] = least
    joined: Int64s = distinct[np.array([*map(root, range(len(parents)))], np.int64)][own]
    return joined
