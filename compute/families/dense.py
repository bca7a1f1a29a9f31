"""Plans linear models, logistic regression and MLPs (`--model`, `--hidden`)."""

from collections.abc import Sequence
from typing import Final

from compute.exact.quantize import Float32s
from compute.families.short_rounds import shorten_rounds
from compute.features.document import FeaturesDocument, outputs_of
from compute.planning.api import TaskWishes, wrong_wish
from compute.planning.defaults import TrainingChoices, find_curvature, step_choices
from compute.planning.planner import NewModel, Planner, Recipes, usual_training
from p2p_aios.types.model import ModelKind, ModelSpec, check_model, count_parameters

FEW_CLASSES: Final = 4
LAYER_WEIGHTS: Final = 2048
LAYER_WEIGHTS_MAX: Final = 160_000
"""Sizes of the first layer, for few and for many classes. The panel scores about a hundred models
in each round, so a small one makes the rounds fast and cheap."""
ROWS_PER_WEIGHT_MIN: Final = 2
"""With strong noise and fewer rows than this, a hidden layer would learn more noise than signal."""


def _make_model(features: FeaturesDocument, rows: Sequence[int], wishes: TaskWishes) -> NewModel:
    check_model(model := _choose_layers(features, rows, wishes))
    return model, ()


def _choose_layers(
    features: FeaturesDocument, rows: Sequence[int], wishes: TaskWishes
) -> ModelSpec:
    inputs, (outputs, objective) = features.width, outputs_of(features)
    kind = ModelKind[(wishes.model or "mlp").upper()]
    if kind is ModelKind.LOGISTIC:
        if outputs != 2:
            raise wrong_wish("model", "logistic is for two classes; use linear or mlp")
        return ModelSpec(kind, (inputs, 1))
    hidden = wishes.hidden or (_hidden_width(inputs, outputs),)
    is_starved = not wishes.privacy.is_mild and (
        # Nor would it learn much in the few steps of a task with a guarantee.
        wishes.has_guarantee or max(rows) < ROWS_PER_WEIGHT_MIN * inputs * hidden[0]
    )
    is_plain = is_starved and not (wishes.model or wishes.hidden)
    if is_plain and wishes.has_guarantee and outputs == 2:
        return ModelSpec(ModelKind.LOGISTIC, (inputs, 1))  # its gradients fit a smaller clip
    if kind is ModelKind.LINEAR or is_plain:
        return ModelSpec(ModelKind.LINEAR, (inputs, outputs), objective=objective)
    return ModelSpec(kind, (inputs, *hidden, outputs), objective=objective)


def _hidden_width(inputs: int, outputs: int) -> int:
    if outputs <= FEW_CLASSES:
        return min(max(16, LAYER_WEIGHTS // inputs // 8 * 8), 64)
    return min(max(16, LAYER_WEIGHTS_MAX // inputs // 8 * 8), 200, max(64, inputs // 16 * 8))


def _choose_training(
    model: ModelSpec, recipes: Recipes, x: Float32s, rows: Sequence[int], wishes: TaskWishes
) -> TrainingChoices:
    """Adam would take steps of the same length for noise and for signal."""
    if wishes.has_guarantee and model.kind is not ModelKind.MLP and wishes.optimizer != "adam":
        return step_choices(model, find_curvature(x), rows, wishes)
    return usual_training(model, recipes, x, rows, wishes)


def _describe_model(model: ModelSpec, _: Recipes, wishes: TaskWishes) -> str:
    shape = f"{wishes.module or model.kind.name.lower()} {'-'.join(map(str, model.layers))}"
    return f"model: {shape}, {count_parameters(model):,} parameters (--model, --hidden, --module)"


PLANNER: Final = Planner(
    _make_model,
    training=_choose_training,
    describe_model=_describe_model,
    settings=lambda model, wishes: [
        ("kind", model.kind, "mlp, linear, logistic, or recipe for a PyTorch module"),
        ("layers", model.layers, "the features fix the first and the last"),
        ("module", wishes.module, "submitting imports it"),
        ("function", wishes.function, "it trains the module"),
    ],
    read_settings=None,
    adjust=shorten_rounds,
)
