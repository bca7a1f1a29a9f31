"""Boosted trees and linear models give the same answers in every form that they take."""

import hashlib
from dataclasses import replace

import numpy as np
import onnxruntime
import pandas as pd
import pytest
import shap
import xgboost
from matplotlib.figure import Figure
from sklearn import calibration, frozen, inspection, metrics

from compute.exact.margins import margins_of
from compute.exact.parameters import write_parameters
from compute.exact.quantize import INT32_MAX, INT32_MIN, ONE, quantize
from compute.exact.tabular import InputColumn, LinearModel, TableGoal
from compute.export.graph import encode_onnx
from compute.export.model import as_table
from compute.export.tabular import as_tabular, as_trained, importances, share_by_feature
from compute.export.weights import WeightsLayout
from compute.export.xgboost import xgboost_frame
from compute.features.codes import code_table
from compute.features.transform import transform
from compute.models.recipe import decode_recipe, encode_recipe
from compute.models.tabular.family import coded_outputs
from compute.models.tabular.recipe import ForestShape, flatten_model
from compute.planning.planner import planner_for
from compute.planning.wishes import TaskWishes
from compute.studies.result import StudyResult
from compute.studies.training.outcome import pack_outcome, unpack_outcome
from compute.verify.legacy.weight_sizes import weight_sizes
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from tests.compute.table_models import (
    COLUMNS,
    document_for,
    random_frame,
    random_model,
    walk_plainly,
)

pytestmark = pytest.mark.filterwarnings("ignore::compute.export.odd_values.OddValueWarning")
FRAME = random_frame()
GOALS = pytest.mark.parametrize("goal", TableGoal)
KINDS = pytest.mark.parametrize("trees", [None, 0, 40])


def trained(goal=TableGoal.BINARY, trees=40, columns=COLUMNS, depth=4):
    features = document_for(goal, columns)
    return as_trained(features, random_model(features, goal, trees, depth))


def answers(model, frame=FRAME):
    return model.predict_proba(frame) if len(model.classes) else model.predict(frame)


def in_xgboost(model):
    peer = xgboost.XGBClassifier(n_jobs=1) if len(model.classes) else xgboost.XGBRegressor(n_jobs=1)
    peer.load_model(bytearray(model.traits.files(model.parameters, "")["xgboost.json"]))
    return peer


def in_onnx(model, frame=FRAME):
    age, dose, sex, town, day = (frame[name] for name in frame)
    cells = (age, dose, sex.fillna(""), town.fillna(""), (day - pd.Timestamp(0)).dt.total_seconds())
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(encode_onnx(model, has_patterns=True), options)
    return session.run(None, {own.name: own.to_numpy() for own in cells})[-1]


@pytest.mark.parametrize("columns", [COLUMNS, COLUMNS[:2], COLUMNS[2:4]])
@pytest.mark.parametrize("depth", [1, 2, 5, 8])
def test_the_compiled_walk_is_the_plain_one(depth, columns, monkeypatch):
    monkeypatch.setattr("compute.exact.compiling.THREAD_WORK_MIN", 1)
    model = trained(TableGoal.MULTICLASS, 9, columns, depth)
    forest, codes = as_tabular(model), code_table(model.features, as_table(FRAME))
    assert np.array_equal(margins_of(forest, codes), walk_plainly(forest, codes))


@GOALS
@KINDS
def test_inputs_tables_and_onnx_agree(goal, trees):
    model = trained(goal, trees)
    x = quantize(transform(model.features, as_table(FRAME)))
    ((outputs, _),) = model.output_batches(FRAME)
    assert np.array_equal(model.family.outputs(model.parameters, x), outputs)
    np.testing.assert_allclose(in_onnx(model), answers(model), rtol=1e-5, atol=1e-6)
    assert model.predict(FRAME[:0]).shape == (0,)


@KINDS
def test_result_and_weights_file_keep_every_bit(trees, tmp_path):
    model = trained(trees=trees)
    documents = pack_outcome(model.features, as_tabular(model))
    again = unpack_outcome(StudyResult({}, documents=documents))
    assert (again.features, again.family) == (model.features, model.family)
    layout, path = WeightsLayout(model.family.tensors()), tmp_path / "weights"
    path.write_bytes(layout.encode(again.parameters))
    stored = layout.read(path, cid_of(write_parameters(model.parameters)))
    assert np.array_equal(stored, model.parameters)
    for name, text in documents.items():
        with pytest.raises(Invalid, match="model_malformed"):
            unpack_outcome(StudyResult({}, documents=documents | {name: text[:-8]}))


def test_any_weights_and_inputs_stay_within_the_arrays(monkeypatch):
    from compute.exact import walking

    model, rng = trained(TableGoal.MULTICLASS, 12), np.random.default_rng(2)
    values = np.array([INT32_MIN, INT32_MAX, -1, 100, 101, 255, ONE, *range(11)], np.int32)
    model = replace(model, parameters=rng.choice(values, len(model.parameters)))
    x, codes = rng.choice(values, (20, model.features.width)), rng.choice(values, (8, 20))
    np.testing.assert_allclose(in_onnx(model), answers(model), atol=1e-4)
    theirs = in_xgboost(model).predict_proba(xgboost_frame(model, FRAME))
    np.testing.assert_allclose(theirs, answers(model), atol=1e-4)

    def run():
        return model.family.outputs(model.parameters, x), coded_outputs(as_tabular(model), codes)

    compiled = run()
    monkeypatch.setattr(walking, "_walk", walking._walk.py_func)  # Python checks each index.
    with np.errstate(over="ignore"):
        assert np.array_equal(run(), compiled)


def test_a_poisson_mean_is_positive_and_close_to_exp():
    model = LinearModel(TableGoal.POISSON, (InputColumn(0),), np.int32([0]), np.int32([[ONE]]))
    margins = np.arange(-127, 127, 1 / 64)
    means = coded_outputs(model, quantize(margins[None]))[:, 0] / ONE
    np.testing.assert_allclose(means, np.exp(margins).clip(0, 128), rtol=1e-6, atol=1e-7)
    assert means.min() > 0


@pytest.mark.parametrize(
    "change",
    [{"margins": 2}, {"columns": (InputColumn(10**6),)}, {"forest": ForestShape(5000, 8, 0)}],
)
def test_a_recipe_has_limits(change):
    recipe, _ = flatten_model(as_tabular(trained()))
    with pytest.raises(Invalid, match="recipe_malformed"):
        decode_recipe(encode_recipe(replace(recipe, **change)))


def test_features_with_other_columns_predict_as_validators_do():
    model = replace(trained(), features=document_for(TableGoal.BINARY, COLUMNS[::-1]))
    x = quantize(transform(model.features, as_table(FRAME)))
    assert np.array_equal(model.decide(FRAME), model.family.outputs(model.parameters, x).argmax(1))
    assert importances(model) == []


def test_no_task_starts_from_it():
    model = trained()
    with pytest.raises(Invalid, match="aios model adapt"):
        planner_for(TaskWishes(), model).resume(TaskWishes(), model.features)


@GOALS
@pytest.mark.parametrize(("trees", "columns"), [(0, COLUMNS), (40, COLUMNS), (9, COLUMNS[:2])])
def test_xgboost_predicts_the_same_and_shap_adds_up(goal, trees, columns):
    model = trained(goal, trees, columns)
    peer, rows = in_xgboost(model), xgboost_frame(model, FRAME)
    theirs = peer.predict_proba(rows) if len(model.classes) else peer.predict(rows)
    np.testing.assert_allclose(theirs, answers(model), rtol=1e-5, atol=1e-6)
    parts, margins = shap.TreeExplainer(peer)(rows[:9]), peer.predict(rows[:9], output_margin=True)
    np.testing.assert_allclose(parts.values.sum(axis=1) + parts.base_values, margins, atol=1e-3)
    matrix = xgboost.DMatrix(rows[:9], enable_categorical=True)
    assert np.array_equal(shap.TreeExplainer(peer.get_booster()).shap_values(matrix), parts.values)


def test_xgboost_takes_a_plain_frame_and_finds_the_same_importances():
    model = trained(columns=COLUMNS[:3])
    forest = as_tabular(model)
    model = as_trained(model.features, replace(forest, splits=forest.splits.clip(0)))
    peer, rows = in_xgboost(model), FRAME[FRAME.sex != "x"].iloc[:, :3].astype({"sex": "category"})
    np.testing.assert_allclose(peer.predict_proba(rows), answers(model, rows), atol=1e-6)
    gains = pd.Series(peer.get_booster().get_score(importance_type="total_gain"))
    assert dict(importances(model)) == pytest.approx(dict(gains / gains.sum()), rel=1e-4)


def test_the_weights_of_a_linear_model_alone_give_no_importances():
    assert importances(trained(trees=None)) == []


@pytest.mark.parametrize("goal", [TableGoal.BINARY, TableGoal.MULTICLASS, TableGoal.POISSON])
def test_scikit_learn_takes_it_as_an_estimator(goal):
    model, rows = trained(goal, 90, COLUMNS[:1]), FRAME.dropna()[["age", "sex"]]
    y, axes = model.predict(rows), Figure().subplots()
    y[:9] = y[9:18]
    scorer = metrics.get_scorer("accuracy" if len(model.classes_) else "r2")
    weighted = scorer(model, rows, y, sample_weight=rows.age)
    assert model.score(rows, y, rows.age) == pytest.approx(weighted)
    drops = inspection.permutation_importance(model, rows, y, n_repeats=1, random_state=0)
    assert drops.importances_mean[0] > drops.importances_mean[1] == 0
    if goal is TableGoal.BINARY:
        auc = metrics.RocCurveDisplay.from_estimator(model, rows, y, ax=axes).roc_auc
        assert metrics.get_scorer("roc_auc")(model, rows, y) == auc > 0.8
        calibration.CalibrationDisplay.from_estimator(model, rows, y, ax=axes)
        calibration.CalibratedClassifierCV(frozen.FrozenEstimator(model), cv=2).fit(rows, y)
    elif goal is TableGoal.MULTICLASS:
        metrics.ConfusionMatrixDisplay.from_estimator(model, rows, y, ax=axes)
    else:
        metrics.PredictionErrorDisplay.from_estimator(model, rows, y, ax=axes)
    inspection.PartialDependenceDisplay.from_estimator(
        model, rows, ["age"], target=1, grid_resolution=3, ax=axes
    )


def test_classes_that_scikit_learn_would_sort_otherwise_are_warned_of():
    features = (model := trained()).features
    label = replace(features.label, classes=("no", "Yes"))
    with pytest.warns(UserWarning, match="assume sorted classes"):
        assert replace(model, features=replace(features, label=label)).classes_[0] == "no"


def test_outputs_and_files_keep_their_bytes():
    """Disputes repeat old answers, and `aios verify model` writes the files again."""
    digest = hashlib.sha256()
    for model in (trained(goal, trees) for goal in TableGoal for trees in (None, 5)):
        files = model.traits.files(model.parameters, "").values()
        tabular = as_tabular(model)
        shares = importances(model) or share_by_feature(model.features, weight_sizes(tabular))
        packed = str((pack_outcome(model.features, tabular), shares))
        for part in (answers(model).tobytes(), encode_onnx(model), *files, packed.encode()):
            digest.update(part)
    assert digest.hexdigest()[:16] == "d37a37d290baac0b"


@pytest.mark.parametrize(
    ("trees", "odd", "count"),
    [(9, [500], 0), (9, [500] * 9, 1), (9, [999], 1), (9, [-9], 1), (None, [500], 1)],
)
def test_trees_do_not_warn_of_a_long_tail(trees, odd, count):
    model, notes = trained(trees=trees, columns=COLUMNS[:1]), []
    list(model.predict_batches({"age": [50] * 200 + odd}, on_warning=notes.append))
    assert len(notes) == count
