"""The `Kernels` in machine code, with the bits of the reference.

This file checks the shapes, because the loops trust them, and divides the work among `threads`.
The loops are in `rows`, `products` and `heads`. They stand on `vectors` and `tiles`, which are made
of `instructions`, and are compiled by the `decorators`.
"""

from collections.abc import Callable, Sequence
from functools import cache
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.compiling import count_threads
from compute.exact.float32 import reference
from compute.exact.float32.compiled import heads, products, rows
from compute.exact.float32.compiled.instructions import PROCESSOR
from compute.exact.float32.compiled.threads import spread
from compute.exact.float32.compiled.tiles import PANEL_WIDTH, TILE_ROWS
from compute.exact.float32.kernels import QUERY_BLOCK, AdamStep, Allocate, Packed, aligned
from compute.exact.float32.modes import check_modes
from compute.exact.quantize import Float32s, Int64s
from p2p_aios.errors import invariant

INSTRUCTIONS = PROCESSOR.name

_VALUE_WORK: Final = 48
"""A value of a loop over rows takes about as long as so many multiply-adds of a product."""
_READING_WORK: Final = 8
"""The same for fetching a value of a factor from memory."""
_THREAD_ROWS_MIN: Final = 128
"""For fewer rows, it does not pay that each thread reads all of a wide right factor."""


def pack(b: npt.NDArray[Any], allocate: Allocate | None = None) -> Packed:
    check_modes()
    if b.dtype == np.float16 and not _reads_float16():
        b = b.astype(np.float32)
    return Packed.of(b, PANEL_WIDTH, allocate)


def matmul(a: Float32s, b: Float32s | Packed, bias: Float32s | None = None) -> Float32s:
    c = _empty(len(a), b.shape[1])
    start = np.zeros(b.shape[1], np.float32) if bias is None else _readable(bias, c.shape[1:])
    _multiply(c, start[np.newaxis], a, b)
    return c


def add_product(total: Float32s, a: Float32s, b: Float32s | Packed) -> None:
    _check_writable(total, (len(a), b.shape[1]))
    _multiply(total, total, a, b)


def dot(a: Float32s, b: Float32s) -> float:
    invariant(a.shape == b.shape, "the factors have one shape")
    return float(rows.dot(a.ravel(), b.ravel()))


def sum_rows(x: Float32s, lengths: Sequence[int]) -> Float32s:
    totals = np.zeros((len(lengths), x.shape[1]), np.float32)
    rows.sum_rows(totals, _readable(x, x.shape), _checked_lengths(lengths, len(x)))
    return totals


def norm(x: Float32s, gain: Float32s, bias: Float32s | None, epsilon: float) -> Float32s:
    gain = _readable(gain, x.shape[1:])
    shift = gain if bias is None else _readable(bias, gain.shape)
    return _map_rows(rows.norm, [x], gain, shift, bias is not None, epsilon)


def norm_gradient(
    x: Float32s, g: Float32s, gain: Float32s, is_centered: bool, epsilon: float
) -> Float32s:
    return _map_rows(rows.norm_gradient, [x, g], _readable(gain, x.shape[1:]), is_centered, epsilon)


def relu(x: Float32s) -> Float32s:
    return _map_rows(rows.relu, [x])


def relu_gradient(x: Float32s, g: Float32s) -> Float32s:
    return _map_rows(rows.relu_gradient, [x, g])


def gelu(x: Float32s) -> Float32s:
    return _map_rows(rows.gelu, [x])


def gelu_gradient(x: Float32s, g: Float32s) -> Float32s:
    return _map_rows(rows.gelu_gradient, [x, g])


def swiglu(x: Float32s) -> Float32s:
    return _map_rows(rows.swiglu, _halves(x))


def swiglu_gradient(x: Float32s, g: Float32s) -> Float32s:
    dx, inputs = _empty(*x.shape), [_readable(part, g.shape) for part in (*_halves(x), g)]
    _spread_rows(rows.swiglu_gradient, [*_halves(dx), *inputs])
    return dx


def softmax(x: Float32s) -> tuple[Float32s, Float32s]:
    y, totals = _empty(*x.shape), _empty(len(x), 1)
    _spread_rows(rows.softmax, [y, totals, _readable(x, x.shape)])
    return y, totals[:, 0]


def cross_entropy(logits: Float32s, labels: Int64s) -> tuple[Float32s, Float32s]:
    return reference.cross_entropy(logits, labels, softmax)


def rotate(x: Float32s, cos: Float32s, sin: Float32s) -> None:
    shape = len(x), cos.shape[1]
    invariant(x.shape[1] % (2 * shape[1]) == 0, "a row consists of whole heads")
    _check_writable(x, x.shape)
    _spread_rows(rows.rotate, [x, _readable(cos, shape), _readable(sin, shape)])


def attention(
    q: Float32s, k: Float32s, v: Float32s, lengths: Sequence[int], head_width: int, is_causal: bool
) -> Float32s:
    inputs, y = _checked_heads(q, k, v, head_width), _empty(*q.shape)
    layout = _checked_lengths(lengths, len(q)), head_width, is_causal
    longest = max(lengths, default=0) + len(k) - len(q)
    zeros = np.zeros((1, max(longest, head_width)), np.float32)

    def attend(part: slice) -> None:
        room = _empty(min(heads.FORWARD_BLOCK, len(q)), longest), products.scratch.room
        heads.attend(y, *inputs, *layout, part.start, part.stop, zeros, *room)

    work = q.size * (2 * longest + _VALUE_WORK) + k.size * _VALUE_WORK
    spread(attend, len(lengths) * q.shape[1] // head_width, work)
    return y


def attention_gradient(
    q: Float32s,
    k: Float32s,
    v: Float32s,
    g: Float32s,
    lengths: Sequence[int],
    head_width: int,
    is_causal: bool,
) -> Float32s:
    invariant(len(k) == len(q), "no token is cached")
    inputs = *_checked_heads(q, k, v, head_width), _readable(g, q.shape)
    layout = _checked_lengths(lengths, len(q)), head_width, is_causal
    gradients = np.zeros((len(q), q.shape[1] + 2 * k.shape[1]), np.float32)
    outputs = gradients[:, : q.shape[1]], *_halves(gradients[:, q.shape[1] :])
    longest = max(lengths, default=0)
    zeros = np.zeros((1, max(longest, head_width)), np.float32)

    def attend(part: slice) -> None:
        room = _empty(QUERY_BLOCK, longest), _empty(QUERY_BLOCK, longest), products.scratch.room
        heads.attend_backward(*outputs, *inputs, *layout, part.start, part.stop, zeros, *room)

    spread(attend, len(lengths) * k.shape[1] // head_width, 5 * q.size * (longest + _VALUE_WORK))
    return gradients


def adamw(w: Float32s, m: Float32s, v: Float32s, g: Float32s, step: AdamStep) -> None:
    state = [x.reshape(-1, copy=False) for x in (w, m, v)]
    for x in state:
        _check_writable(x, (g.size,))
    _spread_rows(rows.adamw, [*state, g.ravel()], *step)


@cache
def _reads_float16() -> bool:
    """Test the loops for float16 when a model needs them, so that others need not compile them."""
    b = (np.arange(200 * 200) * 7919 & 0xFBFF).astype(np.uint16).view(np.float16).reshape(200, 200)
    packed, wide = Packed.of(b, PANEL_WIDTH, None), b.astype(np.float32)
    return all(
        np.array_equal(matmul(wide[:height], short), matmul(wide[:height], plain))
        for height in (1, 2, 13, 200)
        for short, plain in ((packed, wide), (packed.T, wide.T))
    )


def _multiply(c: Float32s, start: Float32s, a: Float32s, b: Float32s | Packed) -> None:
    """Threads divide the rows, as in the other loops, so that these stay in the cache of a core."""
    (height, depth), width = a.shape, b.shape[1]
    invariant(depth == b.shape[0], "the factors fit each other")
    if isinstance(b, Packed):
        invariant(b.panels.shape[2] == PANEL_WIDTH, "these kernels have packed the factor")
    elif b.itemsize not in b.strides:
        b = b.copy()

    def some_rows(part: slice) -> None:
        _multiply_columns(c[part], c[part] if start is c else start, a[part], b, slice(0, width))

    def some_columns(part: slice) -> None:
        _multiply_columns(c[:, part], start[:, part], a, b, part)

    work = (height + _READING_WORK) * (width + _READING_WORK) * (depth + _READING_WORK)
    if depth == 0:
        c[:] = start
    elif (threads := count_threads(work)) == 1:
        _multiply_columns(c, start, a, b, slice(0, width))
    elif height > min(width, threads * _THREAD_ROWS_MIN):
        spread(some_rows, height, work, TILE_ROWS)
    else:
        spread(some_columns, width, work, PANEL_WIDTH)


def _multiply_columns(
    c: Float32s, start: Float32s, a: Float32s, b: Float32s | Packed, columns: slice
) -> None:
    """c = start + a · b[:, columns]."""
    room = products.scratch.room
    if not isinstance(b, Packed):
        products.by_matrix(c, start, a, b[:, columns], room)
        return
    loops = products.LOOPS[b.type_name]
    panels = b.panels.view(loops.seen_as)
    if b.is_transposed:
        loops.by_transpose(c, start, a, panels[:, columns], room)
    else:
        own = slice(columns.start // PANEL_WIDTH, -(-columns.stop // PANEL_WIDTH))
        loops.by_panels(c, start, a, panels[own], room)


def _map_rows(loop: Callable[..., None], inputs: Sequence[Float32s], *shared: Any) -> Float32s:
    """Run a loop whose inputs and result have one shape."""
    result = _empty(*inputs[0].shape)
    _spread_rows(loop, [result, *[_readable(x, result.shape) for x in inputs]], *shared)
    return result


def _spread_rows(loop: Callable[..., None], divided: list[Float32s], *shared: Any) -> None:
    count, work = len(divided[0]), divided[0].size * _VALUE_WORK
    spread(lambda part: loop(*[x[part] for x in divided], *shared), count, work)


def _empty(height: int, width: int) -> Float32s:
    """For a few rows, aligning takes more time than it saves."""
    return aligned((height, width)) if height > TILE_ROWS else np.empty((height, width), np.float32)


def _halves(x: Float32s) -> tuple[Float32s, Float32s]:
    middle = x.shape[1] // 2
    return x[:, :middle], x[:, middle:]


def _readable(x: Float32s, shape: tuple[int, ...]) -> Float32s:
    """The array, or a copy in which the values of a row are adjacent."""
    invariant(x.shape == shape, "the arrays of a kernel fit each other")
    return x if x.strides[-1] == x.itemsize else x.copy()


def _check_writable(x: Float32s, shape: tuple[int, ...]) -> None:
    is_adjacent = x.strides[-1] == x.itemsize or x.shape[-1] == 1 or x.size == 0
    invariant(x.shape == shape and is_adjacent and x.flags.writeable, "the result can be written")


def _checked_lengths(lengths: Sequence[int], total: int) -> Int64s:
    invariant(sum(lengths) == total and min(lengths, default=0) >= 0, "the lengths cover the rows")
    return np.array(lengths, np.int64)


def _checked_heads(
    q: Float32s, k: Float32s, v: Float32s, width: int
) -> tuple[Float32s, Float32s, Float32s]:
    are_whole = width > 0 and k.shape[1] % width == 0 and q.shape[1] % k.shape[1] == 0
    invariant(are_whole and len(k) >= len(q), "each query has a key")
    return _readable(q, q.shape), _readable(k, k.shape), _readable(v, k.shape)
