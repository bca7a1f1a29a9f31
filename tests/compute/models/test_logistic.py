"""Logistic regression: training finds what scikit-learn finds, and scores are exact."""

import numpy as np
import pytest
from sklearn.datasets import load_breast_cancer
from sklearn.linear_model import LogisticRegression

from compute.exact.arithmetic import exp_negative, ln
from compute.exact.layout import split_layers
from compute.exact.quantize import ONE, dequantize
from compute.exact.shard import Shard, make_shard
from compute.models.dense import backpropagate
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.training.local import train_model
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan, check_model

SPEC = ModelSpec(ModelKind.LOGISTIC, (30, 1), Activation.RELU)


def tumours() -> LocalData:
    """(569, 30), standardized; class 1 is benign."""
    x, y = load_breast_cancer(return_X_y=True)
    return LocalData(((x - x.mean(0)) / x.std(0)).astype(np.float32), y.astype(np.int64))


def test_training_comes_near_the_optimum_of_scikit_learn() -> None:
    data = tumours()
    plan = TrainingPlan(epochs=60, batch=32, learning_rate=100_000_000)
    found = train_model(SPEC, plan, initial_parameters(SPEC, b"logistic"), data, b"order")
    score = evaluate(SPEC, found, make_shard(data.x, data.y))
    best = LogisticRegression().fit(data.x, data.y)
    probability = best.predict_proba(data.x)[np.arange(len(data.y)), data.y]
    assert score.correct / score.rows >= best.score(data.x, data.y) - 0.01
    assert score.loss / ONE / score.rows <= -np.log(probability).mean() + 0.02


def test_eq_5_through_sigma_in_integers() -> None:
    """The loss of a row is ln(1 + e^-m), where m is f(x), or -f(x) for class 0."""
    theta = np.array([2 * ONE, -ONE, ONE // 2], np.int32)
    x = np.random.default_rng(5).integers(-3 * ONE, 3 * ONE, (50, 2)).astype(np.int32)
    f = [(2 * a * ONE - b * ONE) // ONE + ONE // 2 for a, b in x.tolist()]
    labels = np.arange(50) % 2
    margins = np.array([v if label else -v for v, label in zip(f, labels, strict=True)])
    tail = ln(ONE + exp_negative(np.abs(margins)))
    spec = ModelSpec(ModelKind.LOGISTIC, (2, 1), Activation.RELU)
    score = evaluate(spec, theta, Shard(x, labels))
    assert score.loss == int((np.maximum(-margins, 0) + tail).sum())
    assert score.correct == sum((v > 0) == bool(label) for v, label in zip(f, labels, strict=True))


def test_the_gradient_is_that_of_the_cross_entropy() -> None:
    data = tumours()
    x, y = data.x[:40], data.y[:40]
    layers = split_layers(SPEC, dequantize(initial_parameters(SPEC, b"slope")))
    ((weights, bias),) = layers
    (inputs,), (signal,) = backpropagate(SPEC, layers, x, y)
    probability = 1 / (1 + np.exp(-(x @ weights.T + bias)[:, 0]))
    assert inputs is x
    assert np.allclose(signal[:, 0], (probability - y) / 40, atol=1e-6)


@pytest.mark.parametrize("layers", [(30, 2), (30, 4, 1)])
def test_it_has_one_output(layers: tuple[int, ...]) -> None:
    with pytest.raises(Invalid) as caught:
        check_model(ModelSpec(ModelKind.LOGISTIC, layers, Activation.RELU))
    assert caught.value.code == "model_malformed"
