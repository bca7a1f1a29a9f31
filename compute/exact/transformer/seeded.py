"""Weights that follow from a hash of their names, for the tests of a machine."""

import hashlib
from math import prod

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float32s
from compute.exact.quantized.blocks import Blocks, BlockType


def seeded_floats(name: str, shape: tuple[int, ...], bits: int = 24) -> Float32s:
    """Make floats with so many significant bits."""
    words = np.frombuffer(hashlib.shake_128(name.encode()).digest(4 * prod(shape)), "<i4")
    values: NDArray[np.float64] = (
        (words >> 32 - bits) / (1 << bits - 1) / (4 if len(shape) == 2 else 0.5)
    )
    return values.astype(np.float32).reshape(shape)


def seeded_octets(name: str, shape: tuple[int, ...]) -> NDArray[np.int8]:
    """Make bytes of which half are extremes, so that an instruction that saturates shows."""
    shorts: NDArray[np.int16] = np.frombuffer(
        hashlib.shake_128(name.encode()).digest(2 * prod(shape)), "<i2"
    )
    return (shorts >> 7).clip(-128, 127).astype(np.int8).reshape(shape)


def seeded_blocks(name: str, shape: tuple[int, ...], kind: BlockType) -> Blocks:
    """Make a quantized matrix of (outputs, inputs). Some of its factors are subnormal."""
    size = prod(shape) // kind.weights * kind.dtype.itemsize
    blocks = np.frombuffer(bytearray(hashlib.shake_128(name.encode()).digest(size)), kind.dtype)
    blocks["factors"] = seeded_floats(name, blocks["factors"].shape) * 16 / kind.weights**2
    return blocks.reshape(shape[0], -1)
