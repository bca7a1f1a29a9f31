"""The exact pass of ViT and DINOv2 gives the same bits, however it is calculated."""

import math
import os
import platform
import subprocess
import sys
from dataclasses import replace

import numpy as np
import pytest

from compute.exact.transformer import compiled, image_encoder, known, reference
from compute.exact.transformer.architecture import SHORT_MAX, SPAN, WEIGHT_MAX
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.known import IMAGE_ENCODERS, seeded_tensors
from compute.exact.transformer.sampling import canonical
from p2p_aios.errors import Invalid, Unavailable
from tests.sources import ROOT

pytestmark = pytest.mark.xdist_group("numba")
VERSION_1 = "c4054c92994a8965f75f1493aa43b8aac968c054fd64dc18f1f281c831ee701d"
both = pytest.mark.parametrize("kernels", [reference, compiled], ids=["numpy", "compiled"])
each_model = pytest.mark.parametrize("sizes", IMAGE_ENCODERS, ids=lambda sizes: sizes.model_type)


def model(sizes, kernels=reference, change=lambda tensor: tensor):
    tensors = seeded_tensors(sizes)
    return ImageEncoder(sizes, lambda name: change(tensors[name]), kernels)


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
    return reference.round_rows(rows)


@both
def test_the_known_hash_never_changes(kernels):
    assert known.image_hash(kernels) == known.KNOWN_IMAGE_HASH == VERSION_1


@pytest.mark.slow
@pytest.mark.skipif(platform.machine() != "x86_64", reason="it names processors of this kind")
def test_an_old_processor_gives_the_known_hash(tmp_path):
    code = (
        "from compute.exact.transformer import compiled, known, reference;"
        "print(known.image_hash(reference), known.image_hash(compiled))"
    )
    old = {"NUMBA_CPU_NAME": "generic", "NUMBA_CACHE_DIR": str(tmp_path)}
    old |= {"OPENBLAS_CORETYPE": "Prescott", "OPENBLAS_NUM_THREADS": "2"}
    printed = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, env=os.environ | old)
    assert printed.decode().split() == [VERSION_1] * 2


@both
@pytest.mark.parametrize("length", [1, 2, 3, SPAN - 1, SPAN, SPAN + 1, 5 * SPAN])
def test_short_products_are_exact_and_their_spans_fit_into_int32(kernels, length):
    rows = hard_rows(length)
    shorts, units = kernels.shorten(rows)
    assert np.array_equal(shorts, reference.shorten(rows)[0])
    whole = shorts.astype(np.int64)
    assert np.abs(whole).max() <= SHORT_MAX
    assert np.add.reduceat(whole**2, range(0, length, SPAN), axis=1).max() < 2**31
    assert (np.abs(whole * units[:, None] - rows) <= units[:, None] * 0.500001).all()
    bias = np.arange(len(rows)) / 3
    product = kernels.multiply_short(rows, kernels.store_short(shorts), units, bias)
    assert np.array_equal(product, whole @ whole.T * units[:, None] * units + bias)


@each_model
@pytest.mark.parametrize("grid", [1, 2, 9])
def test_neither_batch_nor_kernels_change_a_bit(monkeypatch, sizes, grid):
    pixels = images(grid * sizes.patch)
    expected = model(sizes).embed(pixels)
    assert len(np.unique(expected, axis=0)) == len(pixels)
    fast = model(sizes, compiled)
    assert canonical(fast.embed(pixels[::-1])[::-1]) == canonical(expected)
    monkeypatch.setattr(image_encoder, "BATCH_TOKENS", 1)
    assert canonical(fast.embed(pixels)) == canonical(expected)
    assert fast.embed(pixels[:0]).shape == (0, sizes.embedding_width)


@each_model
@pytest.mark.parametrize("factor", [0, 1e-42, 1e-18, WEIGHT_MAX / 2])
def test_extreme_weights_give_finite_and_equal_results(sizes, factor):
    slow, fast = (
        model(sizes, kernels, lambda tensor: tensor * np.float32(factor)).embed(images(20))
        for kernels in (reference, compiled)
    )
    assert np.isfinite(slow).all()
    assert canonical(slow) == canonical(fast)


def test_a_wild_weight_is_refused_in_every_tensor():
    sizes = replace(IMAGE_ENCODERS[0], layers=1)
    tensors = seeded_tensors(sizes)
    for name, tensor in tensors.items():
        wild = tensor.copy()
        wild.flat[-1] = math.nan
        with pytest.raises(Invalid, match=f"pretrained_unsupported: .*{name}"):
            ImageEncoder(sizes, (tensors | {name: wild}).get, reference)


def test_a_machine_whose_short_products_differ_is_noticed(monkeypatch):
    checked_kernels = known.checked_kernels.__wrapped__
    assert checked_kernels(takes_images=True) is compiled
    monkeypatch.setattr(compiled, "store_short", lambda w, f=compiled.store_short: f(w & -2))
    assert checked_kernels(takes_images=True) is reference
    assert checked_kernels() is compiled
    monkeypatch.setattr(reference, "store_short", lambda weights: weights.astype(np.float16))
    with pytest.raises(Unavailable, match="arithmetic_differs"):
        checked_kernels(takes_images=True)
