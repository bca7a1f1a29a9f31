"""What all versions do before the rounds of a network, and after them."""

from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import Final

from compute.export.api import TrainedModel
from compute.models.opening import family_of
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.kinds.fedavg.inputs import prepare_inputs
from compute.studies.kinds.fedavg.network import JointNetwork, TrainedNetwork, find_trivial_loss
from compute.studies.kinds.fedavg.planned import agree_on_network
from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.result import Figure, ResultTable, StudyResult, list_names
from compute.studies.training import shortcuts
from compute.studies.training.outcome import pack_model
from compute.studies.training.scores import score_held
from p2p_aios.errors import Invalid
from p2p_aios.types.model import count_parameters
from p2p_aios.units import FIXED_ONE

_TRIVIAL: Final = (
    "No round has beaten the trivial baseline, a constant, on the held-back rows. Try another "
    "--rate, more --rounds, or a simpler model."
)


def prepare_network(settings: NetworkSettings, study: StudyFacts) -> Asking[JointNetwork]:
    """Raises Invalid(`model_disclosive`), and as `prepare_inputs` and `agree_on_network`."""
    if not study.rules.allows_averaging:
        why = "an average of updates can show single rows to the other sites, and not all sites "
        raise Invalid("model_disclosive", f"{why}allow that (--allow-averaging)")
    if settings.publishes:
        study.require_publishing()
    # Consent to a model that is not fitted lifts no limit.
    study = replace(study, rules=replace(study.rules, allows_trees=False))
    inputs = yield from prepare_inputs(settings, study)
    planned = yield from agree_on_network(settings, inputs.features, inputs.table.rows, study)
    return JointNetwork(settings, inputs, planned)


def score_network(
    network: JointNetwork, trained: TrainedNetwork, study: StudyFacts
) -> Asking[StudyResult]:
    inputs = network.inputs
    scores, trivial, found = yield from together(
        score_held(inputs, partial(network.held_outputs, trained.parameters), study),
        find_trivial_loss(network),
        shortcuts.find_shortcuts(inputs.prepared, study, has_columns=bool(inputs.table.columns)),
    )
    losses = {number: network.in_units(loss) for number, loss in trained.losses.items()}
    shown = {row["metric"]: row for row in scores["metrics"].records()}.get(network.loss_name, {})
    # A loss is a score, and is hidden with it.
    curve = [] if shown.get("estimate") is None else [(n, float(x)) for n, x in losses.items()]
    baseline = shown.get("baseline") if trivial is None else trivial
    is_trivial = bool(shown) and min(losses.values()) >= Decimal(baseline or 0)
    facts = _list_facts(network, trained) | ({} if shown else {"held_rows": None})
    if study.version > 1:
        study.warnings.extend(_explain_rounded(network, trained))
    return StudyResult(
        {**scores, "rounds": ResultTable(("round", network.loss_name), curve)},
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
    plan, rounds = network.planned.plan, max(trained.losses)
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
