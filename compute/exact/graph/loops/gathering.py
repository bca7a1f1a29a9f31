"""Products whose left factor is gathered on the way, a tile's rows at a time.

Tiny values become zero in that strip, which stays in the first cache. So neither `functions.factor`
nor the windows of a convolution take a pass over memory. The sums are those of `Kernels.matmul`.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias

from numba import types

from compute.exact.float32.compiled import instructions, products
from compute.exact.float32.compiled.decorators import (
    Lengths,
    Matrix,
    Panels,
    Row,
    hash_sources,
    kernel,
    subroutine,
    written,
)
from compute.exact.float32.compiled.instructions import INT64, Array, Code, Value
from compute.exact.float32.compiled.products import BLOCK_COLUMNS
from compute.exact.float32.compiled.tiles import (
    PANEL_WIDTH,
    ROW_TILE_PANELS,
    TILE_ROWS,
    multiply_row_tile,
    multiply_tile,
)
from compute.exact.float32.kernels import CHAINS, SUM_BLOCK
from compute.exact.graph.loops import functions

Stacks: TypeAlias = Annotated[Any, types.Array(types.float32, 4, "A", readonly=True)]

STRIP_SHAPE: Final = (TILE_ROWS, SUM_BLOCK + CHAINS)
"""The last vector of a row may reach beyond its terms."""
_Windows: TypeAlias = tuple[Row, Lengths, Lengths, int]
"""The values, the start of each window, the distances of its runs, and their length."""
_Terms: TypeAlias = tuple[int, int, int]
"""The run in which some terms of a window begin, their distance from its start, and their count."""


def _kernel(loop: Callable[..., None]) -> Callable[..., None]:
    return kernel(loop, hash_sources(Path(functions.__file__)))


def _cut_off(code: Code, vector: Value) -> Value:
    """Write `functions.factor`."""
    size = instructions.call(code, f"fabs.v{CHAINS}f32", vector.type, vector)
    is_tiny = code.fcmp_ordered("<", size, vector.type(functions.FACTOR_MIN))
    return code.select(is_tiny, vector.type(None), vector)


@written()
def _copy_run(
    code: Code, strip: Array, done: Value, x: Array, starts: Array, distance: Value, size: Value
) -> None:
    """Copy `size` values of the first windows, and write whole vectors. The last window repeats."""
    # Inlined beside the tiles, its constants would take registers that their sums need with AVX2.
    code.function.attributes.add("noinline")
    rows = [starts.clamp(INT64(row)) for row in range(TILE_ROWS)]
    sources = [x.at(code.add(code.load(starts.at(row)), distance)) for row in rows]
    top, vectors = strip.at(INT64(0), done), code.udiv(size, INT64(CHAINS))

    def copy(vector: Value, count: Value | None) -> None:
        place = code.mul(vector, INT64(CHAINS))
        for row, source in enumerate(sources):
            values = instructions.load(code, code.gep(source, [place]), CHAINS, count)
            target = code.gep(top, [code.add(place, INT64(row * STRIP_SHAPE[1]))])
            instructions.store(code, target, _cut_off(code, values))

    with instructions.counted_loop(code, vectors) as vector:
        copy(vector, None)
    rest = code.urem(size, INT64(CHAINS))
    with code.if_then(code.icmp_unsigned(">", rest, INT64(0))):
        copy(vectors, rest)


@subroutine
def _gather(strip: Matrix, windows: _Windows, first: int, terms: _Terms) -> None:
    x, starts, runs, length = windows
    (run, skipped, count), done = terms, 0
    while done < count:
        size = min(length - skipped, count - done)
        _copy_run(strip, done, x, starts[first:], runs[run] + skipped, size)
        run, skipped, done = run + 1, 0, done + size


@subroutine
def _multiply_block(
    c: Matrix, start: Matrix, windows: _Windows, terms: _Terms, panels: Panels, strip: Matrix
) -> None:
    """Add some terms for some columns."""
    count, left = -(-c.shape[1] // PANEL_WIDTH), strip[:, : terms[2]]
    for row in range(0, len(c), TILE_ROWS):
        _gather(strip, windows, row, terms)
        part, before, panel = c[row:], start[min(row, len(start) - 1) :], 0
        while panel < count:
            if len(part) == 1 and (panel + ROW_TILE_PANELS) * PANEL_WIDTH <= c.shape[1]:
                multiply_row_tile(part, before, left, panels, 0, panel)
                panel += ROW_TILE_PANELS
            else:
                multiply_tile(part, before, left, panels, 0, panel)
                panel += 1


@subroutine
def _pack_factors(room: Panels, b: Matrix) -> None:
    """The values of b are adjacent along one of its axes."""
    if b.strides[1] == b.itemsize:
        products.pack(room, b)
    else:
        products.pack_transpose(room, b.T)
    for panel in range(-(-b.shape[1] // PANEL_WIDTH)):
        _cut_off_panel(room[panel], len(b))


@written()
def _cut_off_panel(code: Code, panel: Array, rows: Value) -> None:
    """The last vector may reach into the next rows, of which a panel of the room has one spare."""
    first, size = panel.at(INT64(0), INT64(0)), code.mul(rows, INT64(PANEL_WIDTH))
    vectors = code.udiv(code.add(size, INT64(CHAINS - 1)), INT64(CHAINS))
    with instructions.counted_loop(code, vectors) as vector:
        place = code.gep(first, [code.mul(vector, INT64(CHAINS))])
        instructions.store(code, place, _cut_off(code, instructions.load(code, place, CHAINS)))


@subroutine
def _multiply(
    c: Matrix,
    bias: Matrix,
    windows: _Windows,
    b: Panels,
    is_packed: bool,
    room: Panels,
    strip: Matrix,
) -> None:
    """b: panels, or else one plain matrix. bias: one row."""
    depth, length = b.shape[1], windows[3]
    for j in range(0, c.shape[1], BLOCK_COLUMNS):
        columns, first = slice(j, j + BLOCK_COLUMNS), j // PANEL_WIDTH
        for k in range(0, depth, SUM_BLOCK):
            terms = k // length, k % length, min(SUM_BLOCK, depth - k)
            if is_packed:
                panels = b[first:, k:]
            else:
                _pack_factors(room, b[0, k : k + SUM_BLOCK, columns])
                panels = room
            before = (c if k else bias)[:, columns]
            _multiply_block(c[:, columns], before, windows, terms, panels, strip)


@_kernel
def multiply_windows(
    c: Matrix,
    bias: Matrix,
    x: Row,
    starts: Lengths,
    runs: Lengths,
    b: Panels,
    is_packed: bool,
    room: Panels,
    strip: Matrix,
) -> None:
    _multiply(c, bias, (x, starts, runs, b.shape[1] // len(runs)), b, is_packed, room, strip)


@_kernel
def multiply_stacks(
    c: Stacks, zeros: Matrix, a: Stacks, starts: Lengths, b: Stacks, room: Panels, strip: Matrix
) -> None:
    """starts: of the rows of a matrix of a, whose values are adjacent. The first is 0."""
    for i in range(c.shape[0]):
        for j in range(c.shape[1]):
            windows = a[i, j, 0], starts, starts[:1], a.shape[3]
            _multiply(c[i, j], zeros, windows, b[i, j:], False, room, strip)
