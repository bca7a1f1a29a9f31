"""The exact pass of ViT and DINOv2 gives the same bits, however it is calculated."""

import math
from dataclasses import replace

import numpy as np
import pytest

from compute.exact.float32 import compiled, reference
from compute.exact.transformer import image_encoder, v1
from compute.exact.transformer.architecture import WEIGHT_MAX
from compute.exact.transformer.known import IMAGE_ENCODERS, seeded_tensors
from compute.exact.transformer.sampling import canonical
from compute.exact.transformer.v1 import steps
from compute.exact.transformer.v1.steps import SHORT_MAX, SPAN
from p2p_aios.errors import Invalid
from tests.compute.exact.seeded import definition, each_version, model

pytestmark = pytest.mark.xdist_group("numba")
each_model = pytest.mark.parametrize("sizes", IMAGE_ENCODERS, ids=lambda sizes: sizes.model_type)


def images(side):
    pixels = np.random.default_rng(side).integers(0, 256, (5, side, side, 3), np.uint8)
    pixels[0], pixels[1] = 0, 255
    return pixels


def hard_rows(length):
    """Also those whose products with themselves are as large as they can be."""
    rows = np.random.default_rng(length).normal(size=(37, length))
    rows[0], rows[1], rows[2] = 0, 1, -3
    rows[3:20] = np.arange(length) < np.arange(1, 18)[:, None] ** 2
    rows[20], rows[21] = rows[20] * 1e-30, rows[21] * 1e30
    rows[22, -1] = -1e4
    return steps.round_rows(rows)


@pytest.mark.parametrize("length", [1, 2, 3, SPAN - 1, SPAN, SPAN + 1, 5 * SPAN])
def test_short_products_of_version_1_are_exact(length):
    rows = hard_rows(length)
    shorts, units = steps.shorten(rows)
    whole = shorts.astype(np.int64)
    assert np.abs(whole).max() <= SHORT_MAX
    assert np.add.reduceat(whole**2, range(0, length, SPAN), axis=1).max() < 2**31
    assert (np.abs(whole * units[:, None] - rows) <= units[:, None] * 0.500001).all()
    bias = np.arange(len(rows)) / 3
    product = steps.multiply_short(rows, shorts.astype(float), units, bias)
    assert np.array_equal(product, whole @ whole.T * units[:, None] * units + bias)


@each_version
@each_model
@pytest.mark.parametrize("grid", [1, 2, 7])
def test_neither_batch_nor_kernels_change_a_bit(monkeypatch, form, sizes, grid):
    pixels = images(grid * sizes.patch)
    expected = model(sizes, definition(form)).embed(pixels)
    assert len(np.unique(expected, axis=0)) == len(pixels)
    fast = model(sizes, form)
    assert canonical(fast.embed(pixels[::-1])[::-1]) == canonical(expected)
    monkeypatch.setattr(image_encoder, "BATCH_TOKENS", 1)
    assert canonical(fast.embed(pixels)) == canonical(expected)
    assert fast.embed(pixels[:0]).shape == (0, sizes.embedding_width)


@each_version
@each_model
@pytest.mark.parametrize("factor", [0, 1e-42, 1e-18, 100])
def test_extreme_weights_give_finite_and_equal_results(form, sizes, factor):
    slow, fast = (
        model(sizes, kernels, lambda tensor: tensor * np.float32(factor)).embed(images(10))
        for kernels in (definition(form), form)
    )
    assert np.isfinite(slow).all()
    assert canonical(slow) == canonical(fast)


@each_version
def test_a_wild_weight_is_refused_in_every_tensor(form):
    sizes = replace(IMAGE_ENCODERS[0], layers=1)
    tensors = seeded_tensors(sizes)
    for name, tensor in tensors.items():
        wild = tensor.copy()
        wild.flat[-1] = math.nan
        with pytest.raises(Invalid, match=f"pretrained_unsupported: .*{name}"):
            model(sizes, form, replaced={name: wild})


@pytest.mark.parametrize("kernels", [reference, compiled])
def test_the_largest_weights_overflow_only_in_version_2(kernels):
    def embed(form):
        return model(IMAGE_ENCODERS[0], form, lambda tensor: tensor * (WEIGHT_MAX / 2)).embed(
            images(5)
        )

    assert np.isfinite(embed(v1)).all()
    with pytest.raises(Invalid, match="pass_overflow"):
        embed(kernels)
