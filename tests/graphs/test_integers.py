"""Products of 8-bit integers are exact with every kernel, and cost what they always did."""

import hashlib
import os
import subprocess
import sys
from random import Random

import numpy as np
import pytest
from llvmlite.binding import get_host_cpu_features

from compute.exact.graph import known_integers
from compute.exact.graph.form import COST_MAX, Cost
from compute.exact.graph.known import INTEGERS_HASH, checked_loops, hash_cases
from compute.exact.graph.loops import integers, reference
from compute.exact.graph.program import Program
from p2p_aios.errors import Invalid
from tests.compute.exact.kernel_cases import on_x86
from tests.graphs.beside_runtime import compare_node
from tests.graphs.building import calculate, fingerprint, one_node, run_together
from tests.graphs.integer_cases import GROUPS, OCTETS, check_all, octets, run_node
from tests.sources import ROOT

RELEASED_HASH = "293b9d68745bc37910f93bb4eff9136f40c0a2e281025b3ceb13bda09ddc68b5"
"""Of the bits, errors and charges that AIOS 0.14.0 gives in `hash_products`."""


@pytest.fixture(params=["QUADS", "PAIRS", "floats"])
def loops(request, monkeypatch):
    checked = checked_loops()
    monkeypatch.setattr(integers, "choose_words", lambda: getattr(integers, request.param, None))
    return checked


def hash_products(loops):
    trail = hashlib.sha256()
    for random in map(Random, range(300)):
        height, depth = random.choice([0, 1, 7]), random.choice([1, 70, 600])
        width, (left, right) = random.choice([1, 50]), random.choices(OCTETS, k=2)
        a = octets(random, left, 2, *random.choice([(), (3,)]), height, depth)
        b = octets(random, right, *random.choice([(), (), (), (3,)]), depth, width)
        a_shape = random.choice([(), (height,), (height, 1), (1, depth), (2,), (1, 1, 1, 1)])
        b_shape = random.choice([(), (width,), (1, width), (depth, width), (3,)])
        a_zero = octets(random, random.choice([left] * 9 + [right]), *a_shape)
        constants = [b, a_zero, octets(random, right, *b_shape)][: random.randint(1, 3)]
        ceiling = random.choice([COST_MAX, COST_MAX, Cost(2_000_000, 40_000)])
        program = Program(one_node("MatMulInteger", *constants), loops)
        quantizing = Program(one_node("DynamicQuantizeLinear", outputs=3), loops)
        outcomes = run_together(program, [a], ceiling)
        outcomes += run_together(quantizing, [a.astype(np.float32).mT / 7], ceiling)
        for fault, cost, bits in map(fingerprint, outcomes):
            trail.update(repr((fault, *cost, [own[1:] for own in bits])).encode())
    return trail.hexdigest()


def test_the_definitions_are_exact_and_give_the_known_hash():
    check_all(reference)
    assert hash_cases(known_integers.cases(), reference) == INTEGERS_HASH


def test_every_kernel_is_exact(loops):
    check_all(loops)


def test_bits_errors_and_charges_are_those_of_the_release(loops):
    assert hash_products(loops) == RELEASED_HASH


def test_long_sums_wrap_around(loops):
    a, b = np.full((1, 1, 70_000), 255, np.uint8), np.full((70_000, 16), -128, np.int8)
    y = run_node(loops, "MatMulInteger", a, b, np.zeros(1, np.uint8), np.int8(127))
    assert set(y.flat) == {-255 * 255 * 70_000 + 2**32}


@on_x86
@pytest.mark.parametrize("features", ["", "+avx2,+fma", "+avx2,+fma,+avxvnni"])
def test_the_kernels_of_other_processors_are_exact(features):
    if not set(filter(None, features.split(","))) <= {
        *get_host_cpu_features().flatten().split(",")
    }:
        pytest.skip("this processor lacks these instructions")
    variables = os.environ | {"NUMBA_CPU_NAME": "generic", "NUMBA_CPU_FEATURES": features}
    command = [sys.executable, "-m", "tests.graphs.integer_cases"]
    chosen = subprocess.check_output(command, env=variables, cwd=ROOT, text=True).strip()
    assert chosen == ("multiply_quads" if "vnni" in features else "multiply_pairs")


@on_x86
def test_a_machine_whose_kernel_is_wrong_takes_the_next(monkeypatch):
    monkeypatch.setattr(integers, "HAS_VNNI", True)
    for name, following in ("QUADS", integers.PAIRS), ("PAIRS", None):
        wrong = getattr(integers, name)._replace(multiply=lambda c, *_: c.fill(0))
        monkeypatch.setattr(integers, name, wrong)
        assert integers.choose_words.__wrapped__() == following


def test_convolutions_agree_with_the_runtime():
    for random in map(Random, range(40)):
        rank, (group, inputs, outputs) = random.randint(1, 3), random.choice(GROUPS)
        kernel, strides, dilations = ([random.randint(1, 2) for _ in range(rank)] for _ in range(3))
        options = {"group": group, "strides": strides, "kernel_shape": kernel}
        if random.random() < 0.4:
            options["auto_pad"] = random.choice(["SAME_UPPER", "SAME_LOWER", "VALID"])
        else:
            options |= {"pads": random.choices(range(3), k=2 * rank), "dilations": dilations}
        x = octets(random, np.uint8, 2, 2, group * inputs, *random.choices([3, 4, 5], k=rank))
        w = octets(random, np.uint8, 2, group * outputs, inputs, *kernel)
        zeros = [octets(random, np.uint8, 2, 1) for _ in range(random.randrange(3))]
        compare_node("ConvInteger", x, w, *zeros, **options)


@pytest.mark.parametrize(
    ("zeros", "why"),
    [
        ([np.zeros(2, np.uint8)], "a zero point does not fit"),
        ([None, np.zeros(2, np.int8)], "a zero point does not fit"),
        ([np.int8(0)], "differ in their types"),
    ],
)
def test_a_convolution_names_a_wrong_zero_point(zeros, why):
    with pytest.raises(Invalid, match=f"graph_failed: ConvInteger: .*{why}"):
        calculate("ConvInteger", np.ones((1, 2, 4), np.uint8), np.ones((3, 2, 1), np.int8), *zeros)
