"""Converts floats to fixed point (int32 with 24 fractional bits). No other module does this.

A value x becomes the integer round(x·2^24), ties to even. The multiplication of a floating-point
number with a power of two is exact, so the result is the same on every machine.
"""

from typing import Final

import numpy as np
import numpy.typing as npt

from p2p_aios.errors import Invalid

FRACTION_BITS: Final = 24
ONE: Final = 1 << FRACTION_BITS
"""1.0 in fixed point."""
INT32_MIN: Final = -(1 << 31)
INT32_MAX: Final = (1 << 31) - 1

Int32s = npt.NDArray[np.int32]
Int64s = npt.NDArray[np.int64]
Float32s = npt.NDArray[np.float32]
Float64s = npt.NDArray[np.float64]


def quantize(values: npt.NDArray[np.floating]) -> Int32s:
    """Fixed point of `values` (any shape; float32 or float64), ties to even.

    Raises Invalid: `non_finite` for NaN or infinity, `out_of_range` beyond int32 (|x| of 128).
    """
    if not values.size:
        return values.astype(np.int32)
    # The extremes are NaN if any value is. They also show an overflow before it happens.
    extremes = np.array([values.min(), values.max()], np.float64)
    if not np.isfinite(extremes).all():
        raise Invalid("non_finite", "a value is NaN or infinite")
    lowest, highest = np.rint(extremes * ONE)
    if lowest < INT32_MIN or highest > INT32_MAX:
        raise Invalid("out_of_range", "a value is outside -128..128, the range of fixed point")
    return np.rint(values * values.dtype.type(ONE)).astype(np.int32)


def dequantize(values: Int32s) -> Float32s:
    """The nearest float32 for each fixed-point value. Use it only for training."""
    result = values.astype(np.float32)
    result *= np.float32(1 / ONE)
    return result


def saturate(values: Int64s) -> Int32s:
    """Limit each value to the range of int32."""
    return np.clip(values, INT32_MIN, INT32_MAX).astype(np.int32)
