"""Scores for `aios bench train`: of a model, of its ONNX file, and of a training in one place."""

from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
from sklearn.linear_model import LogisticRegression
from sklearn.neural_network import MLPRegressor

from compute.export.model import TrainedModel, load_model
from compute.features.cells import read_numbers, read_seconds, read_texts, value_key
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeaturesDocument,
    NumberFeature,
)
from compute.features.transform import transform, transform_labelled
from testnet.lab.bench.learning.train_tables import BenchTable
from testnet.lab.bench.learning.train_update import fedavg_accuracy


def score_model(model: TrainedModel, unseen: pa.Table) -> dict[str, float]:
    """The accuracy or the RMSE. All rows must have a label."""
    label = model.features.label
    if isinstance(label, ClassLabel):
        answers = model.predict_proba(unseen).argmax(axis=1)
    else:
        answers = (model.predict(unseen) - float(label.center)) / float(label.scale)
    return _score(model.features, answers, unseen)


def score_baseline(features: FeaturesDocument, table: BenchTable) -> dict[str, float]:
    """Plain FedAvg without noise for MNIST. Otherwise scikit-learn, with the same features."""
    if table.images is not None:
        return {"numpy_accuracy_percent": 100 * fedavg_accuracy(*table.images)}
    if isinstance(features.label, ClassLabel):
        learner = LogisticRegression(max_iter=1000)
    else:
        learner = MLPRegressor(hidden_layer_sizes=(64,), max_iter=1000, random_state=0)
    given = transform_labelled(features, table.given)
    answers = learner.fit(given.x, given.y).predict(transform(features, table.unseen))
    scores = _score(features, answers, table.unseen)
    return {f"sklearn_{key}": value for key, value in scores.items()}


def onnx_agreement(folder: Path, rows: pa.Table) -> float:
    """Percent of the rows with the same class as `predict`, or the same number to within 0.001."""
    model = load_model(folder)
    session = import_module("onnxruntime").InferenceSession(str(folder / "model.onnx"))
    document = model.features
    feed = {feature.name: _onnx_input(document, feature, rows) for feature in document.features}
    theirs, ours = session.run(["prediction"], feed)[0].ravel(), model.predict(rows)
    if isinstance(document.label, ClassLabel):
        return 100 * float(np.mean(theirs.astype(str) == ours.astype(str)))
    return 100 * float(np.mean(np.abs(theirs - ours) <= 0.001))


def _score(
    features: FeaturesDocument, answers: npt.NDArray[Any], rows: pa.Table
) -> dict[str, float]:
    """answers: numbers of classes, or scaled labels."""
    truth, label = transform_labelled(features, rows).y, features.label
    if isinstance(label, ClassLabel):
        return {"accuracy_percent": 100 * float(np.mean(answers == truth))}
    return {"rmse": float(label.scale) * float(np.sqrt(np.mean((answers - truth) ** 2)))}


def _onnx_input(document: FeaturesDocument, feature: Feature, rows: pa.Table) -> npt.NDArray[Any]:
    """A column as the model card asks for it."""
    column, missing = rows[feature.name], {*map(value_key, document.missing)}
    match feature:
        case NumberFeature():
            return read_numbers(column, missing)
        case DateFeature():
            return read_seconds(column, missing)
        case CategoryFeature():
            distinct = read_texts(column)
            return np.array([text.strip() for text in distinct.texts], object)[distinct.indices]
        case _:
            return transform(replace(document, features=(feature,)), rows)
