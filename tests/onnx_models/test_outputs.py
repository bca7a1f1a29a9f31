"""The columns of a graph's outputs, the ceilings of its rows, and the commands that use them."""

import pickle
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from sklearn import metrics

from p2p_aios import jobs
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.onnx_models.applying import CLASSIFIER, WIDE, fit, predict, refusal, save, table
from tests.onnx_models.applying import aios as aios
from tests.onnx_models.applying import here as here

LOGITS = "(float[N,2] X) => (float[N,2] logits) {logits = Identity(X)}"


def test_a_classifier_gives_its_prediction_and_probabilities():
    save(CLASSIFIER)
    assert predict(source := table("X_0,X_1", "1,0", "0,2", ",1")) == {
        "prediction": ["no", "yes", None],
        "probability_no": [0.731059, 0.119203, None],
        "probability_yes": [0.268941, 0.880797, None],
        "error": [None, None, "prediction_undefined"],
    }
    assert predict(source, positive="yes", threshold="0.2")["prediction"][0] == "yes"
    assert predict(table("X_0,X_1"))["probability_yes"] == []


def test_margins_are_not_called_probabilities():
    save(CLASSIFIER.replace("SOFTMAX", "NONE"))
    out = predict(source := table("X_0,X_1", "-2,3"))
    assert out == {"prediction": ["yes"], "score_no": [-2], "score_yes": [3], "error": [None]}
    assert "no probabilities" in refusal(source, positive="yes", threshold="0.2")


@pytest.mark.parametrize(
    ("config", "column", "value"),
    [
        ({}, "probability_dog", 0.731059),
        ({"problem_type": "multi_label_classification"}, "probability_dog", 0.880797),
        ({"problem_type": "regression"}, "logits_1", 2),
        ({"id2label": {"0": "crane", "1": "crane"}}, "probability_crane (2 of 2)", 0.731059),
        ({"id2label": {"0": "a", "1": "b", "2": "c"}}, "logits_1", 2),
    ],
)
def test_config_json_names_the_classes_of_logits(config, column, value):
    save(LOGITS, config={"id2label": {"1": "dog", "0": "cat"}} | config)
    assert predict(table("X_0,X_1", "1,2"))[column] == [value]


def test_an_unnamed_output_is_logits_only_if_the_architecture_says_so():
    graph, config = LOGITS.replace("logits", "linear"), {"id2label": {"0": "cat", "1": "dog"}}
    save(graph, config=config)
    assert predict(table("X_0,X_1", "1,2"))["score_dog"] == [2]
    save(graph, config=config | {"architectures": ["ResNetForImageClassification"]})
    assert predict("rows.csv")["probability_dog"] == [0.731059]
    assert predict(table("X_0,X_1", "0.25,0.75"))["probability_dog"] == [0.75]


def test_what_a_graph_finds_varies_by_row_also_after_the_samples():
    save("""(float[N,3] X) => (int64[K,2] error, float top)
        {at = NonZero(X) error = Transpose(at) top = ReduceMax<keepdims = 0>(X)}""")
    out = predict(table("X_0,X_1,X_2", *["0,1,0"] * 40, "0,0,0", "1,2,3", "0,0,4"))
    assert [*out] == ["error_", "top", "error"]
    assert out["error_"][-3:] == [[], [[0, 0], [0, 1], [0, 2]], [[0, 2]]]
    assert out["top"][-3:] == [0, 3, 4]


def test_the_ceiling_covers_the_largest_row_that_the_model_takes():
    save("""(int64[N,T] x) => (float[N,T] y) <float[2] known = {5, 6}> {y = Gather(known, x)}""")
    rows = [f'{{"x": {x}}}' for x in [*[[0]] * 99, [1] * 5000, [7] * 20000]]
    few, all = table(*rows[:99], name="few.jsonl"), table(*rows, name="all.jsonl")
    assert predict(all)["error"] == [*[None] * 100, "graph_failed"]
    assert fit(all).spec == fit(all).spec
    assert fit(few).model.terms.work < fit(all).model.terms.work
    assert "graph_failed: the model fails on all" in refusal(table(rows[-1], name="bad.jsonl"))


def test_commands_and_python_agree_and_the_output_verifies(aios):
    save(CLASSIFIER)
    table("id,b,a", "1,0,1", "2,2,0", "3,many,0")
    aios("model predict model.onnx rows.csv --columns a,b --keep id -o here.csv")
    aios("job run predict rows.csv --model model.onnx --columns a,b --keep id -o out.csv --local")
    written = Path("out.csv").read_text()
    assert written == Path("here.csv").read_text()
    aios("verify job out.csv")
    frame = pd.read_csv("rows.csv")
    ours = jobs.predict(frame, model="model.onnx", columns=["a", "b"], keep="id", local=True)
    pd.testing.assert_frame_equal(ours[:2].iloc[:, :4], pd.read_csv("out.csv")[:2].iloc[:, :4])
    Path("out.csv").write_text(written.replace("2,yes", "2,no"))
    assert "row 2" in str(aios("verify job out.csv", 1))
    assert "output_is_input" in aios("model predict . rows.csv --columns a,b -o model.onnx", 1).err
    save(WIDE)
    assert "not the recorded model" in aios("verify job out.csv", 1).err


def test_scores_are_those_of_scikit_learn(aios):
    a, b, noise = np.random.default_rng(0).normal(size=(3, 200)).round(4)
    truth = b + noise > a
    frame = pd.DataFrame({"X_0": a, "X_1": b, "ok": np.where(truth, "yes", "no"), "y": a + noise})
    table(frame.to_csv(index=False).strip(), "1,2,,", "word,2,yes,1")
    save(CLASSIFIER)
    assert "--label" in aios("model score model.onnx rows.csv", 1).err
    scored = aios("model score model.onnx rows.csv --label ok --json").json
    expected = {
        "accuracy": metrics.accuracy_score(truth, b > a),
        "f1": metrics.f1_score(truth, b > a),
        "auc": metrics.roc_auc_score(truth, b - a),
    }
    assert (scored["rows"], scored["metrics"]) == (200, pytest.approx(expected, abs=1e-4))
    line = "model score model.onnx rows.csv --label ok --positive no --threshold 0.00001"
    assert "recall of 'no' 1.000" in aios(line).out
    save("(float[N] X_0) => (float[N] variable) {variable = Identity(X_0)}")
    expected = {"rmse": np.sqrt((noise**2).mean()), "r2": metrics.r2_score(a + noise, a)}
    scored = aios("model score model.onnx rows.csv --label y --json").json
    assert scored["metrics"] == pytest.approx(expected)


@pytest.mark.parametrize(
    "line",
    [
        "model predict forest rows.csv",
        "model score forest rows.csv",
        "model show forest",
        "model pull forest",
        "model chat forest -m hello",
        "job run predict rows.csv --model forest -o out.csv --local",
        "job run embed rows.csv --model forest -o out.csv --local",
        "agent serve forest",
    ],
)
def test_a_pickle_gets_the_lines_that_export_it(aios, line):
    Path("forest").write_bytes(pickle.dumps({"trees": []}))
    table("a,b", "1,2")
    assert "\n    import onnx, skl2onnx\n    onnx.save(skl2onnx.to_onnx" in aios(line, 1).err
