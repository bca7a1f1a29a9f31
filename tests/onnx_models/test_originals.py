"""A converted model gives what its own library gives, also where ONNX Runtime does not."""

from operator import itemgetter

import numpy as np
import onnx
import pandas as pd
import pytest
from onnx import helper
from onnxmltools import convert_xgboost
from onnxmltools.convert.common.data_types import FloatTensorType
from skl2onnx import to_onnx
from sklearn.calibration import CalibratedClassifierCV
from sklearn.compose import make_column_transformer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import roc_auc_score
from sklearn.multiclass import OneVsRestClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder
from sklearn.svm import SVC, LinearSVC
from xgboost import XGBClassifier

from compute.answers.api import ModelUse, agent_model, load_brought, open_model
from compute.answers.skills import ReadQuestion
from p2p_aios import jobs
from p2p_aios.types.answers import ModelQuestion
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.onnx_models.applying import aios as aios
from tests.onnx_models.applying import fit, predict, save, table
from tests.onnx_models.applying import here as here

pytestmark = pytest.mark.filterwarnings("ignore::FutureWarning")

RANDOM = np.random.default_rng(0)
X = RANDOM.normal(size=(60, 2)).astype(np.float32)
RANKS = (X[:, 0] + RANDOM.normal(size=len(X)) / 2).argsort().argsort()


def ask(*questions, model=None):
    (skill,) = (model or open_model("model.onnx", ModelUse())).list_skills()
    asked = ModelQuestion(skill.skill, b"{}")
    return skill.answer([ReadQuestion(asked, skill.read(own)) for own in questions])


def scores_of(columns, word="probability_"):
    return pd.DataFrame(columns).filter(like=word).to_numpy()


def convert_plans(plans, dtype=object, imputer=()):
    """Each plan has another share of positive rows."""
    rows = pd.DataFrame({"age": X[:, 0], "plan": pd.Series(plans * 60, dtype=dtype)[:60]})
    encoder = make_pipeline(*imputer, OneHotEncoder(handle_unknown="ignore"))
    steps = make_column_transformer((SimpleImputer(), ["age"]), (encoder, ["plan"]))
    model = make_pipeline(steps, LogisticRegression())
    onnx.save(to_onnx(model.fit(rows, np.arange(60) % len(plans) == 0), rows[:1]), "model.onnx")
    return lambda *new: model.predict_proba(
        pd.DataFrame({"age": 0.5, "plan": pd.Series(new, dtype=dtype)})
    )


def assert_answers(questions, expected):
    answers = ask(*questions)
    ordered = [sorted(own["classes"], key=itemgetter("class")) for own in answers]
    probabilities = [[entry["probability"] for entry in own] for own in ordered]
    np.testing.assert_allclose(probabilities, expected, atol=1e-4)
    return answers


def write_numbers(y):
    pd.DataFrame({"X_0": X[:, 0], "X_1": X[:, 1], "y": y}).to_csv("rows.csv", index=False)
    return "rows.csv"


@pytest.mark.parametrize("imputer", [(), (SimpleImputer(),)], ids=["bare", "imputed"])
def test_a_gap_or_a_fraction_among_codes_is_no_other_category(imputer):
    expected = convert_plans([0, 1, 4], "float32", imputer)(None, 0, 0.5, 4)
    out = predict(table("age,plan", "0.5,", "0.5,0", "0.5,0.5", "0.5,4"), notes=(notes := []))
    np.testing.assert_allclose(scores_of(out), expected, atol=1e-5)
    assert any("of 'plan' are missing" in note for note in notes) != bool(imputer)
    assert_answers([{"age": 0.5, "plan": plan} for plan in (None, 0, 0.5, 4)], expected)
    assert fit("rows.csv").spec.engine.format_version == 1


@pytest.mark.parametrize("options", [{}, {"encoded_missing_value": 7}], ids=str)
def test_an_ordinal_encoder_gives_a_gap_no_code_of_its_own(options):
    source = table("town,ward,plan", "Oslo,1,a", ",2,b", "Pune,,a")
    rows = pd.read_csv(source, dtype={"town": object, "ward": "float32", "plan": object})
    steps = (OrdinalEncoder(**options), ["town", "plan"]), (OrdinalEncoder(), ["ward"])
    model = make_column_transformer(*steps).fit(rows)
    onnx.save(to_onnx(model, rows[:1]), "model.onnx")
    np.testing.assert_equal(scores_of(predict(source), "_"), model.transform(rows))


def test_a_gap_chooses_no_embedding_and_other_casts_still_cut():
    save("""(float[N] code) => (float[N] y) <float[2] table = {5.0, 7.0}>
        {place = Cast<to = 7>(code) y = Gather(table, place)}""")
    out = predict(table("code", "0", "", "1.5"))
    assert (out["prediction"], out["error"]) == ([5, None, 7], [None, "graph_failed", None])


def test_only_a_column_whose_gaps_are_filled_has_no_note():
    rows = pd.DataFrame({"a": X[:, 0], "b": X[:, 1]})
    model = make_column_transformer((SimpleImputer(), ["a"]), remainder="passthrough").fit(rows)
    onnx.save(to_onnx(model, rows[:1]), "model.onnx")
    predict(table("a,b", ",1", "1,"), notes=(notes := []))
    assert notes == ["1 of 2 values of 'b' are missing, and the model gets NaN (first in row 2)"]


@pytest.mark.parametrize(
    ("plans", "note"),
    [
        ([None, "a", "b"], None),
        ([None, "Basic"], "taken for the model's category 'None'"),
        (["None", "a", "b"], "none of the model's categories"),
    ],
)
def test_a_gap_is_the_category_that_was_learned_from_none(plans, note):
    expected = convert_plans(plans)(None, plans[1])
    out = predict(table("age,plan", "0.5,", f"0.5,{plans[1]}"), notes=(notes := []))
    np.testing.assert_allclose(scores_of(out), expected, atol=1e-5)
    assert [note in own for own in notes] == [True] * bool(note)
    gap, _ = assert_answers([{"age": 0.5, "plan": plan} for plan in (None, plans[1])], expected)
    assert gap["unknown_values"] == ([] if plans[0] is None else ["plan"])


@pytest.mark.parametrize("plans", [[True, False], [2.0, 1.5, 3.0]], ids=["booleans", "floats"])
def test_typed_values_find_their_categories_by_every_way_in(plans):
    expected = convert_plans(plans)(*plans)
    frame = pd.DataFrame({"age": 0.5, "plan": plans})
    frame.to_parquet("rows.parquet")
    frame.to_json("rows.jsonl", orient="records", lines=True)
    frame.to_csv("rows.csv", index=False)
    for source in "rows.parquet", "rows.jsonl", "rows.csv":
        out = predict(source, notes=(notes := []))
        np.testing.assert_allclose(scores_of(out), expected, atol=1e-5)
        assert notes == []
    out = jobs.predict(frame, model="model.onnx", local=True)
    np.testing.assert_allclose(scores_of(out), expected, atol=1e-5)
    assert_answers(frame.to_dict("records"), expected)


def test_an_agent_and_its_validator_spell_each_text_of_a_wide_input():
    rows = np.array([["a", True], ["b", False], [None, True]], object)
    model = OneHotEncoder(handle_unknown="ignore", sparse_output=False).fit(rows)
    onnx.save(to_onnx(model, rows[:1].astype(str)), "model.onnx")
    opened = open_model("model.onnx", ModelUse())
    questions = {"X": [None, True]}, {"X_0": "b", "X_1": "false"}, {"X": [["c", False]]}
    answers = ask(*questions)
    outputs = [np.ravel(*own["outputs"].values()) for own in answers]
    new = np.array([[None, True], ["b", False], ["c", False]], object)
    np.testing.assert_equal(outputs, model.transform(new))
    assert [own["unknown_values"] for own in answers] == [[], [], ["X_0"]]
    assert ask(*questions, model=load_brought(agent_model(opened), opened.blobs)) == answers


@pytest.mark.parametrize("opset", [18, 22])
@pytest.mark.parametrize(
    ("model", "classes"),
    [
        (SVC(), 2),
        (OneVsRestClassifier(SVC()), 2),
        (OneVsRestClassifier(SVC()), 3),
        (OneVsRestClassifier(LinearSVC()), 2),
        (OneVsRestClassifier(LinearSVC()), 3),
    ],
    ids=repr,
)
def test_margins_are_those_of_the_decision_function(model, classes, opset):
    y = RANKS * classes // len(X)
    onnx.save(to_onnx(model.fit(X, y), X[:1], target_opset=opset), "model.onnx")
    margins = model.decision_function(X)
    margins = np.column_stack((-margins, margins)) if classes == 2 else margins
    out = predict(write_numbers(y))
    assert out["prediction"] == model.predict(X).tolist()
    np.testing.assert_allclose(scores_of(out, "score_"), margins, atol=1e-4)
    (answer,) = ask({"X": X[0].tolist()})
    np.testing.assert_allclose([*answer["scores"].values()], margins[0], atol=1e-4)


@pytest.mark.parametrize("raw_scores", [False, True])
def test_a_binary_svm_scores_its_true_auc(aios, raw_scores):
    model = SVC().fit(X, y := RANKS // 30)
    onnx.save(to_onnx(model, X[:1], options={"raw_scores": raw_scores}), "model.onnx")
    auc = roc_auc_score(y, model.decision_function(X))
    assert auc > 0.8
    assert f"{auc:.3f}" in aios(f"model score model.onnx {write_numbers(y)} --label y").out


def test_a_calibrated_svm_needs_no_correction():
    model = CalibratedClassifierCV(SVC(), cv=2).fit(X, y := RANKS // 30)
    onnx.save(to_onnx(model, X[:1]), "model.onnx")
    out = predict(write_numbers(y))
    np.testing.assert_allclose(scores_of(out), model.predict_proba(X), atol=1e-5)
    assert open_model("model.onnx", ModelUse()).find_former() is None


def test_the_margins_of_three_pairs_are_not_named_after_three_classes():
    model = SVC(decision_function_shape="ovo").fit(X, y := RANKS // 20)
    onnx.save(to_onnx(model, X[:1]), "model.onnx")
    out = predict(write_numbers(y), notes=(notes := []))
    assert out["prediction"] == model.predict(X).tolist()
    assert not scores_of(out, "score_").size
    np.testing.assert_allclose(
        scores_of(out, "probabilities_"), model.decision_function(X), atol=1e-4
    )
    assert "the votes of a support vector machine" in notes[0]


def test_any_other_class_that_contradicts_its_scores_gets_a_note():
    save("""(float[N,2] X) => (int64[N] label, float[N,2] scores) {
        label, margins = ai.onnx.ml.LinearClassifier<classlabels_ints = [0, 1],
            coefficients = [1.0, 0.0, 0.0, 1.0], intercepts = [0.0, 0.0]>(X)
        scores = Abs(margins)}""")
    predict(table("X_0,X_1", "1,2", "1,-2"), notes=(notes := []))
    assert "in 1 of 2 rows that were tried, the graph names another class" in notes[0]


def test_xgboost_without_a_negative_leaf_decides_by_its_probability():
    model = XGBClassifier(n_estimators=5, max_depth=1, learning_rate=0.05, base_score=0.5, n_jobs=1)
    model.fit(X, y := np.arange(60) % 10 > 0)
    inputs = [("X", FloatTensorType([None, 2]))]
    onnx.save(convert_xgboost(model, initial_types=inputs), "model.onnx")
    out = predict(write_numbers(y))
    assert out["prediction"] == model.predict(X).tolist() == [1] * 60
    np.testing.assert_allclose(scores_of(out), model.predict_proba(X), atol=1e-5)
    assert ask({"X": [0, 0]})[0]["decision"] == "1"


@pytest.mark.parametrize("labels", [{"int64s": [3, 7]}, {"strings": ["no", "yes"]}], ids=str)
@pytest.mark.parametrize(
    ("ids", "base", "transform", "margins"),
    [
        ([0, 1], [], "LOGISTIC", [0.5, -0.3]),
        ([0, 1], [-0.4, 0.4], "LOGISTIC", [0.9, 0.1]),
        ([0, 1], [], "SOFTMAX", [1.0, -0.6]),
        ([1], [], "LOGISTIC", [0.5, -0.3]),
    ],
    ids=["usual", "bias", "multiclass", "one_score"],
)
def test_the_binary_classifiers_of_catboost(labels, ids, base, transform, margins):
    ((kind, classes),) = labels.items()
    trees = helper.make_node(
        *("TreeEnsembleClassifier", ["x"], ["label", "p"]),
        domain="ai.onnx.ml",
        nodes_treeids=[0] * 3,
        nodes_nodeids=[0, 1, 2],
        nodes_featureids=[0] * 3,
        nodes_modes=["BRANCH_GT", "LEAF", "LEAF"],
        nodes_values=[0.0] * 3,
        nodes_truenodeids=[1, 0, 0],
        nodes_falsenodeids=[2, 0, 0],
        class_treeids=[0] * 2 * len(ids),
        class_nodeids=[leaf for leaf in (1, 2) for _ in ids],
        class_ids=ids * 2,
        class_weights=[weight if id else -weight for weight in (0.5, -0.3) for id in ids],
        base_values=base or None,
        post_transform=transform,
        **{f"classlabels_{kind}": classes},
    )
    ports = (
        ("x", 1, [None, 1]),
        ("label", 7 if kind == "int64s" else 8, [None]),
        ("p", 1, [None, 2]),
    )
    x, *outputs = (helper.make_tensor_value_info(*port) for port in ports)
    graph, opsets = helper.make_graph([trees], "g", [x], outputs), [("ai.onnx.ml", 2)]
    imports = [helper.make_opsetid(*opset) for opset in opsets]
    onnx.save(helper.make_model(graph, opset_imports=imports), "model.onnx")
    out = predict(table("x", "1", "-1"))
    second = 1 / (1 + np.exp(-np.array(margins)))
    np.testing.assert_allclose(scores_of(out), np.column_stack((1 - second, second)), atol=1e-6)
    assert out["prediction"] == [classes[margin > 0] for margin in margins]
