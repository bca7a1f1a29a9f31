"""The definition of every bit of a product with quantized weights, in numpy.

The inputs that meet one block are rounded to 8 bits, so the sum within a block is an exact integer
in any order. The blocks then form one chain of FMAs.
"""

from typing import Final

import numpy as np

from compute.exact.float32.formulas import fma
from compute.exact.float32.modes import check_modes
from compute.exact.quantize import Float32s, Int64s
from compute.exact.quantized.blocks import Blocks, BlockType

CODE_MAX: Final = 127
LARGEST_MIN: Final = 2.0**-100
"""If all inputs of a block are smaller, they count as zero: their reciprocal could overflow."""


@np.errstate(all="ignore")
def multiply(x: Float32s, kind: BlockType, matrix: Blocks) -> Float32s:
    """Calculate x · matrixᵀ. Raises as `check_modes`."""
    check_modes()
    total = np.zeros((len(x), len(matrix)), np.float32)
    for inputs, blocks in zip(np.hsplit(x, matrix.shape[1]), matrix.T, strict=True):
        codes, unit = round_inputs(inputs)
        factors = blocks["factors"].astype(np.float32).T
        for factor, integers in zip(factors, kind.integers(blocks), strict=True):
            total = fma((codes @ integers.T).astype(np.float32), unit * factor, total)
    return total


def round_inputs(x: Float32s) -> tuple[Int64s, Float32s]:
    """Round each row to whole numbers up to ±127, and give what 1 stands for: (rows, 1).

    Ties go to the even number. The unit is NaN unless the whole row is finite.
    """
    largest = np.abs(x).max(axis=1, keepdims=True)
    scale = np.where(largest < LARGEST_MIN, 0, CODE_MAX / largest)
    codes = np.rint(x.astype(np.float64) * scale)  # This product is exact.
    return codes.astype(np.int64), largest / CODE_MAX + (largest - largest)
