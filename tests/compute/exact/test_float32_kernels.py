"""The reference is right, and the compiled kernels give its bits however they are run."""

import os
import subprocess
import sys
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from fractions import Fraction
from functools import cache

import numpy as np
import pytest
from llvmlite.binding import get_host_cpu_features
from scipy import special

from compute.exact import compiling
from compute.exact.compiling import using_threads
from compute.exact.float32 import compiled, formulas, kernels, reference
from compute.exact.float32.compiled.threads import spread
from p2p_aios.errors import InvariantBroken, Unavailable
from tests.compute.exact import kernel_cases
from tests.compute.exact.kernel_cases import (
    CASES,
    MXCSR_BITS,
    Draw,
    bits,
    fenced,
    halfway_sums,
    on_x86,
    run,
    switched,
)
from tests.sources import ROOT

pytestmark = pytest.mark.xdist_group("float32")
both_forms = pytest.mark.parametrize("form", [reference, compiled], ids=["reference", "compiled"])


@cache
def expected(case, seed: int) -> list[bytes]:
    return run(case, reference, seed)


def run_python(script: str, **variables: str) -> str:
    command = [sys.executable, "-c", script]
    return subprocess.check_output(command, env=os.environ | variables, cwd=ROOT, text=True).strip()


def test_fma_rounds_once_also_to_subnormal_results() -> None:
    a, b, c = halfway_sums(Draw(0))
    results = formulas.fma(a, b, c)
    twice_rounded = (a.astype(np.float64) * b + c).astype(np.float32)
    wrong = abs(results[results != twice_rounded])
    assert wrong.min() < np.finfo(np.float32).tiny < wrong.max()
    neighbours = np.nextafter(results, -np.inf), np.nextafter(results, np.inf)
    for numbers in np.stack([a, b, c, results, *neighbours], axis=1).tolist():
        x, y, z, result, below, above = map(Fraction, numbers)
        assert (below + result) / 2 < x * y + z < (result + above) / 2


def test_fma_keeps_signed_zeros_and_infinities() -> None:
    cases = [
        (-1, 0.0, -0.0, -0.0),
        (-1, 0.0, 0.0, 0.0),
        (-1, 1, 1, 0.0),
        (-1e-40, 1e-40, 0.0, -0.0),
        (3e38, 2, -3e38, 3e38),
        (3e38, 2, 0, np.inf),
        (1, 1, -np.inf, -np.inf),
        (0, np.inf, 1, np.nan),
    ]
    *arguments, results = np.array(cases, np.float32).T
    with np.errstate(all="ignore"):
        assert np.array_equal(bits(formulas.fma(*arguments)), bits(results))


def test_the_formulas_are_as_precise_as_float32() -> None:
    x = np.linspace(-39, 39, 20001, dtype=np.float32)
    exact, large = x.astype(np.float64), 1 + x**4
    np.testing.assert_allclose(formulas.exp(-abs(x)), np.exp(-abs(exact)), 2e-7)
    np.testing.assert_allclose(formulas.log(large), np.log(large.astype(np.float64)), 3e-7)
    np.testing.assert_allclose(formulas.sigmoid(x), special.expit(exact), 3e-7)
    np.testing.assert_allclose(formulas.gelu(x), exact * special.ndtr(exact), 3e-7, 2e-7)


def test_a_sum_over_a_vocabulary_stays_precise() -> None:
    a = abs(Draw(0).array(8, 49152))
    np.testing.assert_allclose(compiled.matmul(a, a.T), a.astype(np.float64) @ a.T, 1e-6)


@pytest.mark.parametrize("threads", [1, 2, 5])
@pytest.mark.parametrize("case", CASES)
def test_compiled_kernels_give_the_bits_of_the_reference(case, threads, monkeypatch) -> None:
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1)
    for module in (kernels, compiled, compiled.products):
        monkeypatch.setattr(module, "aligned", fenced)
    monkeypatch.setattr(compiled.products, "scratch", type(compiled.products.scratch)())
    with using_threads(threads):
        seeds = range(CASES[case])
        assert not [seed for seed in seeds if run(case, compiled, seed) != expected(case, seed)]


@on_x86
@pytest.mark.parametrize("name", ["no FMA", "AVX-512"])
def test_the_tiles_of_other_processors_give_the_same_bits(name: str) -> None:
    """LLVM obeys the last word on a feature, so it divides the tiles of AVX-512 among others."""
    features = f"{get_host_cpu_features().flatten()},+avx512f,-avx512f" if name == "AVX-512" else ""
    script = """
from compute.exact.float32 import compiled, reference
from tests.compute.exact.kernel_cases import CASES, products, roundings, run
for case in (products, roundings):
    for seed in range(CASES[case]):
        assert run(case, compiled, seed) == run(case, reference, seed), (case, seed)
print(compiled.INSTRUCTIONS)
"""
    assert run_python(script, NUMBA_CPU_NAME="generic", NUMBA_CPU_FEATURES=features) == name


@pytest.mark.parametrize("last_value", [1.0, np.inf, np.nan])
def test_attention_depends_on_no_cache_batch_or_later_token(last_value: float) -> None:
    draw = Draw(0)
    q, k, v = draw.array(407, 48), draw.array(407, 24), draw.array(407, 24)
    v[-1] = last_value
    whole = compiled.attention(q, k, v, [7, 400], 12, True)
    assert np.isfinite(whole[:-1]).all()
    for start, end in ((7, 8), (8, 9), (7, 60), (100, 395), (391, 392), (405, 406), (400, 407)):
        part = compiled.attention(q[start:end], k[7:end], v[7:end], [end - start], 12, True)
        assert np.array_equal(bits(part), bits(whole[start:end]))


def test_attention_over_8192_tokens_needs_little_memory() -> None:
    x = Draw(0).array(8192, 8)
    run(kernel_cases.attention, compiled, 0)
    compiled.attention_gradient(x[:1], x[:1], x[:1], x[:1], [1], 8, True)
    tracemalloc.start()
    try:
        compiled.attention(x, x, x, [len(x)], 8, True)
        compiled.attention_gradient(x, x, x, x, [len(x)], 8, True)
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


@both_forms
@pytest.mark.parametrize("bad", [np.inf, -np.inf, np.nan])
def test_no_kernel_hides_an_overflow(form, bad: float) -> None:
    x, ones = Draw(0).array(1, 20), np.ones((1, 20), np.float32)
    x[0, 3] = bad
    w, m, v = np.ones((3, 1, 20), np.float32)
    form.adamw(w, m, v, x, kernels.AdamStep(1, 1, 1, 1))
    results = [w, form.relu(x), form.relu_gradient(-ones, x), form.gelu(x), form.swiglu(x)]
    results += [*form.cross_entropy(x, np.array([0])), form.attention(ones, x, ones, [1], 4, True)]
    results += [form.norm(x, ones[0], None, 1e-5), form.norm(ones * 1e20, ones[0], None, 1e-5)]
    assert not any(np.isfinite(result).all() for result in results)


@both_forms
def test_packing_halves_the_memory_only_if_nothing_is_lost(form) -> None:
    b = np.arange(250, dtype=np.float32).reshape(5, 50)
    for matrix, size in ((b, 2), (b.astype(np.float16), 2), (b + 8, 4)):
        packed = form.pack(matrix)
        assert packed.panels.itemsize == size
        assert np.array_equal(packed.unpack(), matrix)


@both_forms
def test_empty_arrays_give_empty_sums(form) -> None:
    x = np.zeros((0, 4), np.float32)
    assert form.matmul(x.T, x).tolist() == [[0] * 4] * 4
    assert form.matmul(x, form.pack(np.ones((4, 3), np.float32))).shape == (0, 3)
    assert form.gelu(x).shape == form.attention(x, x, x, [], 2, True).shape == x.shape
    assert form.dot(x, x) == 0


def test_arrays_that_do_not_fit_never_reach_a_loop() -> None:
    x = np.ones((4, 6), np.float32)
    for call, *arguments in (
        (compiled.matmul, x, x),
        (compiled.matmul, x, x.T, x[0]),
        (compiled.matmul, x, reference.pack(x.T)),
        (compiled.add_product, x, x, x.T),
        (compiled.gelu_gradient, x, x[:2]),
        (compiled.sum_rows, x, [5, -1]),
        (compiled.rotate, np.broadcast_to(x, x.shape), x[:, :3], x[:, :3]),
        (compiled.attention, x, x, x, [5], 3, True),
        (compiled.attention, x, x, x, [4], 4, True),
    ):
        with pytest.raises(InvariantBroken):
            call(*arguments)
    with pytest.raises(TypeError):
        compiled.gelu(x.astype(np.float64))


@on_x86
@both_forms
@pytest.mark.parametrize("mode", MXCSR_BITS)
def test_a_mode_that_is_switched_later_is_noticed(form, mode: str) -> None:
    x = np.ones((300, 300), np.float32)
    form.relu(x)
    with switched(mode), using_threads(6), pytest.raises(Unavailable) as refusal:
        form.matmul(x, x)
    assert refusal.value.code == "arithmetic_differs"
    with using_threads(6):
        assert (compiled.matmul(x, x) == 300).all()


@on_x86
def test_the_mode_of_another_thread_is_noticed() -> None:
    caller, meeting = threading.current_thread(), threading.Barrier(2, timeout=60)

    def calculate(_: slice) -> None:
        meeting.wait()
        if threading.current_thread() is not caller:
            with switched("ftz"):
                compiled.relu(np.ones((1, 1), np.float32))

    with using_threads(2), pytest.raises(Unavailable, match="flush-to-zero"):
        spread(calculate, 2, 1 << 40)


def test_several_threads_may_call_at_once() -> None:
    factors = list(Draw(0).array(24, 250, 250))
    with using_threads(3), ThreadPoolExecutor(4) as pool:
        together = list(pool.map(compiled.matmul, factors, factors))
    assert np.array_equal(together, [compiled.matmul(x, x) for x in factors])


def test_the_child_of_a_fork_gets_threads_of_its_own() -> None:
    script = """
import os, threading
from compute.exact.float32.compiled.threads import spread
meeting = threading.Barrier(2, timeout=60)
spread(lambda _: meeting.wait(), 2, 1 << 40)
if os.fork():
    print(os.wait()[1])
else:
    spread(lambda _: meeting.wait(), 2, 1 << 40)
"""
    assert run_python(script, NUMBA_NUM_THREADS="2") == "0"
