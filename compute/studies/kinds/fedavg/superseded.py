"""What is needed to verify the stored studies of earlier versions of `fedavg`.

Up to version 3, the rounds are ordinary sums, and there is no SCAFFOLD.
"""

from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Any, Final

import numpy as np

from compute.exact.quantize import ONE, Float64s
from compute.models.opening import family_of
from compute.studies.algorithm import (
    Algorithm,
    Asking,
    StudyFacts,
    refuse_measuring,
)
from compute.studies.averaging import JointWeights
from compute.studies.census import CENSUS_STEPS_MAX
from compute.studies.kinds.fedavg.algorithm import ALGORITHM
from compute.studies.kinds.fedavg.network import JointNetwork, TrainedNetwork, fix_weights
from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.kinds.fedavg.stages import prepare_network, score_network
from compute.studies.result import StudyResult
from compute.studies.ring import SumLayout
from p2p_aios.types.model import count_parameters, is_exact
from p2p_aios.types.studies import STEPS_MAX

LOSS_LAYOUT: Final = ((2, 96),)
"""The sum of the losses in fixed point, and the rows."""


def conduct(settings: NetworkSettings, study: StudyFacts) -> Asking[StudyResult]:
    network = yield from prepare_network(settings, study)
    trained = yield from train_network(network, len(study.sites))
    return (yield from score_network(network, trained, study))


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
            return TrainedNetwork(fix_weights(kept), best, dict(enumerate(losses, 1)), rows)


@dataclass(frozen=True, slots=True)
class TrainNetwork:
    """A `LocalStep`. A site counts by the rows that it learns from."""

    TAG = "TrainNetwork"

    network: JointNetwork = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return LOSS_LAYOUT


@dataclass(frozen=True, slots=True)
class StartNetwork:
    """A `LocalStep` that gives all sites the weights with which the first one would begin."""

    TAG = "StartNetwork"

    network: JointNetwork = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ()


@dataclass(frozen=True, slots=True)
class SumLosses:
    TAG = "SumLosses"

    network: JointNetwork = field(compare=False)
    weights: Float64s = field(compare=False, repr=False)

    @property
    def layout(self) -> SumLayout:
        return LOSS_LAYOUT

    measure = refuse_measuring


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


_NEWEST: Final[Algorithm[Any]] = ALGORITHM
_THIRD: Final = replace(
    _NEWEST,
    settings=NetworkSettings,
    conduct=conduct,
    steps_max=STEPS_MAX - 1 - CENSUS_STEPS_MAX,
    plan_rounds=None,
)
VERSIONS: Final = {1: replace(_THIRD, steps_max=252), 2: _THIRD, 3: _THIRD, 4: _NEWEST}
