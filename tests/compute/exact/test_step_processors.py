"""The compiled steps of other processors give the same bits. Each compiles for half a minute."""

import os
import subprocess
import sys

import pytest
from llvmlite.binding import get_host_cpu_features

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
