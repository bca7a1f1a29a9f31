"""The loops for integers of 8 bits. They trust their shapes, and their sums wrap around at 32 bits.

A product reads both factors as words of 32 bits. With VNNI, a word holds four bytes. Otherwise it
holds two shorts, because AVX2's product of bytes would saturate.
"""

from collections.abc import Callable
from typing import Annotated, Any, Final, NamedTuple, TypeAlias

import numpy as np
from llvmlite import ir
from numba import types
from numba.core import cgutils

from compute.exact.float32.compiled import instructions
from compute.exact.float32.compiled.decorators import Lengths, Matrix, Row, inlined, kernel, written
from compute.exact.float32.compiled.instructions import (
    FLOAT32,
    INT32,
    INT64,
    PROCESSOR,
    Array,
    Code,
    Value,
    advance,
    broadcast,
    counted_loop,
)
from compute.exact.float32.compiled.integers import add_byte_quads, multiply_short_pairs
from compute.exact.float32.compiled.vectors import filled, largest_lane, load, store, sum_lanes
from compute.exact.float32.formulas import Values, where
from compute.exact.float32.kernels import CHAINS

Words: TypeAlias = Annotated[Any, types.Array(types.int32, 2, "C", readonly=True)]
Strips: TypeAlias = Annotated[Any, types.Array(types.int32, 3, "C", readonly=True)]
Sums: TypeAlias = Annotated[Any, types.Array(types.int32, 2, "C")]
Bytes: TypeAlias = Annotated[Any, types.Array(types.uint8, 2, "C", readonly=True)]
_AddProducts: TypeAlias = Callable[[Code, Value, Value, Value], Value]

LANES: Final = max(8, PROCESSOR.lanes)
"""Columns in a strip of the right factor."""
_TILE_ROWS: Final = 6
_TILE_STRIPS: Final = LANES // 4
"""The sums of a tile take three quarters of the registers."""
_BLOCK_ROWS: Final = 16 * _TILE_ROWS
"""So many rows of the left factor stay in the second cache."""
_WORDS: Final = ir.VectorType(INT32, LANES)
_ROUNDING: Final = 1.5 * 2.0**23
"""A sum with it is rounded to a whole number, which then stands in its lowest bits."""


class _Tile(NamedTuple):
    """The part of c = a · strips - row_terms · column_terms that begins at a row and a strip."""

    c: Array
    """(rows, columns). It has the type float32 for `instructions.store`, but holds integers."""
    x: Array
    """(pixels, words). A row of a consists of the pixels at its start plus each tap."""
    starts: Array
    taps: Array
    strips: Array
    """(strips, taps × words, LANES)."""
    row_terms: Array
    column_terms: Array
    """(2, rows) and (2, strips × LANES). Their product is what the zero points take away."""
    row: Value
    strip: Value


def _add_short_pairs(code: Code, total: Value, a: Value, b: Value) -> Value:
    return code.add(total, multiply_short_pairs(code, a, b))


def _write_tile(code: Code, tile: _Tile, strip_count: int, add: _AddProducts) -> None:
    rows = [tile.c.clamp(code.add(tile.row, INT64(number))) for number in range(_TILE_ROWS)]
    strips = [code.add(tile.strip, INT64(number)) for number in range(strip_count)]
    sums = _write_sums(code, tile, rows, strips, add)
    # A row beyond the edge is the last one again, and so may be stored again.
    for row, own in zip(rows, sums, strict=True):
        for strip, variable in zip(strips, own, strict=True):
            column, total = code.mul(strip, INT64(LANES)), code.load(variable)
            for term in map(INT64, range(2)):
                left = broadcast(code, code.load(tile.row_terms.at(term, row)), LANES)
                right = _load_words(code, tile.column_terms.at(term, column))
                total = code.sub(total, code.mul(left, right))
            count = code.sub(tile.c.shape[1], column) if strip is strips[-1] else None
            bits = code.bitcast(total, ir.VectorType(FLOAT32, LANES))
            instructions.store(code, tile.c.at(row, column), bits, count)


def _write_sums(
    code: Code, tile: _Tile, rows: list[Value], strips: list[Value], add: _AddProducts
) -> list[list[Value]]:
    """The loops over the terms. Gives the variables with the sums, for each row and strip."""
    x, first = tile.x, INT64(0)
    sums = [[cgutils.alloca_once_value(code, _WORDS(None)) for _ in strips] for _ in rows]
    windows = [x.at(code.load(tile.starts.at(row)), first) for row in rows]
    with counted_loop(code, tile.taps.shape[0]) as tap:
        distance = code.mul(code.load(tile.taps.at(tap)), x.strides[0])
        pixels = [advance(code, window, distance) for window in windows]
        tops = [tile.strips.at(strip, code.mul(tap, x.shape[1]), first) for strip in strips]
        with counted_loop(code, x.shape[1]) as word:
            offset = code.mul(word, INT64(LANES))
            rights = [_load_words(code, code.gep(top, [offset])) for top in tops]
            for pixel, own in zip(pixels, sums, strict=True):
                left = broadcast(code, code.load(code.gep(pixel, [word]), align=1), LANES)
                for right, variable in zip(rights, own, strict=True):
                    code.store(add(code, code.load(variable), left, right), variable)
    return sums


def _load_words(code: Code, pointer: Value) -> Value:
    return code.load(code.bitcast(pointer, _WORDS.as_pointer()), align=1)


def _make_product(name: str, add: _AddProducts) -> Callable[..., None]:
    @written()
    def multiply_tile(code: Code, *fields: Value) -> None:
        _write_tile(code, _Tile(*fields), _TILE_STRIPS, add)

    @written()
    def multiply_strip(code: Code, *fields: Value) -> None:
        _write_tile(code, _Tile(*fields), 1, add)

    def multiply(
        c: Matrix,
        x: Words,
        starts: Lengths,
        taps: Lengths,
        strips: Strips,
        row_terms: Words,
        column_terms: Words,
    ) -> None:
        tiled = len(strips) - len(strips) % _TILE_STRIPS
        for first in range(0, len(c), _BLOCK_ROWS):
            end = min(len(c), first + _BLOCK_ROWS)
            for strip in range(0, tiled, _TILE_STRIPS):
                for row in range(first, end, _TILE_ROWS):
                    multiply_tile(c, x, starts, taps, strips, row_terms, column_terms, row, strip)
            for strip in range(tiled, len(strips)):
                for row in range(first, end, _TILE_ROWS):
                    multiply_strip(c, x, starts, taps, strips, row_terms, column_terms, row, strip)

    multiply.__qualname__ = name
    return kernel(multiply)


multiply_quads: Final = _make_product("multiply_quads", add_byte_quads)
"""For unsigned bytes on the left, and signed ones on the right."""
multiply_pairs: Final = _make_product("multiply_pairs", _add_short_pairs)
"""For signed shorts."""


@kernel
def weigh_bytes(y: Sums, x: Bytes, zeros: Bytes, starts: Lengths, taps: Lengths, w: Words) -> None:
    for place in range(len(y)):
        sums, zero = y[place], np.int32(zeros[place, 0])
        for tap in range(len(taps)):
            pixel, weights = x[starts[place] + taps[tap]], w[tap]
            for i in range(len(sums)):
                sums[i] += (np.int32(pixel[i]) - zero) * weights[i]


@kernel
def sum_windows(sums: Sums, x: Bytes, starts: Lengths, taps: Lengths) -> None:
    for place in range(len(starts)):
        for tap in taps:
            pixel, total = x[starts[place] + tap], np.int32(0)
            for i in range(len(pixel)):
                total += np.int32(pixel[i])
            sums[0, place] += total


@written()
def _store_low_bytes(code: Code, row: Array, start: Value, vector: Value) -> None:
    """Write the lowest byte of each lane, also beyond the end of the row."""
    words = code.bitcast(vector, ir.VectorType(INT32, CHAINS))
    low = code.trunc(words, ir.VectorType(ir.IntType(8), CHAINS))
    code.store(low, code.bitcast(row.at(start), low.type.as_pointer()), align=1)


@inlined
def _round_steps(steps: Values, zero: Values) -> Values:
    """Give rint(steps) + zero, within 0 to 255, plus _ROUNDING. NaN counts as the lowest."""
    raised = where(steps > -zero, steps, -zero)
    return where(raised < 255.0 - zero, raised, 255.0 - zero) + _ROUNDING + zero


@kernel
def quantize(y: Bytes, scales: Row, zeros: Row, x: Matrix) -> None:
    """y needs room for CHAINS more bytes after its end."""
    for row in range(len(x)):
        low, high, nans = filled(0.0), filled(0.0), filled(0.0)
        for i in range(0, x.shape[1], CHAINS):
            values = load(x[row], i)
            low, high = where(values < low, values, low), where(values > high, values, high)
            nans = where(abs(values) > -1.0, nans, values)
        below = filled(largest_lane(-low))
        span = filled(largest_lane(high)) + below + filled(sum_lanes(nans))
        scale = where(span > 0.0, span / 255.0, span + 1.0)
        zero = _round_steps(below / scale, filled(0.0)) - _ROUNDING
        store(scales[: row + 1], row, scale)
        store(zeros[: row + 1], row, zero)
        for i in range(0, x.shape[1], CHAINS):
            _store_low_bytes(y[row], i, _round_steps(load(x[row], i) / scale, zero))
