"""The means of a study, against Flower's own aggregation. A function takes the place of the app."""

import subprocess

import numpy as np
import pytest

from compute.flower.hosted.records import pack_arrays
from p2p_aios.errors import Invalid
from p2p_aios.system.children import PYTHON as OWN_PYTHON
from tests.compute.flower.apps import PYTHON, needs_flower
from tests.compute.flower.studies import conduct, plan, site_with
from tests.sources import ROOT

LARGE = 70_000
CASES = """
import numpy as np
KINDS = {
    "integers": (np.array([0, 0, 0]), lambda w, k: w + 0.1 * (k + 1 - w)),
    "mask": (np.array([0, -np.inf, np.inf, np.nan], "f4"), lambda w, k: w + k),
    "best": (np.array([np.inf]), lambda w, k: np.minimum(w, k)),
    "small": (np.ones(2, "f4"), lambda w, k: np.full_like(w, 4e-9 * (k + 1))),
    "large": (np.ones(2, "f4"), lambda w, k: np.full_like(w, 1.3e10 * (k + 1))),
    "half": (np.zeros(2, "f2"), lambda w, k: w.astype("f4") + 4e-9),
    "lowest": (np.array([-3e38, 1e-30], "f4"), lambda w, k: w),
}
KINDS |= {f"long {name}": (np.resize(w, (2, 35_000)), f) for name, (w, f) in KINDS.items()}
KINDS["mixed"] = np.ones(2), lambda w, k: np.array([4e-9, 1.3e10]) * (k + 1)
start = {name: w for name, (w, _) in KINDS.items()} | {"personal": np.zeros(2)}
train = lambda arrays, k: {name: f(arrays[name], k) for name, (_, f) in KINDS.items()}
"""
IN_FLOWER = """
from flwr.app import Array, ArrayRecord, MetricRecord, RecordDict
from flwr.serverapp.strategy.strategy_utils import aggregate_arrayrecords
def reply(k):
    arrays = ArrayRecord({name: Array(w) for name, w in train(start, k).items()})
    return RecordDict({"a": arrays, "m": MetricRecord({"n": 10 * (k + 1)})})
for number in (1, 2, 3):
    mean = aggregate_arrayrecords([reply(k) for k in range(3)], "n")
    start = {name: array.numpy() for name, array in mean.items()}
    np.savez(str(number), **start)
"""


def average(start, train, rounds=1, shares=(10, 20, 30), momentum_ppm=0):
    """The final arrays, and the warnings."""
    sites = [site_with(train, lambda site, *_: (shares[site], {}))] * len(shares)
    arrays, result = conduct(*plan(start, rounds, momentum_ppm / 1e6), sites)
    return arrays, [text for text in result.warnings if "got the plain mean" not in text]


def test_a_warning_does_not_depend_on_the_unicode_tables():
    name = "\U0001fae8\U0002ebf0\u0378"  # Printable since Python 3.12, since 3.13, and in none.
    _, (warning,) = average({"w": np.ones(2), name: np.ones(2)}, lambda old, _: {"w": old["w"]})
    assert f"did not return '{name}'" in warning


@needs_flower
def test_names_types_and_values_are_those_of_flower(tmp_path):
    subprocess.run([PYTHON, "-I", "-c", CASES + IN_FLOWER], cwd=tmp_path, check=True)
    exec(CASES, cases := {})
    for rounds in (1, 3):
        ours, (warning,) = average(cases["start"], cases["train"], rounds)
        assert "did not return 'personal'" in warning
        with np.load(tmp_path / f"{rounds}.npz") as theirs:
            assert [*ours] == [*theirs]
            for name, array in ours.items():
                np.testing.assert_allclose(array, theirs[name], 3e-7, err_msg=name, strict=True)


@pytest.mark.parametrize("size", [2, LARGE])
def test_a_mean_of_integers_is_rounded_and_the_result_says_so(size):
    def train(old, site):
        return {"counts": old["counts"] + site, "steps": old["steps"] + 7, "places": old["places"]}

    start = {"counts": np.full(size, 5, "i4"), "steps": np.array(0), "places": np.arange(3)}
    ours, (warning,) = average(start, train, rounds=2)
    assert warning.startswith("'counts' has integers, so its means are rounded")
    assert (ours["counts"].dtype, ours["steps"], ours["places"].tolist()) == ("i4", 14, [0, 1, 2])
    assert set(ours["counts"].tolist()) <= {7, 8, 9}
    ours, (warning,) = average(
        start, lambda old, site: {**old, "counts": old["counts"] + (not site)}
    )
    assert warning.startswith("'counts' has integers")


@pytest.mark.parametrize("shares", [(5, 5), (3, 2**48, 0), (1e-4, 0.3, 11), range(1, 65)], ids=len)
@pytest.mark.parametrize("scale", [1e-20, 1e-2, 1e6])
def test_ordinary_weights_keep_their_digits_and_draw_no_warning(shares, scale):
    start, *changes = np.random.default_rng(0).normal(size=(len(shares) + 1, 5000)) * scale
    arrays, warnings = average(
        {"w": start}, lambda old, site: {"w": old["w"] + changes[site]}, shares=shares
    )
    exact = start + np.average(changes, axis=0, weights=shares)
    assert np.abs(arrays["w"] - exact).max() < min(1, 8 * scale) / 2**24
    assert not warnings


def test_constants_keep_their_bits_also_with_momentum():
    start = {"seed": np.array([2**63 - 1]), "flags": np.array([True, False]), "none": np.zeros(0)}
    start |= {"frozen": np.geomspace(1e-300, 1e30, LARGE), "mask": np.array(-np.inf, "f2")}
    arrays, warnings = average(start, lambda old, _: old, 3, momentum_ppm=900_000)
    assert (pack_arrays(arrays), warnings) == (pack_arrays(start), [])


def test_an_integer_that_outgrows_its_type_does_not_wrap():
    arrays, *_ = average({"n": np.zeros(1, "u1")}, lambda *_: {"n": np.array([300])})
    assert arrays["n"].tolist() == [300]


@pytest.mark.parametrize("new", [np.array([1e-80]), np.append(np.ones(LARGE), 1e-12)], ids=len)
def test_what_is_rounded_to_zero_is_named(new):
    arrays, (warning,) = average({"w": 0 * new}, lambda *_: {"w": new})
    assert arrays["w"][-1] == 0
    assert "'w' are so small that they were rounded to zero" in warning


@pytest.mark.parametrize(
    ("reply", "words"),
    [
        ({"w": [np.nan]}, "update_diverged: in round 1, a value of 'w' has become infinite or NaN"),
        ({"w": [1e39]}, "update_diverged: .*'w' is beyond"),
        ({"w": [1, 2]}, r"'w' with the shape that it gets, \(1,\)"),
        ({"secret": [1]}, "some of the arrays that it gets: 'w'.*'best'$"),
        ({}, "some of the arrays"),
        ({"w": [1.0]}, "only some sites return 'best'"),
        ({"w": [1.0], "best": [1.0]}, "'best' must all stay"),
    ],
)
def test_a_reply_that_has_no_mean_is_refused_with_its_array(reply, words):
    start = {"w": np.zeros(1), "best": np.array([np.inf])}
    new = {name: np.array(values) for name, values in reply.items()}
    with pytest.raises(Invalid, match=words):
        average(start, lambda old, site: old if site else new)


SERVER = """
import runpy, sys
sys.path.append(sys.argv[1])
from compute.flower.hosted.later_code import IdleGrid, find_skipped
__name__ = "flwr.server"
class Strategy:
    def start(self, *_):
        place, uses_grid = find_skipped()
        sys.exit("phase" if uses_grid else "code" if place else "nothing")
runpy.run_path("server.py")["main"](IdleGrid(2), Strategy())
"""


@pytest.mark.parametrize(
    ("body", "skipped"),
    [
        ("result = fed.start(\n  grid,\n  dict(),\n)", "nothing"),
        ("if fed:\n  fed.start(grid)\nelse:\n  fed.start(grid, 2)", "nothing"),
        ("print(fed.start(grid))", "code"),
        ("fed.start(grid); print()", "code"),
        ("try:\n  fed.start(grid)\nexcept OSError:\n  pass\nelse:\n  print()", "code"),
        ("(lambda: [fed.start(grid), print()])()", "code"),
        ("for _ in range(2):\n  fed.start(grid)", "phase"),
        ("[fed.start(grid) for _ in range(2)]", "phase"),
        ("fed.start(grid, fed.start(grid).arrays)", "phase"),
        ("def run(nodes):\n  fed.start(nodes)\nrun(grid)\nrun(grid)", "phase"),
    ],
)
def test_code_after_the_start_of_the_strategy_is_found(tmp_path, body, skipped):
    (tmp_path / "server.py").write_text(f"def main(grid, fed):\n{body}".replace("\n", "\n  "))
    command = [*OWN_PYTHON, "-c", SERVER, ROOT]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert ended.stderr.strip() == skipped
