"""Finds the tiles that this processor has, and the layout in which it reads weights fastest.

Processors disagree on how many streams they like, and on how far ahead to fetch. So a machine times
the candidates once, and keeps the winner beside its compiled code. No result depends on it.
"""

import time
from contextlib import suppress
from dataclasses import replace
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Final

import numpy as np
from llvmlite.binding import get_host_cpu_name

from compute.exact.compiling import find_code_folder
from compute.exact.float32.compiled import integers
from compute.exact.float32.compiled.instructions import FEATURES
from compute.exact.float32.kernels import aligned
from compute.exact.quantized import layouts
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.quantized.layouts import Layout, TileKind
from compute.exact.quantized.matrix import QuantizedMatrix, count_words
from compute.exact.steps.program import Program
from compute.exact.steps.recording import Recorder

STREAMS: Final = (4, 2, 1)
AHEAD_BYTES: Final = (3072, 6144, 9216, 12288)
"""Of all streams together."""
_SHAPE: Final = (8192, 28672)
"""Of the matrix that is timed. Its 126 MiB exceed a core's caches."""
_ROWS: Final = (1, 4)
"""A step of one chat, and one with drafts."""
_TURNS: Final = 3
_TIMING_S_MAX: Final = 5.0
"""A slow machine chooses among those that it has tried by then."""


def list_tiles() -> list[TileKind]:
    """List the tiles whose instructions this processor has, from the fastest on."""
    are_present = {
        layouts.WIDE_VNNI: integers.HAS_WIDE_VNNI,
        layouts.AVX512: integers.HAS_AVX512,
        layouts.VNNI: integers.HAS_VNNI,
        layouts.AVX2: integers.HAS_AVX2,
    }
    return [tiles for tiles in layouts.TILE_KINDS if are_present.get(tiles, True)]


def list_layouts(tiles: TileKind) -> list[Layout]:
    """List the candidates. The first is used if none can be timed."""
    return [Layout(tiles, count, ahead // count) for count in STREAMS for ahead in AHEAD_BYTES]


@cache
def find_layout(tiles: TileKind) -> Layout:
    """Find the fastest layout for these tiles. If processes time it at once, the first wins."""
    candidates, path = list_layouts(tiles), _find_path(tiles)
    if path is None:
        return candidates[0]
    if kept := _read_layout(path, candidates):
        return kept
    try:
        fastest = time_layouts(candidates)
    except MemoryError:
        return candidates[0]
    if kept := _read_layout(path, candidates):
        return kept
    with suppress(OSError):
        path.write_text(repr(fastest))
    return fastest


def time_layouts(candidates: list[Layout]) -> Layout:
    """Multiply by a large matrix in each layout, and give the one that takes least time."""
    kind, (inputs, outputs), lanes = BLOCK_TYPES["Q4_K"], _SHAPE, candidates[0].tiles.lanes
    blocks = inputs // kind.weights
    words = aligned((outputs * blocks * sum(count_words(kind, 1)),), np.uint32)
    factors = aligned((outputs // lanes, blocks, 2, lanes), np.float16)
    words[:], factors[:] = 1, 1  # Pages that were never written would all be the same one.
    programs = {
        layout: _record(QuantizedMatrix(kind, layout, words, factors, _SHAPE))
        for layout in candidates
    }
    seconds: dict[Layout, list[list[float]]] = {}
    end_s = time.thread_time() + _TIMING_S_MAX
    for layout in candidates * _TURNS:
        if time.thread_time() < end_s:
            turn = [_time(programs[layout], rows) for rows in _ROWS]
            seconds.setdefault(layout, []).append(turn)
    return min(seconds, key=lambda layout: np.min(seconds[layout], axis=0).prod())


def _record(matrix: QuantizedMatrix) -> Program:
    """It claims to have no work, so that it runs in the calling thread alone."""
    recorder = Recorder()
    y = recorder.frozen_linear(recorder.input(matrix.shape[0]), [matrix], None)
    return replace(recorder.finish(y), row_work=0)


def _time(program: Program, rows: int) -> float:
    x, start_s = np.ones((rows, _SHAPE[0]), np.float32), time.thread_time()
    program.run([x])
    return time.thread_time() - start_s


def _find_path(tiles: TileKind) -> Path | None:
    """Machines of several kinds may share the folder."""
    key = sha256(repr((get_host_cpu_name(), sorted(FEATURES), tiles)).encode()).hexdigest()
    folder = find_code_folder(time_layouts)
    return folder and folder / f"layout.{key[:16]}.txt"


def _read_layout(path: Path, candidates: list[Layout]) -> Layout | None:
    """Anything but one of the candidates counts as no file."""
    try:
        kept = path.read_bytes()
    except OSError:
        return None
    return next((layout for layout in candidates if repr(layout).encode() == kept), None)
