"""The tables of `aios bench train`, from their files as they are published, and scores on them: of
a model, of its ONNX file, and of a training in one place."""

from dataclasses import dataclass, field, replace
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.export.api import TrainedModel, load_model
from compute.features.api import read_values, transform, transform_labelled
from compute.features.cells import read_texts, value_key
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
)
from compute.models.local_data import LocalData
from compute.planning.api import TaskWishes
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table
from testnet.data.census import LABEL, load_adult
from testnet.lab.bench import TrainWork
from testnet.lab.bench.learning.train_update import HIDDEN, ROUNDS, fedavg_accuracy
from testnet.lab.mnist import INK_DEVIATION, INK_MEAN, load_mnist


@dataclass(frozen=True, slots=True)
class BenchTable:
    given: pa.Table
    """All that the training gets. It holds its test rows back from these."""
    unseen: pa.Table
    label: str
    wishes: TaskWishes = field(default_factory=TaskWishes)
    images: tuple[LocalData, LocalData] | None = None
    """For MNIST: both tables as `load_mnist` scales them."""


def load_work(work: TrainWork, data: Path) -> BenchTable:
    """Raises as `load_table` and `load_mnist`."""
    match work:
        case TrainWork.ADULT:
            census = load_adult(data / "adult")
            return BenchTable(census.given, census.unseen, LABEL)
        case TrainWork.WINE:
            return _without_fifth(data / "wine-quality" / "winequality-white.csv", "quality")
        case TrainWork.PENGUINS:
            return _without_fifth(data / "penguins" / "penguins_raw.csv", "Species")
        case _:
            protection = "default" if work is TrainWork.MNIST_NOISE else None
            wishes = TaskWishes(hidden=(HIDDEN,), rounds=ROUNDS, protection=protection)
            images = load_mnist(data / "mnist")
            return BenchTable(_pixels(images[0]), _pixels(images[1]), "digit", wishes, images)


def _without_fifth(path: Path, label: str) -> BenchTable:
    """Every fifth row, from the first, stays unseen."""
    table = load_table(path, TableOptions()).table
    is_unseen = np.arange(table.num_rows) % 5 == 0
    return BenchTable(table.filter(~is_unseen), table.filter(is_unseen), label)


def _pixels(images: LocalData) -> pa.Table:
    """From 0 to 255, as a user has them."""
    pixels = np.rint((images.x * INK_DEVIATION + INK_MEAN) * 255).astype(np.uint8)
    columns = {f"pixel{number}": column for number, column in enumerate(pixels.T)}
    return pa.table(columns | {"digit": images.y})


def score_model(model: TrainedModel, unseen: pa.Table) -> dict[str, float]:
    """The accuracy or the RMSE. All rows must have a label."""
    label = model.features.label
    if not isinstance(label, NumberLabel):
        answers = model.predict_proba(unseen).argmax(axis=1)
    else:
        answers = (model.predict(unseen) - float(label.center)) / float(label.scale)
    return _score(model.features, answers, unseen)


def score_baseline(features: FeaturesDocument, table: BenchTable) -> dict[str, float]:
    """Plain FedAvg without noise for MNIST. Otherwise scikit-learn, with the same features."""
    if table.images is not None:
        return {"numpy_accuracy_percent": 100 * fedavg_accuracy(*table.images)}
    if not find_spec("sklearn"):
        return {}
    from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
    from sklearn.linear_model import LogisticRegression
    from sklearn.neural_network import MLPRegressor

    if isinstance(features.label, ClassLabel):
        learner, boost = LogisticRegression(max_iter=1000), HistGradientBoostingClassifier
    else:
        learner = MLPRegressor(hidden_layer_sizes=(64,), max_iter=1000, random_state=0)
        boost = HistGradientBoostingRegressor
    given, unseen = transform_labelled(features, table.given), transform(features, table.unseen)
    figures: dict[str, float] = {}
    for name, rival in {"sklearn": learner, "boosting": boost(random_state=0)}.items():
        scores = _score(features, rival.fit(given.x, given.y).predict(unseen), table.unseen)
        figures |= {f"{name}_{key}": value for key, value in scores.items()}
    return figures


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
    if not isinstance(label, NumberLabel):
        return {"accuracy_percent": 100 * float(np.mean(answers == truth))}
    return {"rmse": float(label.scale) * float(np.sqrt(np.mean((answers - truth) ** 2)))}


def _onnx_input(document: FeaturesDocument, feature: Feature, rows: pa.Table) -> npt.NDArray[Any]:
    """A column as the model card asks for it."""
    column, missing = rows[feature.name], {*map(value_key, document.missing)}
    match feature:
        case NumberFeature() | DateFeature():
            return read_values(feature, column, missing)
        case CategoryFeature():
            distinct = read_texts(column)
            return np.array([text.strip() for text in distinct.texts], object)[distinct.indices]
        case _:
            return transform(replace(document, features=(feature,)), rows)
