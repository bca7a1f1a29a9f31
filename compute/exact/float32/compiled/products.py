"""Divides c = start + a · b into blocks that stay in the caches (Goto and van de Geijn 2008).

Tiles read b in panels of float32. A block of any other b is first copied into `room`, which belongs
to the thread. `start` is c itself, or one row for all.
"""

import threading
from collections.abc import Callable
from typing import Final, NamedTuple

from compute.exact.float32.compiled.decorators import (
    HalfPanels,
    Matrix,
    Panels,
    ShortPanels,
    kernel,
    subroutine,
)
from compute.exact.float32.compiled.instructions import PROCESSOR
from compute.exact.float32.compiled.tiles import (
    LANES,
    LINE_TILE_WIDTH,
    PANEL_WIDTH,
    ROW_TILE_PANELS,
    TILE_ROWS,
    copy_line,
    multiply_line_tile,
    multiply_row_tile,
    multiply_tile,
    transpose_square,
)
from compute.exact.float32.kernels import SUM_BLOCK, aligned

BLOCK_COLUMNS: Final = PROCESSOR.block_columns
_BLOCK_PANELS: Final = BLOCK_COLUMNS // PANEL_WIDTH
"""A multiple of ROW_TILE_PANELS. `room` has one more, for a strip of a."""
_STRIP_ROWS: Final = PANEL_WIDTH // TILE_ROWS * TILE_ROWS
_WIDENED_ROWS_MIN: Final = 64
"""With fewer rows, tiles that widen short floats as they read them are faster than a copy."""
ROOM_SHAPE: Final = (_BLOCK_PANELS + 1, SUM_BLOCK + 1, PANEL_WIDTH)
"""The spare row keeps the panels from competing for the same sets of the cache."""


class _Scratch(threading.local):
    def __init__(self) -> None:
        self.room = aligned(ROOM_SHAPE)


scratch: Final = _Scratch()


@subroutine
def pack(panels: Panels, b: Matrix) -> None:
    for row in range(len(b)):
        for panel in range(-(-b.shape[1] // PANEL_WIDTH)):
            copy_line(panels[panel], b, row, panel * PANEL_WIDTH)


@subroutine
def pack_transpose(panels: Panels, b: Matrix) -> None:
    for row in range(0, len(b), LANES):
        for column in range(0, b.shape[1], LANES):
            transpose_square(panels[row // PANEL_WIDTH], b, row, column)


@subroutine
def multiply_panels(c: Matrix, start: Matrix, a: Matrix, panels: Panels) -> None:
    """The panels may have more rows and columns than are needed."""
    count = -(-c.shape[1] // PANEL_WIDTH)
    step = ROW_TILE_PANELS if len(c) <= TILE_ROWS else _BLOCK_PANELS
    for first in range(0, count, step):
        end = min(count, first + step)
        for k in range(0, a.shape[1], SUM_BLOCK):
            before, left, right = c if k else start, a[:, k : k + SUM_BLOCK], panels[:, k:]
            for row in range(0, len(c), TILE_ROWS):
                panel = first
                while panel < end:
                    if row == len(c) - 1 and (panel + ROW_TILE_PANELS) * PANEL_WIDTH <= c.shape[1]:
                        multiply_row_tile(c, before, left, right, row, panel)
                        panel += ROW_TILE_PANELS
                    else:
                        multiply_tile(c, before, left, right, row, panel)
                        panel += 1


@subroutine
def multiply(c: Matrix, start: Matrix, a: Matrix, b: Matrix, room: Panels) -> None:
    """The values of b are adjacent along one of its axes."""
    for j in range(0, c.shape[1], BLOCK_COLUMNS):
        columns = slice(j, j + BLOCK_COLUMNS)
        for k in range(0, len(b), SUM_BLOCK):
            terms = slice(k, k + SUM_BLOCK)
            if b.strides[1] == b.itemsize:
                pack(room, b[terms, columns])
            else:
                pack_transpose(room, b[terms, columns].T)
            part, before, left = c[:, columns], (c if k else start)[:, columns], a[:, terms]
            if a.strides[0] != a.itemsize or part.shape[1] <= PANEL_WIDTH:
                multiply_panels(part, before, left, room)
                continue
            # The terms of a transposed a lie far apart, and would evict each other from the cache.
            for row in range(0, len(c), _STRIP_ROWS):
                rows, strip = slice(row, row + _STRIP_ROWS), room[-1, : left.shape[1]].T
                pack(room[-1:], left[row : row + PANEL_WIDTH].T)
                multiply_panels(part[rows], before[min(row, len(before) - 1) :], strip, room)


by_matrix = kernel(multiply)


@subroutine
def multiply_in_place(c: Matrix, start: Matrix, a: Matrix, b: Matrix) -> None:
    """For a narrow b, which needs no panels. A whole vector is read at the end of its rows."""
    for k in range(0, a.shape[1], SUM_BLOCK):
        before, left, right = c if k else start, a[:, k : k + SUM_BLOCK], b[k:]
        if len(c) == 1 and c.shape[1] % LINE_TILE_WIDTH == 0:
            for j in range(0, c.shape[1], LINE_TILE_WIDTH):
                multiply_line_tile(c[:, j:], before[:, j:], left, right[:, j:], 0, 0)
            continue
        for row in range(0, len(c), TILE_ROWS):
            for panel in range(-(-c.shape[1] // PANEL_WIDTH)):
                multiply_tile(c, before, left, right, row, panel)


def _by_panels(c: Matrix, start: Matrix, a: Matrix, b: Panels, _room: Panels) -> None:
    multiply_panels(c, start, a, b)


@subroutine
def multiply_short_panels(
    c: Matrix, start: Matrix, a: Matrix, b: ShortPanels, room: Panels
) -> None:
    if len(c) < _WIDENED_ROWS_MIN:
        multiply_panels(c, start, a, b)
        return
    for j in range(0, c.shape[1], BLOCK_COLUMNS):
        columns, first = slice(j, j + BLOCK_COLUMNS), j // PANEL_WIDTH
        for k in range(0, a.shape[1], SUM_BLOCK):
            terms = slice(k, k + SUM_BLOCK)
            for panel in range(min(_BLOCK_PANELS, len(b) - first)):
                pack(room[panel:], b[first + panel, terms])
            multiply_panels(c[:, columns], (c if k else start)[:, columns], a[:, terms], room)


def _by_transpose(c: Matrix, start: Matrix, a: Matrix, b: Panels, room: Panels) -> None:
    for j in range(0, c.shape[1], BLOCK_COLUMNS):
        columns = slice(j, j + BLOCK_COLUMNS)
        for k in range(0, a.shape[1], SUM_BLOCK):
            left = a[:, k : k + SUM_BLOCK]
            for term in range(0, left.shape[1], PANEL_WIDTH):
                pack_transpose(room[:, term:], b[(k + term) // PANEL_WIDTH, columns])
            multiply_panels(c[:, columns], (c if k else start)[:, columns], left, room)


class PanelLoops(NamedTuple):
    """The kernels for a packed matrix of one type."""

    seen_as: str
    by_panels: Callable[..., None]
    by_transpose: Callable[..., None]


LOOPS: Final = {
    "F32": PanelLoops("float32", kernel(_by_panels), kernel(_by_transpose)),
    "BF16": PanelLoops(
        "uint16", kernel(multiply_short_panels), kernel(_by_transpose, b=ShortPanels)
    ),
    "F16": PanelLoops(
        "int16", kernel(multiply_short_panels, b=HalfPanels), kernel(_by_transpose, b=HalfPanels)
    ),
}
