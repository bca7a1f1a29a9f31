"""The quantized types of GGUF. A block holds 32 or 256 weights that follow each other in a row.

A quantized matrix is an array of (outputs, blocks of a row) with the `dtype` of its type, so it has
the bytes of the file. In every type, a weight is a sum of one or two terms: a float16 factor that
the block shares, times a small integer.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float32s

Blocks = npt.NDArray[Any]
Integers = npt.NDArray[Any]

IQ4_LEVELS: Final = (-127, -104, -83, -65, -49, -35, -22, -10, 1, 13, 25, 38, 53, 69, 89, 113)
"""The integers for which the indices of IQ4_NL and IQ4_XS stand. They are denser around zero."""


@dataclass(frozen=True, slots=True)
class BlockType:
    name: str
    weights: int
    """In one block."""
    dtype: np.dtype[Any]
    """No two types have the same, because a tensor is recognized by it."""
    integers: Callable[[Blocks], list[Integers]]
    """For a vector of blocks, what each of their `factors` multiplies: (blocks, weights)."""
    since: int = 3
    """The first version of the exact pass that has this type."""


def block_type_of(tensor: npt.NDArray[Any]) -> BlockType | None:
    """Find the type of a tensor. None if it has plain floats."""
    return next((own for own in BLOCK_TYPES.values() if own.dtype == tensor.dtype), None)


def dequantize(kind: BlockType, matrix: Blocks) -> Float32s:
    """Calculate the weights: (outputs, inputs). Each product is rounded, and then their sum."""
    blocks = matrix.ravel()
    factors = blocks["factors"].astype(np.float32)
    terms = [
        factors[:, number, np.newaxis] * integers.astype(np.float32)
        for number, integers in enumerate(kind.integers(blocks))
    ]
    weights: Float32s = sum(terms[1:], start=terms[0])
    return weights.reshape(len(matrix), -1)


def _fields(packed: Integers, bits: int, run: int) -> Integers:
    """Split bytes into fields. A run of bytes gives all its lowest fields, then the next ones."""
    runs = packed.astype(np.int32).reshape(len(packed), -1, 1, run)
    shifts = np.arange(0, 8, bits, dtype=np.int32)[:, np.newaxis]
    fields: Integers = (runs >> shifts) & (2**bits - 1)
    return fields.reshape(len(packed), -1)


def _q4_0(blocks: Blocks) -> list[Integers]:
    return [_fields(blocks["low"], 4, run=16) - 8]


def _q4_1(blocks: Blocks) -> list[Integers]:
    codes = _fields(blocks["low"], 4, run=16)
    return [codes, np.ones_like(codes)]


def _q5_0(blocks: Blocks) -> list[Integers]:
    codes, _ = _q5_1(blocks)
    return [codes - 16]


def _q5_1(blocks: Blocks) -> list[Integers]:
    codes = _fields(blocks["low"], 4, run=16) + 16 * _fields(blocks["high"], 1, run=1)
    return [codes, np.ones_like(codes)]


def _q8_0(blocks: Blocks) -> list[Integers]:
    return [blocks["codes"].astype(np.int32)]


def _q2_k(blocks: Blocks) -> list[Integers]:
    """Each 16 weights have a byte with their scale and their minimum."""
    scales, minima = np.hsplit(_fields(blocks["scales"], 4, run=16), 2)
    codes = _fields(blocks["low"], 2, run=32)
    return [scales.repeat(16, axis=1) * codes, -minima.repeat(16, axis=1)]


def _q3_k(blocks: Blocks) -> list[Integers]:
    codes = _fields(blocks["low"], 2, run=32) + 4 * _fields(blocks["high"], 1, run=32)
    scales = _fields(blocks["low_scales"], 4, run=8) + 16 * _fields(blocks["high_scales"], 2, run=4)
    return [(scales - 32).repeat(16, axis=1) * (codes - 4)]


def _q4_k(blocks: Blocks) -> list[Integers]:
    return _scale_and_shift(blocks, _fields(blocks["low"], 4, run=32))


def _q5_k(blocks: Blocks) -> list[Integers]:
    codes = _fields(blocks["low"], 4, run=32) + 16 * _fields(blocks["high"], 1, run=32)
    return _scale_and_shift(blocks, codes)


def _q6_k(blocks: Blocks) -> list[Integers]:
    codes = _fields(blocks["low"], 4, run=64) + 16 * _fields(blocks["high"], 2, run=32)
    return [blocks["scales"].repeat(16, axis=1) * (codes - 32)]


def _iq4_nl(blocks: Blocks) -> list[Integers]:
    return [np.array(IQ4_LEVELS, np.int32)[_fields(blocks["indices"], 4, run=16)]]


def _iq4_xs(blocks: Blocks) -> list[Integers]:
    [levels] = _iq4_nl(blocks)
    scales = _fields(blocks["low_scales"], 4, run=1) + 16 * _fields(blocks["high_scales"], 2, run=1)
    return [(scales - 32).repeat(32, axis=1) * levels]


def _scale_and_shift(blocks: Blocks, codes: Integers) -> list[Integers]:
    """Each 32 weights have a scale and a minimum of six bits. The last four of each are split."""
    first, second, rest = np.hsplit(blocks["scales"].astype(np.int32), 3)
    scales = np.hstack([first & 63, (rest & 15) + 16 * (first >> 6)])
    minima = np.hstack([second & 63, (rest >> 4) + 16 * (second >> 6)])
    return [scales.repeat(32, axis=1) * codes, -minima.repeat(32, axis=1)]


def _layout(**fields: str) -> np.dtype[Any]:
    return np.dtype(list(fields.items()))


_ONE: Final = "(1,)<f2"
_TWO: Final = "(2,)<f2"
_TYPES: Final = (
    BlockType("Q4_0", 32, _layout(factors=_ONE, low="16u1"), _q4_0),
    BlockType("Q5_0", 32, _layout(factors=_ONE, high="4u1", low="16u1"), _q5_0),
    BlockType("Q5_1", 32, _layout(factors=_TWO, high="4u1", low="16u1"), _q5_1),
    BlockType("Q8_0", 32, _layout(factors=_ONE, codes="32i1"), _q8_0),
    BlockType("Q4_K", 256, _layout(factors=_TWO, scales="12u1", low="128u1"), _q4_k),
    BlockType("Q5_K", 256, _layout(factors=_TWO, scales="12u1", high="32u1", low="128u1"), _q5_k),
    BlockType("Q6_K", 256, _layout(low="128u1", high="64u1", scales="16i1", factors=_ONE), _q6_k),
    BlockType("Q4_1", 32, _layout(factors=_TWO, low="16u1"), _q4_1, since=5),
    BlockType("Q2_K", 256, _layout(scales="16u1", low="64u1", factors=_TWO), _q2_k, since=5),
    BlockType(
        "Q3_K",
        256,
        _layout(high="32u1", low="64u1", low_scales="8u1", high_scales="4u1", factors=_ONE),
        _q3_k,
        since=5,
    ),
    BlockType("IQ4_NL", 32, _layout(factors=_ONE, indices="16u1"), _iq4_nl, since=5),
    BlockType(
        "IQ4_XS",
        256,
        _layout(factors=_ONE, high_scales="2u1", low_scales="4u1", indices="128u1"),
        _iq4_xs,
        since=5,
    ),
)
BLOCK_TYPES: Final = {kind.name: kind for kind in _TYPES}
