"""Quantized weights mean what they do in GGUF, and their products have the bits of numpy."""

import gguf
import numpy as np
import pytest

from compute.exact.compiling import using_threads
from compute.exact.quantized import reference
from compute.exact.quantized.blocks import BLOCK_TYPES, block_type_of, dequantize
from compute.exact.quantized.layouts import AVX2, AVX512, TILE_KINDS, Layout
from compute.exact.quantized.matrix import QuantizedMatrix
from compute.exact.steps.tuning import STREAMS
from compute.exact.transformer.layers import read_tensor
from compute.exact.transformer.seeded import seeded_blocks
from p2p_aios.errors import Invalid
from tests.compute.exact.kernel_cases import Draw, bits
from tests.compute.exact.step_cases import check_product, draw_blocks

pytestmark = [
    pytest.mark.xdist_group("steps"),
    pytest.mark.parametrize("kind", BLOCK_TYPES.values(), ids=list(BLOCK_TYPES)),
]


def test_weights_are_those_of_the_gguf_package(kind):
    blocks = draw_blocks(kind, Draw(0), 41, 3)
    expected = gguf.quants.dequantize(blocks.view(np.uint8), gguf.GGMLQuantizationType[kind.name])
    assert np.array_equal(dequantize(kind, blocks), expected)
    assert block_type_of(blocks) is kind


@pytest.mark.parametrize("streams", STREAMS)
@pytest.mark.parametrize("tiles", [AVX2, AVX512], ids=["8", "16"])
def test_a_matrix_keeps_its_bytes_and_their_number(kind, tiles, streams):
    blocks = draw_blocks(kind, Draw(0), 48, 3)
    matrix = QuantizedMatrix.of(kind, blocks, layout=Layout(tiles, streams))
    assert matrix.words.nbytes + matrix.factors.nbytes == blocks.nbytes
    assert matrix.blocks(np.arange(48)).tobytes() == blocks.tobytes()
    some = np.array([39, 2, 2])
    assert np.array_equal(bits(matrix.columns(some)), bits(dequantize(kind, blocks[some])))


def test_a_product_is_within_a_percent_of_that_of_floats(kind):
    blocks, x = seeded_blocks("w", (50, 512), kind), Draw(0).array(20, 512)
    expected = x.astype(np.float64) @ dequantize(kind, blocks).T
    error = reference.multiply(x, kind, blocks) - expected
    assert np.linalg.norm(error) < 0.01 * np.linalg.norm(expected)


@pytest.mark.parametrize("tiles", TILE_KINDS, ids=lambda tiles: tiles.name)
def test_compiled_products_give_the_bits_of_the_reference(kind, tiles):
    """Tiles run on any processor. The cases take turns with the numbers of streams."""
    turn = list(BLOCK_TYPES).index(kind.name) + TILE_KINDS.index(tiles)
    layout = Layout(tiles, STREAMS[turn % len(STREAMS)])
    for seed in range(60):
        with using_threads(1 + seed % 2 * 2):
            check_product(kind, seed, layout)


@pytest.mark.parametrize("value", [np.nan, np.inf, -np.inf])
def test_a_factor_that_is_not_finite_is_refused(kind, value):
    blocks = seeded_blocks("w", (3, 512), kind)
    blocks["factors"][-1, -1, -1] = value
    with pytest.raises(Invalid, match=r"pretrained_unsupported: .*lm_head"):
        read_tensor(lambda _: blocks, "lm_head")
