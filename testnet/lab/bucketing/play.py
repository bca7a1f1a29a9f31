"""Plays one run: 600 steps in which 25 workers train a model together."""

from typing import Final

import numpy as np

from compute.exact.aggregation.aggregate import aggregate, next_model
from compute.exact.layout import Layer, split_layers
from compute.exact.quantize import Float32s, Int32s, Int64s, dequantize, quantize
from compute.models import mlp
from compute.models.dense import backpropagate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.model import count_parameters
from testnet.lab.bucketing.attackers import ATTACKS, LABEL_MAX, GradientAttack
from testnet.lab.bucketing.setting import (
    BATCH,
    HONEST,
    HOSTILE,
    LEARNING_RATE,
    MODEL,
    MOMENTUM,
    STEPS,
    WORKERS,
    Run,
)

_EQUAL: Final = (1,) * WORKERS
Layers = list[Layer[np.float32]]
PARAMETERS: Final = count_parameters(MODEL)


def play(run: Run, training: LocalData, test: LocalData, steps: int = STEPS) -> float:
    """The accuracy on the test rows after the last step, 0 to 1."""
    random = np.random.default_rng(run.seed)
    attack = ATTACKS[run.attack]
    conspire = None if attack.conspire is None else attack.conspire(random)
    model = initial_parameters(MODEL, run.seed.to_bytes(8, "big"))
    owned = divide(training)
    sent = np.zeros((WORKERS, PARAMETERS), np.float32)
    honest, hostile = sent[:HONEST], sent[HONEST:]
    for step in range(steps):
        layers = split_layers(MODEL, dequantize(model))
        # Momentum: honest workers send the sum of their gradients, in which older ones fade.
        honest *= np.float32(MOMENTUM * run.has_momentum)
        honest += _learn(layers, training, owned, random)
        if conspire is None:
            hostile[:] = _learn_wrongly(layers, training, attack, random)
        else:
            hostile[:] = conspire(honest)
        seed = sha256(run.seed.to_bytes(8, "big") + step.to_bytes(8, "big"))
        updates = quantize(sent * np.float32(-LEARNING_RATE))
        model = next_model(model, aggregate(run.aggregation, updates, _EQUAL, seed).delta)
    return accuracy_of(model, test)


def divide(training: LocalData) -> Int64s:
    """The rows of each honest worker, sorted by digit: (HONEST, rows)."""
    order = np.argsort(training.y, kind="stable")
    return order[: len(order) // HONEST * HONEST].reshape(HONEST, -1)


def accuracy_of(model: Int32s, test: LocalData) -> float:
    """Share of the test rows with the right class, 0 to 1."""
    _, logits = mlp.forward(split_layers(MODEL, dequantize(model)), MODEL.activation, test.x)
    return float((logits.argmax(axis=1) == test.y).mean())


def _learn(
    layers: Layers, training: LocalData, owned: Int64s, random: np.random.Generator
) -> Float32s:
    """The gradients of the honest workers."""
    places = random.integers(owned.shape[1], size=(HONEST, BATCH))
    rows = np.take_along_axis(owned, places, axis=1).ravel()
    return gradients_of(layers, training.x[rows], training.y[rows])


def _learn_wrongly(
    layers: Layers, training: LocalData, attack: GradientAttack, random: np.random.Generator
) -> Float32s:
    """What hostile workers send that train on rows of all digits."""
    rows = random.integers(len(training.y), size=HOSTILE * BATCH)
    labels = LABEL_MAX - training.y[rows] if attack.has_wrong_labels else training.y[rows]
    gradients = gradients_of(layers, training.x[rows], labels)
    return -gradients if attack.is_reversed else gradients


def gradients_of(layers: Layers, x: Float32s, y: Int64s) -> Float32s:
    """The gradient of each worker's mean loss, in few and large products: (workers, PARAMETERS).

    x: (workers · BATCH, columns), the rows of each worker side by side; y: (workers · BATCH,).
    """
    workers = len(y) // BATCH
    inputs, signals = backpropagate(MODEL, layers, x, y)
    found = np.empty((workers, PARAMETERS), np.float32)
    places = [split_layers(MODEL, row) for row in found]
    for index, (taken, signal) in enumerate(zip(inputs, signals, strict=True)):
        # The loss was the mean over the rows of all workers.
        signal *= np.float32(workers)
        for place, rows, d_rows in zip(
            places, np.split(taken, workers), np.split(signal, workers), strict=True
        ):
            weights, bias = place[index]
            np.matmul(d_rows.T, rows, out=weights)
            d_rows.sum(axis=0, out=bias)
    return found
