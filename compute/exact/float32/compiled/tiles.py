"""The innermost loops of a product, which keep a tile of the result in registers.

Each lane holds the chain of one value of the result. So the shape of a tile changes no bit.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from llvmlite import ir
from numba.core import cgutils

from compute.exact.float32.compiled.decorators import written
from compute.exact.float32.compiled.instructions import (
    FLOAT32,
    INT64,
    PROCESSOR,
    Array,
    Code,
    Value,
    advance,
    broadcast,
    counted_loop,
    fma,
    load,
    prefetch,
    shuffle,
    store,
)
from compute.exact.float32.kernels import CACHE_LINE_BYTES

LANES: Final = PROCESSOR.lanes
TILE_ROWS: Final = PROCESSOR.tile_rows
PANEL_WIDTH: Final = LANES * PROCESSOR.tile_vectors
ROW_TILE_PANELS: Final = 4
"""A single row takes several panels at once, or each FMA would wait for the one before."""
LINE_TILE_WIDTH: Final = 64
_PREFETCH_ROWS: Final = 16
"""The right factor is fetched so far ahead."""
_LINE_VALUES: Final = CACHE_LINE_BYTES // 4


class _Tile(NamedTuple):
    """The part of c = start + a · panels that begins at a row and a panel."""

    c: Array
    start: Array
    """Like c, or one row for all."""
    a: Array
    """With any strides."""
    panels: Array
    """Or a plain matrix, of which PANEL_WIDTH columns count as a panel."""
    row: Value
    panel: Value


@written()
def multiply_tile(code: Code, *fields: Value) -> None:
    """Calculate a `_Tile` of up to TILE_ROWS rows and one panel, in the least shape that fits."""
    tile = _Tile(*fields)
    rows = code.sub(tile.c.shape[0], tile.row)
    columns = code.sub(tile.c.shape[1], code.mul(tile.panel, INT64(PANEL_WIDTH)))
    for height in _choose_size(code, rows, [TILE_ROWS // 2, TILE_ROWS]):
        for width in _choose_size(code, columns, range(LANES, PANEL_WIDTH + 1, LANES)):
            _write_tile(code, tile, height, width)


@written()
def multiply_row_tile(code: Code, *fields: Value) -> None:
    """Calculate a `_Tile` of one row and ROW_TILE_PANELS whole panels."""
    _write_tile(code, _Tile(*fields), 1, ROW_TILE_PANELS * PANEL_WIDTH)


@written()
def multiply_line_tile(code: Code, *fields: Value) -> None:
    """Calculate a `_Tile` of one row and LINE_TILE_WIDTH columns."""
    _write_tile(code, _Tile(*fields), 1, LINE_TILE_WIDTH)


@written()
def copy_line(code: Code, panel: Array, b: Array, row: Value, first: Value) -> None:
    """panel[row] = b[row, first:], with zeros beyond the edge of b."""
    for offset in map(INT64, range(0, PANEL_WIDTH, _LINE_VALUES)):
        prefetch(code, b.at(code.add(row, INT64(_PREFETCH_ROWS)), code.add(first, offset)))
    for offset in map(INT64, range(0, PANEL_WIDTH, LANES)):
        column = code.add(first, offset)
        vector = load(code, b.at(row, column), LANES, code.sub(b.shape[1], column))
        store(code, panel.at(row, offset), vector)


@written()
def transpose_square(code: Code, panel: Array, b: Array, row: Value, column: Value) -> None:
    """Write the square of LANES at b[row, column] into the panel of b's transpose that holds it."""
    count, lanes = code.sub(b.shape[1], column), range(LANES)
    rows = [b.clamp(code.add(row, INT64(lane))) for lane in lanes]
    lines = [load(code, b.at(own, column), LANES, count) for own in rows]
    for own in rows:
        prefetch(code, b.at(code.add(own, INT64(_PREFETCH_ROWS)), column))
    for size in (1 << level for level in range(LANES.bit_length() - 1)):
        # Swap the two blocks beside the diagonal in each square of twice this size.
        upper = [LANES + lane - size if lane & size else lane for lane in lanes]
        lower = [LANES + lane if lane & size else lane + size for lane in lanes]
        for top in (lane for lane in lanes if not lane & size):
            pair = lines[top], lines[top + size]
            lines[top], lines[top + size] = shuffle(code, *pair, upper), shuffle(code, *pair, lower)
    offset = code.urem(row, INT64(PANEL_WIDTH))
    for lane, line in enumerate(lines):
        store(code, panel.at(code.add(column, INT64(lane)), offset), line)


def _choose_size(code: Code, count: Value, sizes: Sequence[int]) -> Iterator[int]:
    """Open a branch for each size. The least that covers `count` runs, or else the largest."""
    if len(sizes) == 1:
        yield sizes[0]
        return
    with code.if_else(code.icmp_signed("<=", count, INT64(sizes[0]))) as (fits, exceeds):
        with fits:
            yield sizes[0]
        with exceeds:
            yield from _choose_size(code, count, sizes[1:])


def _write_tile(code: Code, tile: _Tile, height: int, width: int) -> None:
    rows = [code.add(tile.row, INT64(number)) for number in range(height)]
    first = code.mul(tile.panel, INT64(PANEL_WIDTH))
    columns = [code.add(first, INT64(offset)) for offset in range(0, width, LANES)]
    for row in rows:
        for column in columns[:: _LINE_VALUES // LANES]:
            prefetch(code, tile.c.at(row, column))
    for row, chains in zip(rows, _write_chains(code, tile, rows, width), strict=True):
        with code.if_then(code.icmp_signed("<", row, tile.c.shape[0]), likely=True):
            for column, chain in zip(columns, chains, strict=True):
                count = code.sub(tile.c.shape[1], column) if column is columns[-1] else None
                before = load(code, tile.start.at(tile.start.clamp(row), column), LANES, count)
                store(code, tile.c.at(row, column), code.fadd(before, code.load(chain)), count)


def _write_chains(code: Code, tile: _Tile, rows: list[Value], width: int) -> list[list[Value]]:
    """The loop over the terms. Gives the variables with the sums, for each row and vector."""
    a, offsets, zero = tile.a, range(0, width, LANES), ir.VectorType(FLOAT32, LANES)(None)
    sums = [[cgutils.alloca_once_value(code, zero) for _ in offsets] for _ in rows]
    lefts = [a.at(a.clamp(row), INT64(0)) for row in rows]
    with counted_loop(code, a.shape[1]) as term:
        rights = []
        for offset in offsets:
            rights.append(load(code, _locate(code, tile, term, offset), LANES))
            if offset % PANEL_WIDTH % _LINE_VALUES == 0:
                prefetch(code, _locate(code, tile, code.add(term, INT64(_PREFETCH_ROWS)), offset))
        distance = code.mul(term, a.strides[1])
        for left, chains in zip(lefts, sums, strict=True):
            factor = broadcast(code, code.load(advance(code, left, distance), align=1), LANES)
            for right, chain in zip(rights, chains, strict=True):
                code.store(fma(code, factor, right, code.load(chain)), chain)
    return sums


def _locate(code: Code, tile: _Tile, term: Value, offset: int) -> Value:
    """A pointer into the right factor, so many columns from the tile's first."""
    if len(tile.panels.shape) == 2:
        first = code.mul(tile.panel, INT64(PANEL_WIDTH))
        return tile.panels.at(term, code.add(first, INT64(offset)))
    panel, column = divmod(offset, PANEL_WIDTH)
    top = tile.panels.at(code.add(tile.panel, INT64(panel)), INT64(0), INT64(column))
    return code.gep(top, [code.mul(term, INT64(PANEL_WIDTH))])
