"""The products of short rows in `reference`, with the processor's 16-bit multiplications.

Numba does not find those instructions in a loop, so the innermost one is written as vectors of
LLVM. It names no instruction, and so compiles for every processor. No sum can overflow: see SPAN.
"""

from typing import Any, Final

import numpy as np
from llvmlite import ir  # type: ignore[import-untyped]
from numba import types
from numba.core import cgutils
from numba.core.registry import cpu_target
from numba.extending import intrinsic

from compute.exact.compiling import compiled
from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import BOUND_MIN, SHORT_MAX, SPAN, SPAN_NORM_MAX
from compute.exact.transformer.layers import Shorts

_FEATURES: Final = cpu_target.target_context.codegen().magic_tuple()[2]
TILE_ROWS: Final = 8 if "+avx512bw" in _FEATURES else 3
"""The sums of a tile must fit into the registers. No result depends on its size."""
TILE_OUTPUTS: Final = 32
_PAIRS: Final = SPAN // 2


def shorten(x: Float64s) -> tuple[Shorts, Float64s]:
    shorts = np.empty(x.shape, np.int16)
    return shorts, _shorten(x, shorts)


def store_short(weights: Shorts) -> Shorts:
    """(tiles, pairs of inputs, TILE_OUTPUTS, 2), filled up with zeros."""
    whole = np.pad(weights, [(0, -len(weights) % TILE_OUTPUTS), (0, weights.shape[1] % 2)])
    tiles = whole.reshape(-1, TILE_OUTPUTS, whole.shape[1] // 2, 2).swapaxes(1, 2)
    # A vector that lies across two lines of the cache takes two loads.
    room = np.empty(tiles.size + TILE_OUTPUTS, np.int16)
    stored = room[-room.ctypes.data % 64 // 2 :][: tiles.size].reshape(tiles.shape)
    stored[:] = tiles
    return stored


def multiply_short(x: Float64s, weights: Shorts, units: Float64s, bias: Float64s) -> Float64s:
    shorts = np.zeros((len(x) + -len(x) % TILE_ROWS, 2 * weights.shape[1]), np.int16)
    y = np.empty((len(x), len(units)))
    _multiply(shorts, _shorten(x, shorts), weights, units, bias, y)
    return y


@compiled
def _shorten(x: Float64s, shorts: Shorts) -> Float64s:
    units = np.empty(len(x))
    for token in range(len(x)):
        row, short = x[token], shorts[token]
        top, squares = _extremes(row)
        factor = min(SHORT_MAX / top, SPAN_NORM_MAX / np.sqrt(squares))
        for i in range(len(row)):
            short[i] = np.int32(np.rint(row[i] * factor))
        units[token] = 1 / factor
    return units


def _find_extremes(row: Float64s) -> tuple[float, float]:
    """The largest absolute value, and the largest sum of squares of a span. Both are exact."""
    top, squares = np.float64(BOUND_MIN).view(np.int64), BOUND_MIN * BOUND_MIN
    for start in range(0, len(row), SPAN):
        span, total = row[start : start + SPAN], 0.0
        for i in range(len(span)):
            top = max(top, np.float64(abs(span[i])).view(np.int64))  # as in `compiled._bound`
            total += span[i] * span[i]
        squares = max(squares, total)
    return float(np.int64(top).view(np.float64)), squares


_extremes: Final = compiled(_find_extremes, fastmath=True)


@compiled
def _multiply(
    x: Shorts, x_units: Float64s, weights: Shorts, units: Float64s, bias: Float64s, y: Float64s
) -> None:
    totals, pairs = np.empty((TILE_ROWS, TILE_OUTPUTS)), weights.shape[1]
    for tile in range(len(weights)):
        own = slice(tile * TILE_OUTPUTS, (tile + 1) * TILE_OUTPUTS)
        own_units, own_bias = units[own], bias[own]
        for first in range(0, len(y), TILE_ROWS):
            totals[:] = 0.0
            for pair in range(0, pairs, _PAIRS):
                _add_span(totals, x, weights, first, tile, pair, min(pairs, pair + _PAIRS))
            for row in range(min(TILE_ROWS, len(y) - first)):
                out, unit = y[first + row][own], x_units[first + row]
                for i in range(len(out)):
                    out[i] = totals[row, i] * unit * own_units[i] + own_bias[i]


@intrinsic
def _add_span(_, totals, x, weights, first, tile, start, end):  # type: ignore[no-untyped-def]
    """Add to `totals` the products of the rows from `first` with a tile, over these pairs."""
    return types.void(totals, x, weights, first, tile, start, end), _write_span


def _write_span(context: Any, code: Any, signature: Any, arguments: Any) -> None:
    short, word, count = ir.IntType(16), ir.IntType(32), TILE_OUTPUTS
    sums_type, reals = ir.VectorType(word, count), ir.VectorType(ir.DoubleType(), count)
    shorts, words = ir.VectorType(short, 2 * count), ir.VectorType(word, 2 * count)
    first, tile, start, end = arguments[3:]
    whole = first.type

    def at(number: int, kind: Any, *place: Any) -> Any:
        array = context.make_array(signature.args[number])(context, code, arguments[number])
        pointer = cgutils.get_item_pointer(context, code, signature.args[number], array, place)
        return code.bitcast(pointer, kind.as_pointer())

    def pick(vector: Any, lanes: Any) -> Any:
        return code.shuffle_vector(vector, vector, sums_type([word(lane) for lane in lanes]))

    sums = [cgutils.alloca_once_value(code, sums_type(None)) for _ in range(TILE_ROWS)]
    with cgutils.for_range(code, end, start) as loop:
        pair = loop.index
        own = code.sext(code.load(at(2, shorts, tile, pair, whole(0), whole(0)), align=2), words)
        for row, total in enumerate(sums):
            both = code.load(
                at(1, word, code.add(first, whole(row)), code.add(pair, pair)), align=2
            )
            spread = pick(code.insert_element(sums_type(None), both, word(0)), [0] * count)
            products = code.mul(code.sext(code.bitcast(spread, shorts), words), own)
            paired = code.add(*(pick(products, range(n, 2 * count, 2)) for n in (0, 1)))
            code.store(code.add(code.load(total), paired), total)
    for row, total in enumerate(sums):
        place = at(0, reals, whole(row), whole(0))
        added = code.fadd(code.load(place, align=8), code.sitofp(code.load(total), reals))
        code.store(added, place, align=8)
