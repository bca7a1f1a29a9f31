"""Converts between types of numbers, also where C and numpy leave the result to the processor."""

from typing import Final

import numpy as np
from numpy.typing import DTypeLike

from compute.exact.graph.form import Tensor

CAST_BYTES: Final = 20
"""The most that `cast` allocates for a value."""


def cast(x: Tensor, dtype: DTypeLike) -> Tensor:
    """Convert numbers or truth values, and charge nothing.

    A float loses its fraction and saturates, and NaN gives 0. An integer wraps around.
    """
    dtype = np.dtype(dtype)
    if x.dtype.kind == "f" and dtype.kind in "iu":
        limits = np.iinfo(dtype.name)
        is_above = x >= float(limits.max + 1)
        within = np.asarray(np.maximum(x, float(limits.min)))
        np.copyto(within, 0, where=is_above | np.isnan(x))
        y = within.astype(dtype)
        np.copyto(y, limits.max, where=is_above)
        return y
    if x.itemsize == 8 and dtype == np.float32:
        # A compiler may round a long integer once or twice. Here it is always twice.
        x = x.astype(np.float64, copy=False)
    return x.astype(dtype, copy=False)
