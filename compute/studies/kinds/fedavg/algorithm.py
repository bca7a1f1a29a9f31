"""A neural network by federated averaging: an MLP, a PyTorch module, or LoRA on an encoder."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, cast

from compute.exact.quantize import Int32s, quantize
from compute.studies.algorithm import (
    LARGE_VECTOR_BYTES_MAX,
    Algorithm,
    Asking,
    StudyFacts,
    ask,
    together,
)
from compute.studies.kinds.fedavg.network import JointNetwork
from compute.studies.kinds.fedavg.options import NetworkOptions
from compute.studies.kinds.fedavg.planned import PARAMETERS_MAX, PlannedNetworkV4
from compute.studies.kinds.fedavg.rounds import NetworkTraining, WeightArrays
from compute.studies.kinds.fedavg.settings import SCAFFOLD, NetworkSettingsV4, make_settings, needs
from compute.studies.kinds.fedavg.stages import prepare_network, score_network
from compute.studies.kinds.fedavg.start import attach_start, find_start
from compute.studies.result import Figure, StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rounds.optimizers import JointMomentum
from compute.studies.rounds.training import RoundPlan, run_rounds
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.training import shortcuts
from compute.studies.training.settings import choose_checks
from p2p_aios.errors import Invalid
from p2p_aios.types.model import is_exact
from p2p_aios.types.studies import StudyKind

STEPS_MAX: Final = 100
"""Before and after the rounds."""
PLANNED_ROUNDS_MAX: Final = 100
"""The sites plan no more, unless the submitter asks."""
_STARTED: Final = (
    "The submitter chose the first weights (--start-from). If these have learned from rows that "
    "are now held back, as after another --seed, the scores are too good."
)


def conduct(settings: NetworkSettingsV4, study: StudyFacts) -> Asking[StudyResult]:
    network = yield from prepare_network(settings, study)
    first = yield from find_start(network, settings.start_bytes)
    if settings.start_bytes:
        study.warnings.append(_STARTED)
    steps = cast(PlannedNetworkV4, network.planned).steps
    optimizer = JointMomentum(settings.joint_momentum, is_nesterov=settings.is_corrected)
    training = NetworkTraining(
        network, study, WeightArrays(network.family), first, optimizer, steps
    )
    outcome = yield from run_rounds(training)
    trained = training.keep_best(outcome)
    checks = [] if is_exact(network.planned.spec) else [ask(TryModule(network, trained.parameters))]
    result: StudyResult = (yield from together(score_network(network, trained, study), *checks))[0]
    facts: dict[str, Figure] = {"server_momentum": settings.joint_momentum}
    if steps:
        facts |= {"optimizer": SCAFFOLD, "epochs": None, "local_steps": steps}
    absences = outcome.list_absences(study.sites)
    tables = {"absences": absences} if absences.rows else {}
    return result.joined(StudyResult(tables, facts))


@dataclass(frozen=True, slots=True)
class TryModule:
    """A site refuses a module that returns NaN, also where the rules allow no scores."""

    TAG = "TryModule"

    network: JointNetwork = field(compare=False)
    parameters: Int32s = field(compare=False, repr=False)

    @property
    def layout(self) -> SumLayout:
        return ((1, 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        with self.network.opened(rows) as family:
            for part in self.network.held_parts(rows):
                family.outputs(self.parameters, quantize(part.x))
        return [0]


def _settle(options: NetworkOptions) -> NetworkSettingsV4 | tuple[NetworkSettingsV4, bytes]:
    settings = make_settings(options)
    if options.start_from is None:
        return settings
    if not isinstance(options.start_from, str | os.PathLike):
        raise Invalid("wish_malformed", "--start-from takes the folder of a model")
    return attach_start(settings, Path(options.start_from))


def _discloses(settings: NetworkSettingsV4, rules: DisclosureRules) -> str:
    said = f"{_say_what_fit_discloses(settings, rules)} {shortcuts.DISCLOSED}"
    if not rules.allows_averaging:
        return said
    said += (
        " The submitter sees the loss after each round, and gets the latest model if the study "
        "ends early."
    )
    if settings.start_bytes:
        said += " The submitter has chosen the first weights, which can make updates show more."
    return said


def _say_what_fit_discloses(settings: NetworkSettingsV4, rules: DisclosureRules) -> str:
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


def _plan_rounds(settings: NetworkSettingsV4) -> RoundPlan:
    """Only the sites know the inputs, and with them the size of the model."""
    return RoundPlan(settings.rounds or PLANNED_ROUNDS_MAX, PARAMETERS_MAX)


ALGORITHM: Final = Algorithm(
    StudyKind("fedavg", 5),
    NetworkSettingsV4,
    _settle,
    needs,
    conduct,
    steps_max=STEPS_MAX,
    discloses=_discloses,
    vector_bytes_max=LARGE_VECTOR_BYTES_MAX,
    options=NetworkOptions,
    checks=lambda settings: choose_checks(settings.table, has_inputs=not settings.base),
    title="a neural network, trained by federated averaging",
    has_model=True,
    plan_rounds=_plan_rounds,
)
