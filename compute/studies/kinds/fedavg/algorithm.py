"""A neural network by federated averaging: an MLP, a PyTorch module, or LoRA on an encoder."""

from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import Final

from compute.export.api import TrainedModel
from compute.features.document import NumberLabel
from compute.models.opening import family_of
from compute.studies.algorithm import (
    LARGE_VECTOR_BYTES_MAX,
    Algorithm,
    Asking,
    Repeatability,
    StudyFacts,
    together,
)
from compute.studies.averaging import ROUND_STEPS
from compute.studies.census import CENSUS_STEPS_MAX
from compute.studies.kinds.fedavg.inputs import prepare_inputs
from compute.studies.kinds.fedavg.network import (
    JointNetwork,
    TrainedNetwork,
    find_trivial_loss,
    train_network,
)
from compute.studies.kinds.fedavg.options import NetworkOptions
from compute.studies.kinds.fedavg.planned import agree_on_network
from compute.studies.kinds.fedavg.settings import NetworkSettings, make_settings, needs
from compute.studies.result import Figure, ResultTable, StudyResult, list_names
from compute.studies.rules import DisclosureRules
from compute.studies.training import shortcuts
from compute.studies.training.outcome import pack_model
from compute.studies.training.scores import score_held
from compute.studies.training.settings import choose_checks
from p2p_aios.errors import Invalid
from p2p_aios.types.model import count_parameters
from p2p_aios.types.studies import STEPS_MAX, StudyKind
from p2p_aios.units import FIXED_ONE

_TRIVIAL: Final = (
    "No round has beaten the trivial baseline, a constant, on the held-back rows. Try another "
    "--rate, more --rounds, or a simpler model."
)


def conduct(settings: NetworkSettings, study: StudyFacts) -> Asking[StudyResult]:
    if not study.rules.allows_averaging:
        why = "an average of updates can show single rows to the other sites, and not all sites "
        raise Invalid("model_disclosive", f"{why}allow that (--allow-averaging)")
    if settings.publishes:
        study.require_publishing()
    # Consent to a model that is not fitted lifts no limit.
    study, sites = replace(study, rules=replace(study.rules, allows_trees=False)), len(study.sites)
    inputs = yield from prepare_inputs(settings, study)
    planned = yield from agree_on_network(settings, inputs.features, inputs.table.rows, study)
    network = JointNetwork(settings, inputs, planned)
    trained = yield from train_network(network, sites)
    scores, trivial, found = yield from together(
        score_held(inputs, partial(network.held_outputs, trained.parameters), study),
        find_trivial_loss(network),
        shortcuts.find_shortcuts(inputs.prepared, study, has_columns=bool(inputs.table.columns)),
    )
    losses = trained.losses
    if isinstance(label := inputs.features.label, NumberLabel):
        losses = [loss.sqrt() * Decimal(label.scale) for loss in losses]
    name = "rmse" if trivial is None else "log_loss"
    shown = {row["metric"]: row for row in scores["metrics"].records()}.get(name, {})
    # A loss is a score, and is hidden with it.
    curve = [] if shown.get("estimate") is None else [*enumerate(map(float, losses), 1)]
    baseline = shown.get("baseline") if trivial is None else trivial
    is_trivial = bool(shown) and min(losses) >= Decimal(baseline or 0)
    facts = _list_facts(network, trained) | ({} if shown else {"held_rows": None})
    if study.version > 1:
        study.warnings.extend(_explain_rounded(network, trained))
    return StudyResult(
        {**scores, "rounds": ResultTable(("round", name), curve)},
        facts,
        [_TRIVIAL] if is_trivial else [],
        pack_model(TrainedModel(inputs.features, network.family, trained.parameters)),
    ).joined(found)


def _explain_rounded(network: JointNetwork, trained: TrainedNetwork) -> list[str]:
    """Name the tensors of a module that are too small for fixed point. The model shows as much."""
    with network.family.allowed():
        small = family_of(network.planned.spec).vanishing_tensors(trained.parameters)
    warning = (
        f"All values of {list_names(small)} are zero, or nearly. A model is stored in steps of "
        "about 1e-7, and smaller values are lost. If they matter, scale them up in the module."
    )
    return [warning] if small else []


def _list_facts(network: JointNetwork, trained: TrainedNetwork) -> dict[str, Figure]:
    plan, rounds = network.planned.plan, len(trained.losses)
    return {
        "model": network.settings.model,
        "reason": f"Kept round {trained.best} of {rounds}, for its loss on held-back rows.",
        "rows": network.inputs.table.rows,
        "parameters": count_parameters(network.planned.spec),
        "held_back": network.inputs.held_back,
        "held_rows": trained.held_rows,
        "rounds": rounds,
        "kept_round": trained.best,
        "server_momentum": float(network.settings.server_momentum or 0),
        "optimizer": plan.optimizer.name.lower(),
        "rate": plan.learning_rate / FIXED_ONE,
        "momentum": plan.momentum / FIXED_ONE or None,
        "weight_decay": plan.weight_decay / FIXED_ONE or None,
        "schedule": plan.schedule.name.lower(),
        "batch": plan.batch,
        "epochs": plan.epochs,
    }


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
    StudyKind("fedavg", 4),
    NetworkSettings,
    make_settings,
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
