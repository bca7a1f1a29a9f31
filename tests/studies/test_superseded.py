"""Stored totals of the earlier averaging still give their questions and results, to the bit."""

import base64
import subprocess
import sys
from dataclasses import replace

import numpy as np
import pytest

from compute.flower.hosted.records import unpack_arrays
from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.kinds.flower import strategy
from compute.studies.kinds.flower.settings import FlowerRequest, FlowerSettings
from compute.studies.registry import find_algorithm
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.studies import StudyKind
from tests.sources import ROOT
from tests.studies.local import OPEN, outcome_of
from tests.studies.superseded import check_totals, repeat_sums, superseded

AVERAGING = replace(OPEN, allows_averaging=True)
APP = "0" * 64, 3, "FedAvgM", 500_000, "{}", "{}"
"""In each of three rounds, site k with 10 k examples has added 3 k to `w`."""
IGNORED = ("fraction_evaluate",)


def digest_of(course):
    return sha256(outcome_of(course).encode()).hex()[:32]


def arrays_of(course):
    return unpack_arrays(base64.b64decode(course.result.documents["weights"]))


@pytest.mark.parametrize(("version", "name"), [(1, "fedavg"), (2, "v2/fedavg"), (3, "v2/fedavg")])
def test_an_mlp(version, name):
    algorithm = superseded("fedavg", version)
    settings = algorithm.make("ill", hidden=[3], rounds=3, server_momentum=0.5)
    check_totals(name, algorithm, settings, 3, AVERAGING)


def repeat_module():
    module = "tests.compute.torch_nets:cnn"
    settings = NetworkSettings("y", "module", (), module, rounds=2, epochs=1, server_momentum="0.5")
    algorithm = find_algorithm(StudyKind("fedavg", 3))
    course = repeat_sums("v2/fedavg-module", algorithm, settings, 2, AVERAGING)
    assert digest_of(course) == "462aa501775de73f1f466a36809daa3f"


def test_a_module_needs_no_pytorch():
    code = "import sys; sys.modules['torch'] = None\n"
    code += "from tests.studies.test_superseded import repeat_module; repeat_module()"
    subprocess.run([sys.executable, "-c", code], cwd=ROOT, check=True)


def test_version_1_of_flower_keeps_the_types_of_the_start():
    settings = FlowerSettings(*APP, 16916, IGNORED)
    course = repeat_sums("flower", find_algorithm(StudyKind("flower", 1)), settings, 3, AVERAGING)
    arrays = arrays_of(course)
    assert (arrays["w"].tolist(), arrays["counts"].tolist()) == ([[30.75, 31.75]], [5, 10])
    assert digest_of(course) == "7882e4ea3b25d278864691f09f5dd063"


def test_version_2_of_flower_follows_the_replies():
    settings = FlowerRequest(*APP, 17042, IGNORED, "app.py, line 9")
    algorithm = find_algorithm(StudyKind("flower", 2))
    course = repeat_sums("v2/flower", algorithm, settings, 3, AVERAGING)
    arrays = arrays_of(course)
    assert (arrays["w"].tolist(), arrays["counts"].dtype) == ([[30.75, 31.75]], "f8")
    assert (arrays["seed"][0], arrays["mask"][1]) == (2**63 - 1, -np.inf)
    assert "did not return 'personal'" in course.result.warnings[2]
    assert "'tiny' are so small" in course.result.warnings[3]
    assert digest_of(course) == "a33225f4d6c3173793065eac2b8cf449"


def test_in_version_2_of_flower_wider_types_give_way_to_the_size_of_a_result(monkeypatch):
    monkeypatch.setattr(strategy, "ARRAYS_BYTES_MAX", 40)
    joint = strategy.JointArrays({}, 2, 0.0)
    assert joint._fit_result({"w": np.ones(10)})["w"].dtype == "f4"
    assert "'w' became float32" in joint.explain()[0]
