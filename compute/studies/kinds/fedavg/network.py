"""Trains a model of any family by federated averaging, and keeps the round with the least loss."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Final

import numpy as np

from compute.exact.quantize import INT32_MAX, ONE, Float64s, Int32s, Int64s, quantize
from compute.exact.shard import Shard
from compute.export.api import AllowedFamily
from compute.features.document import outputs_of
from compute.models.family import ModelFamily
from compute.models.opening import family_of
from compute.studies.algorithm import COUNT_BITS, Asking
from compute.studies.averaging import JointWeights, LocalUpdate
from compute.studies.kinds.fedavg.inputs import HELD_FOLD, NetworkTable
from compute.studies.kinds.fedavg.planned import PlannedNetwork, as_allowed
from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.training.local import plan_of_round, train_model
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.model import Objective, count_parameters, is_exact

LOSS_LAYOUT: Final = ((2, 96),)
"""The sum of the losses in fixed point, and the rows."""
SCORED_CELLS_MAX: Final = 1 << 22


@dataclass(frozen=True, slots=True, eq=False)
class JointNetwork:
    """What all sites know of the network, and what each does with it."""

    settings: NetworkSettings
    inputs: NetworkTable
    planned: PlannedNetwork

    @property
    def family(self) -> AllowedFamily:
        """It runs no module."""
        return AllowedFamily(self.planned.spec, documents=self.planned.recipes)

    @contextmanager
    def opened(self, rows: SiteRows) -> Iterator[ModelFamily]:
        with as_allowed(rows, self.settings, self.inputs.features, self.planned.recipes):
            yield family_of(self.planned.spec)

    def seed(self, *numbers: int) -> bytes:
        return sha256(repr((self.settings.seed, *numbers)).encode())

    def sum_losses(self, rows: SiteRows, parameters: Int32s) -> list[int]:
        """Of the held-back rows, as `LOSS_LAYOUT` says."""
        with self.opened(rows) as family:
            held, total = self.inputs.divide(rows)[1], 0
            has_numbers = family.spec.objective is Objective.REGRESSION
            step = max(1, SCORED_CELLS_MAX // held.x.shape[1])
            for part in (held.select(slice(at, at + step)) for at in range(0, len(held.y), step)):
                labels = quantize(part.y).astype(np.int64) if has_numbers else part.y
                shard = Shard(quantize(part.x), labels, has_numbers)
                total += family.score([parameters], [shard], None)[0][0].loss
        return [total, len(held.y)]

    def held_outputs(self, parameters: Int32s, _fit: int, rows: SiteRows, places: Int64s) -> Int32s:
        """With its parameters, a `HeldOutputs`."""
        held = np.flatnonzero(self.inputs.read(rows).folds == HELD_FOLD)
        with self.opened(rows) as family:
            x = self.inputs.divide(rows)[1].x[held.searchsorted(places)]
            return family.outputs(parameters, quantize(x))


@dataclass(frozen=True, slots=True)
class TrainedNetwork:
    parameters: Int32s = field(repr=False)
    best: int
    """The round that they are from."""
    losses: list[Decimal]
    """After each round, on the held-back rows: the log loss, or the scaled squared error."""
    held_rows: int


def train_network(network: JointNetwork, sites: int) -> Asking[TrainedNetwork]:
    """A round's loss comes with the first step of the next one, so it needs no step of its own."""
    planned, step = network.planned, TrainNetwork(network)
    model = JointWeights((yield from _find_start(network, sites)), sites, _momentum_of(network))
    yield from model.run_round(step)
    losses, best, kept = list[Decimal](), 0, model.weights
    while True:
        weights = model.weights
        if len(losses) + 1 < planned.rounds:
            loss, rows = (yield from model.run_round(step)).sums
        else:
            loss, rows = yield SumLosses(network, weights)
        losses.append(Decimal(loss) / (rows * ONE))
        if not best or losses[-1] < losses[best - 1]:
            best, kept = len(losses), weights
        if len(losses) == planned.rounds or 0 < planned.patience <= len(losses) - best:
            return TrainedNetwork(_fixed(kept), best, losses, rows)


def find_trivial_loss(network: JointNetwork) -> Asking[Decimal | None]:
    """The least log loss of a constant on the held-back rows. None for a regression."""
    classes, objective = outputs_of(network.inputs.features)
    if objective is Objective.REGRESSION:
        return None
    counts = yield CountHeldClasses(network, classes)
    shares = [Decimal(count) / sum(counts) for count in counts if count]
    return -sum((share * share.ln() for share in shares), Decimal(0))


@dataclass(frozen=True, slots=True)
class TrainNetwork:
    """A `LocalStep`. A site counts by the rows that it learns from."""

    TAG = "TrainNetwork"

    network: JointNetwork = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return LOSS_LAYOUT

    def train(self, rows: SiteRows, weights: Float64s, number: int) -> LocalUpdate:
        network, planned, start = self.network, self.network.planned, _fixed(weights)
        losses = network.sum_losses(rows, start) if number > 1 else [0, 0]
        plan = plan_of_round(planned.plan, number - 1, planned.rounds)
        with network.opened(rows):
            if not len((data := network.inputs.divide(rows)[0]).y):
                return LocalUpdate(weights, 0, losses)
            trained = train_model(planned.spec, plan, start, data, network.seed(number, rows.site))
        return LocalUpdate(trained / ONE, len(data.y), losses)


@dataclass(frozen=True, slots=True)
class StartNetwork:
    """A `LocalStep` that gives all sites the weights with which the first one would begin."""

    TAG = "StartNetwork"

    network: JointNetwork = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ()

    def train(self, rows: SiteRows, weights: Float64s, _number: int) -> LocalUpdate:
        if rows.site:
            return LocalUpdate(weights, 0)
        with self.network.opened(rows) as family:
            return LocalUpdate(family.initial(self.network.seed()) / ONE, 1)


@dataclass(frozen=True, slots=True)
class SumLosses:
    TAG = "SumLosses"

    network: JointNetwork = field(compare=False)
    weights: Float64s = field(compare=False, repr=False)

    @property
    def layout(self) -> SumLayout:
        return LOSS_LAYOUT

    def measure(self, rows: SiteRows) -> list[int]:
        return self.network.sum_losses(rows, _fixed(self.weights))


@dataclass(frozen=True, slots=True)
class CountHeldClasses:
    TAG = "CountHeldClasses"

    network: JointNetwork = field(compare=False)
    classes: int

    @property
    def layout(self) -> SumLayout:
        return ((self.classes, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        coded = self.network.inputs.read(rows)
        held = coded.labels[coded.folds == HELD_FOLD].astype(np.int64)
        return [*map(int, np.bincount(held, minlength=self.classes))]


def _find_start(network: JointNetwork, sites: int) -> Asking[Float64s]:
    """Those of a module depend on the machine, so they come through a sum."""
    if is_exact(spec := network.planned.spec):
        with network.family.allowed():
            return family_of(spec).initial(network.seed()) / ONE
    start = JointWeights(np.zeros(count_parameters(spec)), sites)
    yield from start.run_round(StartNetwork(network))
    return start.weights


def _momentum_of(network: JointNetwork) -> float | Float64s:
    """Running statistics get none: they are measured, not descended."""
    momentum = float(network.settings.server_momentum or 0)
    with network.family.allowed():
        return momentum and np.where(family_of(network.planned.spec).descended(), momentum, 0.0)


def _fixed(weights: Float64s) -> Int32s:
    return quantize(weights.clip(-INT32_MAX / ONE, INT32_MAX / ONE))
