"""The cost of one update on MNIST, beside a plain loop of numpy; and FedAvg with that loop."""

import time
import tracemalloc
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.privacy.dp_sgd import DpSgd
from compute.training.local import train_update
from p2p_aios.types.model import ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import FIXED_ONE
from testnet.lab.bench import Measured
from testnet.lab.mnist import PIXELS, load_mnist

CONTRIBUTORS: Final = 3
ROUNDS: Final = 10
HIDDEN: Final = 200
SPEC: Final = ModelSpec(ModelKind.MLP, (PIXELS, HIDDEN, 10))
RATE: Final = 0.2
BATCH: Final = 64
LARGE_BATCH: Final = 512
"""Noise costs the same in each step, so it needs larger batches."""
REPEATS: Final = 3


def measure_update(mnist: Path) -> Measured:
    """Processor time of one pass over 20,000 rows. Time and memory for 6,000 and 60,000 rows.

    Raises as `load_mnist`.
    """
    train, _ = load_mnist(mnist)
    own, random = _first(train, len(train.y) // CONTRIBUTORS), np.random.default_rng(0)
    weights, base = _first_weights(random), initial_parameters(SPEC, b"bench")

    def update(rows: LocalData, batch: int = BATCH, dp_sgd: DpSgd | None = None) -> object:
        plan = TrainingPlan(epochs=1, batch=batch, learning_rate=round(RATE * FIXED_ONE))
        return train_update(SPEC, plan, base, rows, b"bench", dp_sgd)

    works: dict[str, Callable[[], object]] = {}
    for batch in (BATCH, LARGE_BATCH):
        works[f"batch_{batch}_ms"] = partial(update, own, batch)
        works[f"noise_batch_{batch}_ms"] = partial(update, own, batch, DpSgd())
        works[f"numpy_batch_{batch}_ms"] = partial(_train_plainly, weights, own, batch, random)
    sizes = (_first(train, len(train.y) // 10), train)
    works |= {f"{len(rows.y)}_rows_ms": partial(update, rows) for rows in sizes}
    figures = _processor_ms(works)
    for rows in sizes:
        peak = rows.x.nbytes + rows.y.nbytes + _peak_bytes(partial(update, rows))
        figures[f"{len(rows.y)}_rows_mb"] = peak / 1e6
    peers = {key: figures.pop(key) for key in works if key.startswith("numpy_")}
    return figures, peers


def fedavg_accuracy(train: LocalData, test: LocalData) -> float:
    """Of the last model. In each round, each contributor makes one pass over its rows."""
    random = np.random.default_rng(0)
    weights = _first_weights(random)
    shares = [slice(first, None, CONTRIBUTORS) for first in range(CONTRIBUTORS)]
    owned = [LocalData(train.x[share].copy(), train.y[share]) for share in shares]
    for _ in range(ROUNDS):
        models = [_train_plainly(weights, rows, BATCH, random) for rows in owned]
        weights = [np.mean(tensors, axis=0) for tensors in zip(*models, strict=True)]
    first, first_bias, second, second_bias = weights
    logits = np.maximum(test.x @ first + first_bias, 0) @ second + second_bias
    return float(np.mean(logits.argmax(axis=1) == test.y))


def _first(rows: LocalData, count: int) -> LocalData:
    return LocalData(rows.x[:count], rows.y[:count])


def _first_weights(random: np.random.Generator) -> list[Float32s]:
    weights: list[Float32s] = []
    for inputs, outputs in ((PIXELS, HIDDEN), (HIDDEN, 10)):
        matrix = random.normal(0, (2 / inputs) ** 0.5, (inputs, outputs))
        weights += [matrix.astype(np.float32), np.zeros(outputs, np.float32)]
    return weights


def _train_plainly(
    base: list[Float32s], rows: LocalData, batch: int, random: np.random.Generator
) -> list[Float32s]:
    """One pass of SGD."""
    first, first_bias, second, second_bias = (tensor.copy() for tensor in base)
    order = random.permutation(len(rows.y))
    for start in range(0, len(order), batch):
        chosen = order[start : start + batch]
        x = rows.x[chosen]
        hidden = np.maximum(x @ first + first_bias, 0)
        logits = hidden @ second + second_bias
        signal = np.exp(logits - logits.max(axis=1, keepdims=True))
        signal /= signal.sum(axis=1, keepdims=True)
        signal[np.arange(len(x)), rows.y[chosen]] -= 1
        signal *= RATE / len(x)
        hidden_signal = (signal @ second.T) * (hidden > 0)
        second -= hidden.T @ signal
        second_bias -= signal.sum(axis=0)
        first -= x.T @ hidden_signal
        first_bias -= hidden_signal.sum(axis=0)
    return [first, first_bias, second, second_bias]


def _processor_ms(works: Mapping[str, Callable[[], object]]) -> dict[str, float]:
    """Medians. The works take turns, so a busy machine slows all alike."""
    spent: dict[str, list[float]] = {name: [] for name in works}
    for _ in range(REPEATS):
        for name, work in works.items():
            began = time.process_time()
            work()
            spent[name].append(1000 * (time.process_time() - began))
    return {name: median(times) for name, times in spent.items()}


def _peak_bytes(work: Callable[[], object]) -> int:
    """The most that Python and numpy hold for it at once."""
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
