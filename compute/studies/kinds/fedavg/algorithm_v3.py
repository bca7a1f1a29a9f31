"""Version 3 of `fedavg`, for the studies and sites of release 0.14.0.

Its rounds are ordinary sums, and it has no SCAFFOLD.
"""

from dataclasses import dataclass, field
from decimal import Decimal
from typing import Final

import numpy as np

from compute.exact.quantize import ONE, Float64s
from compute.models.opening import family_of
from compute.studies.algorithm import (
    LARGE_VECTOR_BYTES_MAX,
    Algorithm,
    Asking,
    Repeatability,
    StudyFacts,
)
from compute.studies.averaging import ROUND_STEPS, JointWeights, LocalUpdate
from compute.studies.census import CENSUS_STEPS_MAX
from compute.studies.kinds.fedavg.network import JointNetwork, TrainedNetwork, fix_weights
from compute.studies.kinds.fedavg.options import NetworkOptions
from compute.studies.kinds.fedavg.settings import SCAFFOLD, NetworkSettings, make_settings, needs
from compute.studies.kinds.fedavg.stages import prepare_network, score_network
from compute.studies.result import StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.training import shortcuts
from compute.studies.training.settings import choose_checks
from compute.training.local import plan_of_round, train_model
from p2p_aios.errors import Invalid
from p2p_aios.types.model import count_parameters, is_exact
from p2p_aios.types.studies import STEPS_MAX, StudyKind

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

    def train(self, rows: SiteRows, weights: Float64s, number: int) -> LocalUpdate:
        network, planned, start = self.network, self.network.planned, fix_weights(weights)
        losses = _sum_losses(network, rows, weights) if number > 1 else [0, 0]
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
        return _sum_losses(self.network, rows, self.weights)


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


def _sum_losses(network: JointNetwork, rows: SiteRows, weights: Float64s) -> list[int]:
    score = network.score_held(rows, fix_weights(weights))
    return [score.loss, score.rows]


def settle(options: NetworkOptions) -> NetworkSettings:
    """Raises Invalid(`wish_malformed`) for what only later versions can do."""
    if options.start_from is not None:
        raise Invalid("wish_malformed", "--start-from is not possible at these sites")
    if options.optimizer == SCAFFOLD:
        raise Invalid("wish_malformed", f"--optimizer {SCAFFOLD} is not possible at these sites")
    return make_settings(options)


def _discloses(settings: NetworkSettings, rules: DisclosureRules) -> str:
    return f"{say_what_fit_discloses(settings, rules)} {shortcuts.DISCLOSED}"


def say_what_fit_discloses(settings: NetworkSettings, rules: DisclosureRules) -> str:
    if not rules.allows_averaging:
        return "No network is trained: that needs --allow-averaging."
    said = ""
    if code := " and ".join(settings.modules):
        said += f"Your copy of {code} runs on the rows, with your rights. "
    if rules.allows_wide_models:
        said += "The model may name more categories than --max-levels. "
    return said + (
        "The other sites see the average of all sites' updates in each round. It can show single "
        "rows, labels included, and so can the model, which has no ε."
    )


def _repeats(settings: NetworkSettings, _attachment: bytes) -> Repeatability:
    if settings.modules or settings.base:
        return Repeatability.NEVER
    return Repeatability.ON_THIS_MACHINE


ALGORITHM: Final = Algorithm(
    StudyKind("fedavg", 3),
    NetworkSettings,
    settle,
    needs,
    conduct,
    steps_max=STEPS_MAX - 1 - CENSUS_STEPS_MAX,
    discloses=_discloses,
    vector_bytes_max=LARGE_VECTOR_BYTES_MAX,
    usual_steps=lambda settings: ROUND_STEPS * (settings.rounds or 10) + 25,
    options=NetworkOptions,
    checks=lambda settings: choose_checks(settings.table, has_inputs=not settings.base),
    title="a neural network, trained by federated averaging",
    repeats=_repeats,
    has_model=True,
)
