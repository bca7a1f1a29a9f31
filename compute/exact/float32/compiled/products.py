"""Divides c = start + a · b into blocks that stay in the caches (Goto and van de Geijn 2008).

Tiles read b in panels of float32. A block of any other b is first copied into `room`, which belongs
to the thread. `start` is c itself, or one row for all.
"""

import threading
from typing import Final

from compute.exact.float32.compiled.decorators import (
    Matrix,
    Panels,
    ShortPanels,
    kernel,
    subroutine,
)
from compute.exact.float32.compiled.instructions import PROCESSOR
from compute.exact.float32.compiled.tiles import (
    LANES,
    PANEL_WIDTH,
    ROW_TILE_PANELS,
    TILE_ROWS,
    copy_line,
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
"""With fewer rows, tiles that widen bfloat16 as they read it are faster than a copy."""


class _Scratch(threading.local):
    def __init__(self) -> None:
        # The spare row keeps the panels from competing for the same sets of the cache.
        self.room = aligned((_BLOCK_PANELS + 1, SUM_BLOCK + 1, PANEL_WIDTH))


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
by_panels = kernel(multiply_panels)


@kernel
def by_short_panels(c: Matrix, start: Matrix, a: Matrix, b: ShortPanels, room: Panels) -> None:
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


by_transposed_panels = kernel(_by_transpose)
by_transposed_short_panels = kernel(_by_transpose, b=ShortPanels)
