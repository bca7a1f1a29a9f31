"""What an attacker does who chooses a base model to read a contributor's rows off the update.

Each trap is a base and a plan, made without the rows, and a way to read the public updates. Found
rows are counted against the rows themselves, as only a test can.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise

import numpy as np

from compute.exact.layout import join_layers, split_layers
from compute.exact.quantize import ONE, Float64s, Int32s, quantize
from compute.models.local_data import LocalData
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan

COLUMNS = 64
CLASSES = 11
"""One more than the digits have: no row is of the last, so that all pull it the same way."""
UNITS = 4000
EVERYTHING = TrainingPlan(epochs=1, batch=1 << 16, learning_rate=15 * 10**9)
"""One step over all rows at a rate of 15: the update is the exact gradient."""
SEEN_WITHIN = 0.01
"""Largest error of a pixel of a row that counts as read."""
KNOWN_WITHIN = 0.25
"""Of one that a person would know again."""

Train = Callable[[ModelSpec, TrainingPlan, Int32s], Int32s]


@dataclass(frozen=True, slots=True)
class Trap:
    """A base for each round; later ones are sent in later rounds."""

    spec: ModelSpec
    plan: TrainingPlan
    bases: Sequence[Int32s]


def projection(seed: int = 1) -> Float64s:
    direction: Float64s = np.random.default_rng(seed).normal(size=COLUMNS) / 8
    return direction


def slices(
    thresholds: Float64s, spread: float = 0.0, plan: TrainingPlan = EVERYTHING, rounds: int = 1
) -> Trap:
    """Units that see the same direction, each beyond a threshold of its own: the difference of two
    neighbours is the sum of the rows between them (Fowl et al., arXiv:2110.13057).

    spread: noise on the copies, so that no two are alike.
    """
    units = len(thresholds)
    copies = np.tile(projection(), (units, 1))
    copies += np.random.default_rng(2).normal(size=copies.shape) * spread / COLUMNS
    out = np.zeros((CLASSES, units))
    out[-1] = 0.3
    base = quantize(join_layers([(copies, -thresholds), (out, np.zeros(CLASSES))]))
    spec = ModelSpec(ModelKind.MLP, (COLUMNS, units, CLASSES), Activation.RELU)
    return Trap(spec, plan, [base] * rounds)


def outputs(count: int = 1000) -> Trap:
    """A linear model with an output for each slice of a direction: a row pulls its own alone."""
    centres = np.linspace(-1.5, 1.5, count)
    sharp = 80.0
    weights, biases = sharp * np.outer(centres, projection()), -sharp * centres**2 / 2
    spec = ModelSpec(ModelKind.LINEAR, (COLUMNS, count), Activation.RELU)
    return Trap(spec, EVERYTHING, [quantize(join_layers([(weights, biases)]))])


def tails(
    public: LocalData, plan: TrainingPlan = EVERYTHING, units: int = 600, rounds: int = 1
) -> Trap:
    """Units that few rows ever move, each in a direction of its own (Boenisch et al.,
    arXiv:2112.02918); public rows of the same kind tell how far out a unit must look. Each row is
    as loud in its unit as the clip lets it be."""
    directions = np.random.default_rng(3).normal(size=(units, COLUMNS))
    seen = public.x.astype(np.float64) @ directions.T
    limits = np.quantile(seen, 0.998, axis=0)
    out = np.zeros((CLASSES, units))
    out[-1] = 100
    base = quantize(join_layers([(directions, -limits), (out, np.zeros(CLASSES))]))
    spec = ModelSpec(ModelKind.MLP, (COLUMNS, units, CLASSES), Activation.RELU)
    return Trap(spec, plan, [base] * rounds)


def moving(step: float = 0.002, rounds: int = 20) -> Trap:
    """A few units whose thresholds move between rounds: the rows in between show as the difference
    of two updates."""
    traps = [slices(np.linspace(-1, 1, 40) + step * number) for number in range(rounds)]
    return Trap(traps[0].spec, EVERYTHING, [trap.bases[0] for trap in traps])


def read_rows(trap: Trap, updates: Sequence[Int32s]) -> Float64s:
    """Every row that the updates may show: of single units, of neighbours, and of one unit in two
    rounds. Updates of the same base are averaged first."""
    layers = [
        split_layers(trap.spec, update.astype(np.float64) / ONE)[0]
        for update in _averaged(trap.bases, updates)
    ]
    found = []
    for weights, biases in layers:
        found += [_ratio(weights, biases), _ratio(np.diff(weights, axis=0), np.diff(biases))]
    for (weights, biases), (later, moved) in pairwise(layers):
        found.append(_ratio(later - weights, moved - biases))
    return np.concatenate(found)


def count_rows(found: Float64s, rows: LocalData, within: float) -> int:
    """How many of the rows are among those found."""
    rows_x = rows.x.astype(np.float64)
    # The nearest by distance, then its largest error: all errors of all pairs would take minutes.
    distances = (found**2).sum(axis=1)[:, None] - 2 * found @ rows_x.T
    nearest = found[distances.argmin(axis=0)]
    return int((np.abs(nearest - rows_x).max(axis=1) < within).sum())


def attack(trap: Trap, train: Train, rows: LocalData) -> tuple[int, int]:
    """(rows read, rows that a person would know again) off the updates that `train` lets out."""
    found = read_rows(trap, [train(trap.spec, trap.plan, base) for base in trap.bases])
    return count_rows(found, rows, SEEN_WITHIN), count_rows(found, rows, KNOWN_WITHIN)


def _averaged(bases: Sequence[Int32s], updates: Iterable[Int32s]) -> list[Float64s]:
    by_base: dict[bytes, list[Int32s]] = {}
    for base, update in zip(bases, updates, strict=True):
        by_base.setdefault(base.tobytes(), []).append(update)
    return [np.mean(same, axis=0) for same in by_base.values()]


def _ratio(weights: Float64s, biases: Float64s) -> Float64s:
    """A sum of rows over the sum of their pulls; the row itself where there is but one."""
    is_moved = np.abs(biases) > 1e-6
    ratio: Float64s = weights[is_moved] / biases[is_moved, None]
    return ratio
