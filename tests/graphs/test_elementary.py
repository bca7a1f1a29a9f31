"""Compares our own elementary functions with the C library's, and pins their bits."""

import math
from hashlib import sha256

import numpy as np
import pytest

from compute.exact.graph.doubles import ANGLE_MAX
from p2p_aios.errors import Invalid
from tests.graphs.building import calculate

EDGES = [0.0, 5e-324, 1e-300, 0.5, 1.0, 2.0, 3.0, 64.0, 65.0, 709.7, 745.0, 1e308, np.inf, np.nan]
SIZES = [math.ldexp(1 + step / 97, twos) for twos in range(-64, 34) for step in range(97)]
QUARTERS = [turn * math.pi / 2 for turn in (1, 2, 3, 1000, 123_456_789)]
X = np.outer([1, -1], EDGES + SIZES + QUARTERS).ravel()
PERIODIC = ["Sin", "Cos", "Tan"]
OTHERS = ["Exp", "Log", "Asin", "Acos", "Atan", "Sinh", "Cosh", "Tanh", "Asinh", "Acosh", "Atanh"]
FUNCTIONS = {name: getattr(np, name.lower()) for name in PERIODIC + OTHERS} | {
    "Erf": np.vectorize(math.erf),
    "Sigmoid": lambda x: 1 / (1 + np.exp(-x)),
    "Elu": lambda x: np.where(x < 0, np.expm1(x), x),
    "Softplus": lambda x: np.logaddexp(x, 0),
    "Mish": lambda x: x * np.tanh(np.logaddexp(x, 0)),
}
BITS = "793ad1f75f8a51437e868c3dabfd6c8e4d25617c92be4481f26efe9ee3651777"

pytestmark = pytest.mark.filterwarnings("ignore::RuntimeWarning")


def arguments(name):
    return X[(abs(X) <= ANGLE_MAX) | ~np.isfinite(X)] if name in PERIODIC else X


@pytest.mark.parametrize("name", FUNCTIONS)
def test_accuracy(name):
    x = arguments(name)
    np.testing.assert_allclose(calculate(name, x), FUNCTIONS[name](x), rtol=1e-14, atol=1e-307)


def test_powers_with_all_special_cases():
    exponents = np.outer([1, -1], [*EDGES, 0.3, 7.0, 63.0]).reshape(-1, 1)
    right = np.power(*map(np.ravel, np.broadcast_arrays(X, exponents)))
    np.testing.assert_allclose(calculate("Pow", X, exponents).ravel(), right, 1e-12, 1e-307)


def test_whole_powers_are_exact():
    assert calculate("Pow", 10, np.arange(16.0)).tolist() == [10**n for n in range(16)]
    assert calculate("Pow", [3, -1, 2], [39, -3, -1]).tolist() == [3**39, -1, 0]


def test_a_huge_angle_fails_its_row():
    with pytest.raises(Invalid, match="angle"):
        calculate("Sin", 1e10)


def test_the_bits_are_the_same_on_every_machine():
    results = [calculate(name, arguments(name)) for name in FUNCTIONS] + [calculate("Pow", X, 0.3)]
    assert sha256(np.concatenate(results)).hexdigest() == BITS
