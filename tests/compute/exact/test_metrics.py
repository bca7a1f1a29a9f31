"""The metrics of a round are those of scikit-learn."""

from fractions import Fraction

import numpy as np
import pytest
from scipy.special import softmax
from sklearn import metrics as reference

from compute.exact.quantize import ONE, quantize
from compute.exact.shard import make_shard
from compute.models.evaluate import evaluate
from compute.models.metrics import score_model
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, Objective


def figures(outputs, labels, scale=Fraction(1)):
    """The metrics of a model that repeats its inputs, on the rows of two owners."""
    width = outputs.shape[1]
    objective = Objective.REGRESSION if width == 1 else Objective.CLASSIFICATION
    spec = ModelSpec(ModelKind.LINEAR, (width, width), Activation.RELU, objective=objective)
    model = quantize(np.concatenate([np.eye(width).ravel(), np.zeros(width)]))
    shards = [make_shard(outputs[first::2], labels[first::2]) for first in range(2)]
    score, metrics = score_model(spec, model, shards, scale)
    assert score == evaluate(spec, model, make_shard(outputs, labels))
    return {metric.name: metric.value / METRIC_ONE for metric in metrics}


@pytest.mark.parametrize("classes", [2, 3, 12])
def test_classification(classes):
    random = np.random.default_rng(classes)
    labels = random.integers(classes, size=500)
    logits = random.normal(size=(500, classes)) + np.eye(classes)[labels]
    logits[100:200] = logits[:100]  # ties
    said, chances = logits.argmax(axis=1), softmax(logits, axis=1)
    expected = {
        "accuracy": reference.accuracy_score(labels, said),
        "f1": reference.f1_score(labels, said, average="binary" if classes == 2 else "macro"),
    }
    if classes < 12:
        scores = chances[:, 1] if classes == 2 else chances
        expected["auc"] = reference.roc_auc_score(labels, scores, multi_class="ovr")
    assert figures(logits, labels) == pytest.approx(expected, abs=1e-6)


def test_regression_is_in_the_units_of_the_label():
    random = np.random.default_rng(0)
    labels = random.normal(size=300).astype(np.float32)
    said = labels + random.normal(size=300) / 2
    expected = {
        "rmse": reference.root_mean_squared_error(2.5 * labels, 2.5 * said),
        "r2": reference.r2_score(labels, said),
    }
    assert figures(said[:, None], labels, Fraction("2.5")) == pytest.approx(expected, abs=2e-6)


def test_what_is_undefined_or_too_large_is_left_out():
    assert figures(np.tile([1.0, 0.0], (4, 1)), np.zeros(4, np.int64)) == {"accuracy": 1}
    said, labels = np.zeros((4, 1)), np.ones(4, np.float32)
    assert figures(said, labels) == {"rmse": 1}
    assert figures(said, labels, Fraction(ONE**2)) == {}
