"""The compiled steps of other processors give the same bits. Each compiles for half a minute."""

import os
import subprocess
import sys

import numba
import numpy as np
import pytest
from llvmlite import ir
from llvmlite.binding import get_host_cpu_features

from compute.exact.float32.compiled.decorators import written
from compute.exact.float32.compiled.instructions import INT32
from compute.exact.quantized import words
from tests.compute.exact.kernel_cases import on_x86
from tests.sources import ROOT


@on_x86
@pytest.mark.parametrize("name", ["no FMA", "AVX-512"])
def test_the_steps_of_other_processors_give_the_same_bits(name):
    """LLVM obeys the last word on a feature, so it divides the tiles of AVX-512 among others."""
    features = f"{get_host_cpu_features().flatten()},+avx512f,-avx512f" if name == "AVX-512" else ""
    variables = os.environ | {"NUMBA_CPU_NAME": "generic", "NUMBA_CPU_FEATURES": features}
    command = [sys.executable, "-m", "tests.compute.exact.step_cases"]
    assert subprocess.check_output(command, env=variables, cwd=ROOT, text=True).strip() == name


@pytest.mark.parametrize("lanes", [8, 16])
@pytest.mark.parametrize("widest", [0, 16, 32, 64])
def test_narrower_shuffles_look_up_the_same_bytes(widest, lanes, monkeypatch):
    shuffles = [shuffle for shuffle in words._BYTE_SHUFFLES if shuffle[1] <= widest]
    monkeypatch.setattr(words, "_BYTE_SHUFFLES", shuffles)
    table, random = bytes(range(255, 0, -16)), np.random.default_rng(0)
    octets = random.permutation(4 * lanes).astype(np.uint8) % 16
    expected = [table[index] for index in octets]

    @written()
    def look_up(code, address):
        place = words.Int(code, address)
        place.store(words.look_up_bytes(table, place.load(ir.VectorType(INT32, lanes))).value)

    numba.njit(lambda address: look_up(address))(octets.ctypes.data)
    assert octets.tolist() == expected
