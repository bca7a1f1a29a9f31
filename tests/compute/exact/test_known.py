"""Both versions of the exact pass keep their hashes, and a machine that differs is noticed."""

import os
import platform
import subprocess
import sys
from functools import partial
from unittest.mock import Mock

import numpy as np
import pytest

from compute.exact import compiling
from compute.exact.float32 import compiled, reference
from compute.exact.transformer import known
from p2p_aios.errors import Unavailable
from tests.sources import ROOT

pytestmark = pytest.mark.xdist_group("numba")
VERSION_1 = {
    "texts": "4317daac3240f7cdf1f5c3c03fe7916c3cb963f780d9273e12fe7ba41eab5ba6",
    "images": "c4054c92994a8965f75f1493aa43b8aac968c054fd64dc18f1f281c831ee701d",
}
VERSION_2 = {
    "texts": "3961d96c9f832a297263abfe9c9822e841d4518b1d34cb95872d5771a9534535",
    "images": "4c58ccedc2e8d26f175165c4056942215858ede4dc25abec9a15f36d821c7fdf",
    "training": "4fe849d0839c046a28d9f849fadc8ce88b906e106371b83d760c5d371f5cb96a",
    "extremes": "476c3001d12770fadbc32dab92ef20e9ded8123a8e62ddaf648e23bd423d84f4",
}


def test_version_1_keeps_its_hashes():
    assert known.version_1_hashes() == known.KNOWN_HASHES[1] == VERSION_1


@pytest.mark.parametrize("kernels", [reference, compiled], ids=["numpy", "compiled"])
def test_version_2_keeps_its_hashes(kernels):
    assert known.version_2_hashes(kernels) == known.KNOWN_HASHES[2] == VERSION_2


def test_threads_change_no_hash(monkeypatch):
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1)
    with compiling.using_threads(3):
        assert known.version_2_hashes(compiled) == VERSION_2


@pytest.mark.skipif(platform.machine() != "x86_64", reason="these are kernels for x86-64")
@pytest.mark.parametrize("core", ["Prescott", "Nehalem", "Sandybridge", "Haswell"])
def test_version_1_is_equal_for_each_kernel_of_blas_and_two_threads(core):
    program = (
        "from compute.exact.transformer import known; import threadpoolctl;"
        "print(*known.version_1_hashes().values(),"
        "threadpoolctl.threadpool_info()[0]['architecture'])"
    )
    setting = {"OPENBLAS_CORETYPE": core, "OPENBLAS_NUM_THREADS": "2"}
    if core == "Prescott":
        setting["NPY_DISABLE_CPU_FEATURES"] = "X86_V3 X86_V4"
    printed = subprocess.check_output(
        [sys.executable, "-c", program], env=os.environ | setting, cwd=ROOT, text=True
    )
    assert printed.replace("Katmai", "Prescott").split() == [*VERSION_1.values(), core]


def test_sums_in_float32_are_noticed_in_version_1(monkeypatch):
    monkeypatch.setattr(np, "matmul", partial(np.matmul, dtype=np.float32))
    with pytest.raises(Unavailable, match="arithmetic_differs"):
        known._check_version_1.__wrapped__()


@pytest.mark.parametrize(
    "name",
    ["matmul", "norm", "attention", "attention_gradient", "norm_gradient", "swiglu_gradient"],
)
def test_a_kernel_with_a_wrong_last_bit_is_noticed(name, monkeypatch):
    right = getattr(compiled, name)
    monkeypatch.setattr(compiled, name, lambda *a, **k: np.nextafter(right(*a, **k), 0))
    assert known.version_2_hashes(compiled) != VERSION_2


def test_a_product_that_flushes_subnormal_numbers_is_noticed(monkeypatch):
    def flushing(*factors, right=compiled.matmul):
        product = right(*factors)
        return product * (abs(product) >= np.finfo(np.float32).tiny)

    monkeypatch.setattr(compiled, "matmul", flushing)
    assert known.version_2_hashes(compiled)["extremes"] != VERSION_2["extremes"]


def test_numpy_is_the_last_resort(monkeypatch, caplog):
    assert known.checked_kernels() is compiled
    monkeypatch.setattr(compiled, "gelu", Mock(side_effect=RuntimeError("no compiler")))
    assert known._find_kernels.__wrapped__() is reference
    assert "no compiler" in caplog.text
    monkeypatch.setattr(compiled, "gelu", compiled.relu)
    monkeypatch.setattr(reference, "fma", lambda a, b, c: a * b + c)
    with pytest.raises(Unavailable, match="arithmetic_differs"):
        known._find_kernels.__wrapped__()
    assert "calculates wrongly" in caplog.text
