"""Seeded cases in which compiled steps must give the bits of numpy, on any processor.

`python -m tests.compute.exact.step_cases` runs them all, also in an emulator.
"""

from dataclasses import replace

import numpy as np

from compute.exact.compiling import using_threads
from compute.exact.float32 import compiled, reference
from compute.exact.float32.cached import (
    VALUES,
    Attention,
    CachedHeads,
    CachedPiece,
    CacheLayout,
    KeyHeads,
)
from compute.exact.float32.tape import Node, Tape
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.quantized.matrix import QuantizedMatrix
from compute.exact.steps.recording import Recorder
from compute.exact.steps.tuning import list_tiles
from compute.exact.transformer.known import check_arithmetic
from compute.exact.transformer.known_operations import check_operations
from compute.exact.transformer.known_steps import DECODER_HASHES, are_steps_right, choose_layout
from tests.compute.exact.kernel_cases import Draw, bits, fenced


def draw_blocks(kind, draw, outputs, blocks):
    """Some rows repeat one byte, which gives the largest and smallest codes and scales."""
    raw = draw.random.integers(0, 256, (outputs, blocks * kind.dtype.itemsize), np.uint8)
    for row, byte in zip(raw[1:], (0, 255, 128, 127), strict=False):
        row[:] = byte
    matrix = raw.view(kind.dtype)
    if kind.name == "Q6_K":
        matrix["scales"][1:3] = -128
    if "high_scales" in kind.dtype.names:  # Zeros stand for -32, the largest in size.
        matrix["low_scales"][1:3] = matrix["high_scales"][1:3] = 0
    halves = draw.random.integers(0, 1 << 16, matrix["factors"].shape, np.uint16)
    matrix["factors"] = (halves & 0xFBFF).view(np.float16)
    return matrix


def check_product(kind, seed, layout):
    draw = Draw(seed)
    rows, outputs = draw.one_of((1, 1, 2, 5, 32, 33, 70)), draw.one_of((1, 7, 8, 9, 16, 17, 41))
    blocks = draw.one_of((1, 2, 5))
    x, bias = draw.array(rows, blocks * kind.weights), draw.array(outputs)
    if seed % 3 == 0:
        x[-1] = draw.one_of((1, -1, 0, np.resize([127, 0.5, 1.5, -2.5], x.shape[1])))
    matrix = QuantizedMatrix.of(kind, draw_blocks(kind, draw, outputs, blocks), fenced, layout)
    recorder = Recorder()
    program = recorder.finish(recorder.frozen_linear(recorder.input(x.shape[1]), [matrix], bias))
    result = replace(program, row_work=1 << 30).run([x])
    expected = Tape(reference).frozen_linear(Node(x), [matrix], bias).value
    assert np.array_equal(bits(result), bits(expected)), (kind.name, seed, layout)
    assert not np.isfinite(result[~np.isfinite(x).all(axis=1)]).any()


@np.errstate(all="ignore")
def check_float16():
    """Every float16, the ties between them, and the neighbours of those, go through a cache."""
    halves = np.arange(1 << 16, dtype=np.uint16).view(np.float16).astype(np.float32)
    ties = (halves + np.roll(halves, 1)) / 2
    ties[:4] = 65520, -65520, 1e30, 1e-42
    v = np.concatenate([halves, ties, np.nextafter(ties, np.inf), np.nextafter(ties, -np.inf)])
    layout = CacheLayout((KeyHeads(len(v) // 4096, 4096),), "F16")
    recorder = Recorder(layout)
    x, turns = np.r_[np.zeros(2 * len(v), np.float32), v], np.zeros(4096, np.float32)
    attended = recorder.attend(recorder.input(len(x)), recorder.input(len(turns)), Attention(0))
    heads = CachedHeads(layout, 1)
    [y] = recorder.finish(attended).run([x[None], turns[None]], [CachedPiece(heads, 0, 1)])
    expected = v.astype(np.float16).astype(np.float32)
    stored = heads.list_layers()[0][:, VALUES, :4096].astype(np.float32).ravel()
    assert np.array_equal(bits(stored), bits(expected))
    assert np.array_equal(bits(y), bits(expected + 0))


if __name__ == "__main__":
    with using_threads(2):
        check_arithmetic(3)
        assert all(are_steps_right(2, name) for name in DECODER_HASHES[2])
        check_float16()
        check_operations(is_gguf=False)
        check_operations(is_gguf=True)
        for own in BLOCK_TYPES.values():
            assert choose_layout(own.name).tiles == list_tiles()[0], "the fastest tiles fail"
            for number in range(30):
                check_product(own, number, choose_layout(own.name))
    print(compiled.INSTRUCTIONS)
