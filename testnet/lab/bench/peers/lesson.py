"""What all programs learn: the same clients, rows, model and steps. Needs only numpy.

The model is a neural network with one hidden layer of ReLU units. Each client makes one pass over
its rows with SGD. The parameters are one vector, in the order of `compute.exact.layout`.
"""

import json
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import numpy as np
import numpy.typing as npt

Floats = npt.NDArray[np.float32]
BATCH: Final = 16
RATE: Final = np.float32(0.1)
COLUMNS: Final = 64
HIDDEN: Final = 64
CLASSES: Final = 10


@dataclass(frozen=True)
class Lesson:
    x: Floats
    """(clients, rows, columns)"""
    y: npt.NDArray[np.int64]
    """(clients, rows)"""
    test_x: Floats
    test_y: npt.NDArray[np.int64]
    base: Floats
    """The first parameters."""

    def train(self, parameters: Floats, client: int, seed: int) -> Floats:
        """The parameters after a pass over the rows of a client."""
        layers = split(parameters.copy())
        x, y = self.x[client], self.y[client]
        order = np.random.default_rng(seed).permutation(len(y))
        for start in range(0, len(y), BATCH):
            _descend(layers, x[order[start : start + BATCH]], y[order[start : start + BATCH]])
        return np.concatenate([part.ravel() for part in layers])

    def accuracy(self, parameters: Floats) -> float:
        """0 to 1 on the test rows."""
        w1, b1, w2, b2 = split(parameters)
        logits = np.maximum(self.test_x @ w1.T + b1, 0) @ w2.T + b2
        return float((logits.argmax(axis=1) == self.test_y).mean())


@dataclass
class LearningRecord:
    """The accuracy and the time after each round."""

    accuracies: list[float] = field(default_factory=list)
    times_s: list[float] = field(default_factory=list)

    def add(self, accuracy: float) -> None:
        self.accuracies.append(accuracy)
        self.times_s.append(time.time())

    def write(self) -> None:
        """Print a line for the benchmark."""
        print(json.dumps({"accuracies": self.accuracies, "times_s": self.times_s}))


def load(path: str | Path) -> Lesson:
    with np.load(path) as arrays:
        return Lesson(**{name: arrays[name] for name in arrays.files})


def split(parameters: Floats) -> list[Floats]:
    """Views of the weights and biases of both layers."""
    shapes = ((HIDDEN, COLUMNS), (HIDDEN,), (CLASSES, HIDDEN), (CLASSES,))
    ends = np.cumsum([np.prod(shape) for shape in shapes])[:-1]
    parts = np.split(parameters, ends)
    return [part.reshape(shape) for part, shape in zip(parts, shapes, strict=True)]


def _descend(layers: list[Floats], x: Floats, y: npt.NDArray[np.int64]) -> None:
    """One step of SGD on the mean cross-entropy, in place."""
    w1, b1, w2, b2 = layers
    hidden = np.maximum(x @ w1.T + b1, 0)
    logits = hidden @ w2.T + b2
    signal = np.exp(logits - logits.max(axis=1, keepdims=True))
    signal /= signal.sum(axis=1, keepdims=True)
    signal[np.arange(len(y)), y] -= 1
    signal /= np.float32(len(y))
    d_hidden = (signal @ w2) * (hidden > 0)
    gradients = (d_hidden.T @ x, d_hidden.sum(axis=0), signal.T @ hidden, signal.sum(axis=0))
    for part, gradient in zip(layers, gradients, strict=True):
        part -= RATE * gradient
