"""Measure the exact aggregation rules, and beside them the same rules in floating point.

There are 100 updates with a million parameters each, as large as in a usual round. The versions in
floating point are direct uses of numpy with float32. They may give other bytes on other machines.
Both take turns. Figures are medians.
"""

import statistics
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import numpy as np

from compute.exact.aggregation.aggregate import aggregate
from compute.exact.aggregation.centered import STEPS
from compute.exact.quantize import Float32s, quantize
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from testnet.lab.bench import Measured

UPDATES: Final = 100
PARAMETERS: Final = 1_000_000
HOSTILE: Final = 20
REPEATS: Final = 5
SPREAD: Final = 0.02
"""Standard deviation of the parameters. In a round of training, they change by about as much."""
SEED: Final = sha256(b"aios bench aggregate")


def measure(updates: int = UPDATES, parameters: int = PARAMETERS) -> Measured:
    """Returns (figures, peers): seconds for each rule, here and in numpy."""
    random = np.random.default_rng(7)
    floats = random.standard_normal((updates, parameters), np.float32) * np.float32(SPREAD)
    exact = np.stack([quantize(row) for row in floats])
    hostile = updates * HOSTILE // UPDATES
    figures, peers = {}, {}
    for rule, twin in _TWINS.items():
        chosen = Aggregation(rule, hostile=0 if rule is AggregationRule.MEAN else hostile)
        name = f"{rule.name.lower()}_s"
        figures[name], peers[f"numpy_{name}"] = _medians(
            partial(aggregate, chosen, exact, [1] * updates, SEED), partial(twin, floats, hostile)
        )
    return figures, peers


def _medians(*works: Callable[[], Any]) -> list[float]:
    """Median seconds of each work."""
    seconds: list[list[float]] = [[] for _ in works]
    for _ in range(REPEATS):
        for work, found in zip(works, seconds, strict=True):
            start = time.perf_counter()
            work()
            found.append(time.perf_counter() - start)
    return [statistics.median(found) for found in seconds]


def _krum(updates: Float32s, hostile: int) -> Float32s:
    products = updates @ updates.T
    lengths = np.diagonal(products)
    distances = np.sort(lengths[:, np.newaxis] + lengths - 2 * products, axis=1)
    best: Float32s = updates[np.argmin(distances[:, : len(updates) - hostile].sum(axis=1))]
    return best


def _centered_clipping(updates: Float32s, _hostile: int) -> Float32s:
    centre: Float32s = np.median(updates, axis=0)
    for _ in range(STEPS):
        gaps = updates - centre
        distances = np.linalg.norm(gaps, axis=1)
        factors = np.minimum(1, np.median(distances) / distances)
        centre = centre + factors.astype(np.float32) @ gaps / np.float32(len(updates))
    return centre


_TWINS: Final[dict[AggregationRule, Callable[[Float32s, int], Any]]] = {
    AggregationRule.MEAN: lambda updates, _: updates.mean(axis=0),
    AggregationRule.MEDIAN: lambda updates, _: np.median(updates, axis=0),
    AggregationRule.TRIMMED_MEAN: lambda updates, f: np.sort(updates, axis=0)[f:-f].mean(axis=0),
    AggregationRule.KRUM: _krum,
    AggregationRule.CENTERED_CLIPPING: _centered_clipping,
}
