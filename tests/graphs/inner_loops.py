"""Prints the lines by which the innermost loops of a gathered product use the stack, for x86."""

import re

import numba
import numpy as np

from compute.exact.float32.compiled.decorators import _OPTIONS
from compute.exact.float32.compiled.tiles import LANES, PANEL_WIDTH, TILE_ROWS
from compute.exact.graph.loops import compiled, gathering


def list_whole_tiles():
    """Compile the kernel anew, since stored code has no assembly."""
    gathering.multiply_windows = numba.njit(gathering.multiply_windows.__wrapped__, **_OPTIONS)
    compiled.matmul(np.ones((20, 20), np.float32), np.ones((20, 20), np.float32))
    (assembly,) = gathering.multiply_windows.inspect_asm().values()
    blocks = re.split(r"\n(?=\.LBB)", assembly)
    return [it for it in blocks if it.count("vfmadd") == TILE_ROWS * PANEL_WIDTH // LANES]


if __name__ == "__main__":
    tiles = list_whole_tiles()
    assert tiles
    print(*(line for tile in tiles for line in tile.splitlines() if "(%rsp)" in line), sep="\n")
