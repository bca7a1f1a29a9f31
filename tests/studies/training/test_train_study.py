"""The whole algorithm: which models it fits and keeps, and that every division gives the same."""

import json
from dataclasses import replace
from hashlib import sha256

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.result import encode_result
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from testnet.lab.bench.trees.models import DividedTable
from testnet.lab.bench.trees.parts import TreesBench
from tests.studies.local import VECTORS, run, trace
from tests.studies.superseded import superseded

TREES = DisclosureRules(allows_trees=True)
N = np.arange(900)
ROWS = pd.DataFrame({"a": N * 37 % 101, "b": N * 53 % 89, "ward": [f"w{n % 7}x" for n in N]})
BENT = ROWS.assign(y=1 * ((abs(ROWS.a - 50) > 25) ^ (N % 11 == 0)))
CALIBRATION = [
    [1.4116639491167329, 1.2678556401331682, 1.5554722581002978],
    [0.033865112081183826, -0.13675718622262933, 0.20448741038499696],
]


def thirds(rows):
    return [rows[:60], rows[60:400], rows[400:]]


def train(rows, rules=TREES, **options):
    return run(ALGORITHM, ALGORITHM.make("y", rounds=8, **options), thirds(rows), rules=rules)


def test_every_division_and_every_machine_gets_the_same_trees():
    settings, golden = ALGORITHM.make("y", rounds=8), VECTORS / "train.json"
    first = superseded("train", 1)
    course, _ = trace(first, first.make("y", rounds=8), thirds(BENT), rules=TREES)
    assert course.result.facts["model"] == "trees"
    by_label = [rows.iloc[::-1, ::-1] for _, rows in BENT.groupby(["y", BENT.a > 70])]
    other = run(ALGORITHM, settings, by_label, rules=TREES, salt=bytes(range(32)))
    assert other.documents == course.result.documents
    hashes = [course.state.hex(), sha256(encode_result(course.result)).hexdigest()]
    assert json.loads(golden.read_text()) == hashes
    # Sites add floats for the calibration, so its last digits depend on their processors.
    for row, stored in zip(other.tables["calibration_fit"].rows, CALIBRATION, strict=True):
        assert row[1:] == pytest.approx(stored, rel=1e-12)
        row[1:] = stored
    newest, digest = VECTORS / "v2" / "train.json", sha256(encode_result(other)).hexdigest()
    assert json.loads(newest.read_text()) == digest


def test_the_linear_model_is_kept_if_it_is_better():
    result = train(ROWS.assign(y=ROWS.a - 2.5 * ROWS.b + N % 13))
    linear, trees = result.tables["candidates"].rows
    assert (linear[1] < trees[1], linear[2], trees[2]) == (True, 1, 0)
    assert result.facts["reason"].startswith("Kept the linear model: the loss")


def test_one_site_without_consent_keeps_all_histograms_at_home():
    rules = [TREES, DisclosureRules(), TREES]
    course, steps = trace(ALGORITHM, ALGORITHM.make("y"), thirds(BENT), rules=rules)
    assert "SumLabels" in (asked := repr([question for question, _ in steps]))
    assert "SumHistograms" not in asked
    assert any(text.startswith("Trees were skipped") for text in course.result.warnings)


@pytest.mark.parametrize(
    ("rules", "options", "flag"),
    [
        (DisclosureRules(), {"model": "trees"}, "--allow-trees"),
        (TREES, {"publish": True}, "--allow-publishing"),
        (replace(TREES, allows_trees=False, parameters_percent=1), {}, "--allow-wide-models"),
    ],
)
def test_a_refusal_names_the_consent_that_is_lacking(rules, options, flag):
    with pytest.raises(Invalid, match=f"model_disclosive.*{flag}"):
        train(BENT, rules, **options)


def test_the_benchmark_scores_ours_and_the_peers_on_the_same_rows(tmp_path):
    pytest.importorskip("xgboost")
    rows, bench = BENT.assign(origin=N % 3), TreesBench(tmp_path, None, print)
    bench.compare("bent", DividedTable(rows[:600], rows[600:], "y", {"rounds": 8}))
    assert bench.peers["linear_bent_joint_auc"] < 0.6
    assert min(*bench.figures.values(), bench.peers["xgboost_bent_joint_auc"]) > 0.85
