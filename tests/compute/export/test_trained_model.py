"""Predictions from Python, as CSV, and with ONNX Runtime."""

import csv
import io
from dataclasses import replace
from hashlib import sha256

import numpy as np
import onnx
import onnxruntime
import pandas as pd
import pyarrow as pa
import pytest

from compute.exact.shard import make_shard
from compute.export import model as model_module
from compute.export.graph import encode_onnx, input_names
from compute.export.model import AllowedFamily, TrainedModel, as_table, write_predictions
from compute.export.scoring import add_score, is_added_score, score_table
from compute.features.document import CategoryFeature, NumberFeature, NumberLabel
from compute.features.encoding import numbered_features
from compute.features.transform import transform
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, Objective
from tests.compute.export.training import FEATURES, PLAN, SPEC, TEST, TRAIN, data_of, train
from tests.compute.features.samples import DOCUMENT, ROWS, customers, fit_features, published


@pytest.fixture(scope="module")
def model():
    return train(FEATURES, SPEC, TRAIN)


def untrained(features, kind, *widths, activation=Activation.RELU):
    spec = ModelSpec(kind, (features.width, *widths), activation)
    return TrainedModel(features, AllowedFamily(spec), initial_parameters(spec, b""))


def run_onnx(model, feed):
    content = encode_onnx(model, has_patterns=True)
    onnx.checker.check_model(content, full_check=True)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    return onnxruntime.InferenceSession(content, options).run(None, feed)


def raw_columns(features, table):
    """What the model card asks for, without our own code."""
    feed = {}
    for feature in features.features:
        column = table[feature.name]
        if isinstance(feature, CategoryFeature):
            feed[feature.name] = np.array(column.fill_null("").to_pylist(), object)
        elif isinstance(feature, NumberFeature):
            feed[feature.name] = column.cast(pa.float64()).to_numpy()
        else:
            feed[feature.name] = column.to_numpy().astype("datetime64[s]").astype(np.float64)
    return feed


def test_predictions_are_those_that_validators_score(model):
    test = data_of(FEATURES, TEST)
    score = evaluate(SPEC, model.parameters, make_shard(test.x, test.y))
    assert (model.predict(TEST.drop(["plan"])) == TEST["plan"].to_numpy()).sum() == score.correct
    assert score.correct > 0.9 * score.rows
    chosen = model.predict_proba(TEST)[np.arange(score.rows), test.y]
    assert -np.log(chosen).sum() == pytest.approx(score.loss / 2**24, rel=1e-4)


def test_batches_change_nothing_and_errors_count_all_rows(model, monkeypatch):
    whole = model.predict_proba(TEST)
    monkeypatch.setattr(model_module, "BATCH_CELLS_MAX", 7 * FEATURES.width)
    assert max(len(batch.values) for batch in model.predict_batches(TEST)) == 7
    assert (model.predict_proba(TEST) == whole).all()
    with pytest.raises(Invalid, match="row 120, column 'age'"):
        model.predict(TEST.to_pydict() | {"age": [1] * 119 + ["old"]})


def test_rows_in_any_form(model, tmp_path):
    expected = model.predict_proba(TEST)
    frame = TEST.to_pandas()
    mixed = frame.assign(age=frame["age"].astype(object).fillna("?"), extra=[object()] * len(frame))
    forms = (frame, mixed, frame.astype({"town": "category"}), TEST.to_pydict(), TEST.to_pylist())
    frame.to_csv(tmp_path / "new.csv", index=False)
    for rows in (*forms, TEST.to_batches()[0], tmp_path / "new.csv", f"{tmp_path}/new.csv"):
        assert (model.predict_proba(rows) == expected).all()
    assert model.predict_proba(TEST.slice(0, 0)).shape == (0, 3)
    for rows in (7, {"town": "Oslo"}, {"a": [1], "b": [1, 2]}):
        with pytest.raises(Invalid, match="rows_unfit"):
            model.predict(rows)


def test_the_csv_file_keeps_text_as_text(model):
    out = io.BytesIO()
    ids = ["@x", "-7", 'a,"b"\nc']
    table = TEST.slice(0, 3).append_column("=id", [ids]).set_column(2, "town", [["Lima"] * 3])
    write_predictions(model, table, out, ["=ID"])
    header, *rows = csv.reader(io.StringIO(out.getvalue().decode(), newline=""))
    assert header[:3] == ["'=ID", "prediction", "probability_=free"]
    assert [row[:2] for row in rows] == [[id, "'=free"] for id in ("'@x", "-7", ids[2])]
    assert sum(map(float, rows[0][2:])) == pytest.approx(1, abs=1e-5)
    out = io.BytesIO()
    (note,) = write_predictions(model, table, out, ["=ID"], escapes_formulas=False)
    assert out.getvalue().splitlines()[1].startswith(b"@x,=free,")
    assert "--escape-formulas" in note


@pytest.mark.parametrize(
    ("kind", "widths", "activation"),
    [
        (ModelKind.LINEAR, (2,), Activation.RELU),
        (ModelKind.LOGISTIC, (1,), Activation.RELU),
        (ModelKind.MLP, (5, 4, 2), Activation.RELU),
        (ModelKind.MLP, (5, 2), Activation.SIGMOID),
    ],
)
def test_onnx_has_every_kind_of_column_and_model(kind, widths, activation):
    model = untrained(DOCUMENT, kind, *widths, activation=activation)
    table = pa.table(ROWS | {"Age": [52.5, -999, 1e9], "Home town": ["KÖLN", "?", "3.0"]})
    feed = {
        "Age": table["Age"].to_numpy(),
        "Home town": table["Home town"].to_numpy(),
        "Joined": np.array([1_700_000_000, np.nan, -86_400]),
        "Note": np.ascontiguousarray(transform(DOCUMENT, table)[:, -4:]),
    }
    prediction, probabilities = run_onnx(model, feed)
    assert (prediction == model.predict(table)).all()
    np.testing.assert_allclose(probabilities, model.predict_proba(table), atol=1e-5)


def test_the_onnx_file_never_changes():
    """`aios verify model` makes it again, also for the folders of earlier releases."""
    content = encode_onnx(untrained(DOCUMENT, ModelKind.MLP, 5, 2))
    assert sha256(content).hexdigest()[:16] == "5f39fb3f73604c79"


def test_onnx_with_all_cycles_of_a_date():
    table = customers(2000)
    features = fit_features(table, "plan").document
    model = untrained(features, ModelKind.LINEAR, 3)
    _, probabilities = run_onnx(model, raw_columns(features, table))
    np.testing.assert_allclose(probabilities, model.predict_proba(table), atol=1e-5)


def test_numbered_columns_are_one_matrix_and_classes_are_integers():
    model = untrained(numbered_features(6, 3), ModelKind.MLP, 5, 3)
    x = np.random.default_rng(0).normal(size=(50, 6)).astype(np.float32)
    assert model.predict(x).dtype == np.int64
    assert (run_onnx(model, {"x": x})[0] == model.predict(x)).all()


def test_a_regression_answers_in_the_unit_of_its_label(tmp_path):
    columns = (NumberFeature("prediction", "10", "2", False), NumberFeature("v0", "0", "1", False))
    features = replace(DOCUMENT, label=NumberLabel("price", "100", "20"), features=columns)
    spec = ModelSpec(ModelKind.LINEAR, (2, 1), objective=Objective.REGRESSION)
    model = TrainedModel(features, AllowedFamily(spec), np.array([1 << 23, 0, 1 << 24], np.int32))
    table, out = pa.table({"prediction": [10.0, 14.0], "v0": [0.0, 0.0]}), io.BytesIO()
    write_predictions(model, table, out)
    assert out.getvalue().split() == [b"prediction", b"120.0", b"140.0"]
    feed = dict(zip(input_names(features), map(np.array, table.columns), strict=True))
    assert run_onnx(model, feed)[0].tolist() == [120, 140]
    add_score(tmp_path, score_table(model, table.append_column("price", [[120.0, 141.0]])))
    text = (tmp_path / "README.md").read_text()
    assert "Exactly: 2 rows, sum of losses" in text
    assert is_added_score(text, model)
    assert is_added_score(text.replace("2 rows", "0 of 2 rows right"), model)


@pytest.mark.parametrize(("name", "least"), [("adult", 0.84), ("penguins", 0.97)])
def test_onnx_runtime_agrees_on_published_tables(shared, name, least):
    features, rows, test = published(shared, name)
    spec = ModelSpec(ModelKind.MLP, (features.width, 64, len(features.label.classes)))
    model = train(features, spec, rows, replace(PLAN, epochs=3, batch=32))
    numbers = model.predict_proba(test).argmax(axis=1)
    assert (numbers == data_of(features, test).y).mean() >= least
    for table in (rows, test):
        prediction, _ = run_onnx(model, raw_columns(features, table))
        assert (prediction == model.predict(table)).mean() >= 0.999


def test_the_bands_of_pandas_are_text():
    frame = pd.DataFrame({"band": pd.cut([30, np.nan, 70], [0, 50, 100])})
    assert as_table(frame)["band"].to_pylist() == ["(0, 50]", None, "(50, 100]"]
