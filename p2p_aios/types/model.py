"""Models that AIOS trains: their shape, and how a contributor trains them (paper §3.1, §4.2)."""

import re
from enum import IntEnum
from itertools import pairwise
from typing import Annotated, Final

from p2p_aios.codec.cid import is_cid
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.fairness import Mitigation
from p2p_aios.types.pretrained import PretrainedBase, check_pretrained
from p2p_aios.units import FIXED_ONE, Cid

PARAMETER_BYTES: Final = 4
"""A model parameter is an int32."""
PARAMETERS_MAX: Final = (1 << 24) - 64
"""Largest number of parameters of a model. So its blob stays below 64 MiB."""
DOCUMENT_BYTES_MAX: Final = 1 << 20
"""Largest size of a features document, and of a recipe."""
ModulePath = Annotated[str, Size(0, 128)]
"""Import path of a PyTorch module: `package.file:Name`."""
_MODULE_PATH: Final = re.compile(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*:[A-Za-z_]\w*", re.ASCII)


@members_since(2, "RECIPE")
class ModelKind(IntEnum):
    LINEAR = 1
    """Eq. (5): f(x) = θ_0 + Σ θ_i x_i, with one such function for each class. Their softmax gives
    the probabilities of the classes, as in multinomial logistic regression."""
    MLP = 2
    """Eq. (8): σ(W_2 σ(W_1 x + b_1) + b_2), with any number of layers. The last layer is linear
    (logits)."""
    LOGISTIC = 3
    """Logistic regression for two classes, with a single function f of eq. (5). The probability of
    class 1 is σ(f(x))."""
    TORCH = 4
    """A PyTorch module in evaluation mode, with all its parameters. Nobody can replay its scores
    exactly."""
    RECIPE = 5
    """Whatever the document of `ModelSpec.recipe` describes. The ledger knows only its sizes."""


class Activation(IntEnum):
    RELU = 1
    SIGMOID = 2


class Objective(IntEnum):
    """What a model predicts, and with it the loss of a row."""

    CLASSIFICATION = 1
    """One of several classes. The loss is the cross-entropy."""
    REGRESSION = 2
    """A number, from a single output. The loss is the squared error."""
    CHAT = 3
    """The answers in a chat. The loss is the mean cross-entropy of their tokens, and a row is
    correct if each of them is the likeliest one. All labels are 0."""


@dataclass(frozen=True, slots=True)
class RecipeTerms:
    """What the ledger knows about a model that a document describes.

    A panel that finds other figures in the document calls the task unfit.
    """

    document: Cid
    row_work: Annotated[int, Range(1, 2**40)]
    """Multiplications for scoring one row."""
    is_exact: bool
    """Whether scores have the same bits on every machine."""
    pretrained: Annotated[PretrainedBase | None, Since(2)] = None
    """For a transformer. Its rows differ in length, so its work is that of an average test row."""
    frozen_work: Annotated[int, Range(0, 2**48), Since(2)] = 0
    """Further multiplications for a row, which all models of a round share."""


@dataclass(frozen=True, slots=True)
class ModelSpec:
    """Shape of a model: everything needed to read its parameter blob."""

    kind: ModelKind
    layers: Annotated[tuple[Annotated[int, Range(1, 1 << 20)], ...], Size(2, 16)]
    """Widths from the inputs to the outputs, e.g. (64, 64, 10). All others than MLPs
    have two."""
    activation: Activation = Activation.RELU
    module: ModulePath = ""
    """Only for TORCH. Each machine imports only what its owner allows."""
    size: Annotated[int, Range(0, PARAMETERS_MAX)] = 0
    """Only for TORCH and RECIPE: number of the parameters that are trained and sent."""
    objective: Annotated[Objective, Since(2)] = Objective.CLASSIFICATION
    recipe: Annotated[RecipeTerms | None, Since(2)] = None
    """Only for RECIPE."""


class Optimizer(IntEnum):
    """Its state begins at zero in each round."""

    SGD = 1
    ADAM = 2
    """With β = (0.9, 0.999) and decoupled weight decay, as AdamW of PyTorch."""


class RateSchedule(IntEnum):
    """The learning rate in round r of n, as a share of that of the plan."""

    CONSTANT = 1
    LINEAR = 2
    """1 - r / n."""
    COSINE = 3
    """(1 + cos(π r / n)) / 2."""


@dataclass(frozen=True, slots=True)
class TrainingPlan:
    """Local training that every contributor runs on its own data."""

    epochs: Annotated[int, Range(1, 1000)]
    """Passes over the local data per round."""
    batch: Annotated[int, Range(1, 1 << 16)]
    """Rows per step."""
    learning_rate: Annotated[int, Range(1, 10**12)]
    """In units of 10^-9."""
    optimizer: Annotated[Optimizer, Since(2)] = Optimizer.SGD
    momentum: Annotated[int, Range(0, FIXED_ONE - 1), Since(2)] = 0
    """Only for SGD: share of the last step in the next one, in units of 10^-9."""
    weight_decay: Annotated[int, Range(0, FIXED_ONE), Since(2)] = 0
    """In units of 10^-9."""
    schedule: Annotated[RateSchedule, Since(2)] = RateSchedule.CONSTANT
    mitigation: Annotated[Mitigation | None, Since(2)] = None
    """Only for a task with sensitive columns. The panel scores by the same loss."""


def is_opaque(model: ModelSpec) -> bool:
    """Whether the ledger does not know its layers. A validator need not be able to run it."""
    return model.kind in (ModelKind.TORCH, ModelKind.RECIPE)


def is_exact(model: ModelSpec) -> bool:
    """Whether its scores have the same bits on every machine."""
    return not is_opaque(model) if model.recipe is None else model.recipe.is_exact


def pretrained_of(model: ModelSpec) -> PretrainedBase | None:
    return None if model.recipe is None else model.recipe.pretrained


def model_documents(model: ModelSpec) -> tuple[Cid, ...]:
    """Blobs without which nobody can run the model, besides its parameters."""
    return () if model.recipe is None else (model.recipe.document,)


def count_parameters(model: ModelSpec) -> int:
    """Weights and biases of all layers: the length of the flat parameter vector."""
    if is_opaque(model):
        return model.size
    return sum((inputs + 1) * outputs for inputs, outputs in pairwise(model.layers))


def count_classes(model: ModelSpec) -> int:
    """Number of classes that a model tells apart. Labels are below it. 0 for a regression."""
    if model.objective is Objective.REGRESSION:
        return 0
    return 2 if model.kind is ModelKind.LOGISTIC else model.layers[-1]


def check_model(model: ModelSpec) -> None:
    """Raises Invalid: `model_malformed`, `model_too_large`."""
    if model.kind is not ModelKind.MLP and len(model.layers) != 2:
        name = model.kind.name.lower()
        raise Invalid("model_malformed", f"a {name} model needs two widths: inputs and outputs")
    if model.objective is Objective.REGRESSION:
        if model.layers[-1] != 1 or model.kind in (ModelKind.LOGISTIC, ModelKind.TORCH):
            raise Invalid(
                "model_malformed", "a regression has one output, and is linear, an mlp or a recipe"
            )
    elif model.objective is Objective.CHAT:
        if model.layers[-1] != 1 or pretrained_of(model) is None:
            raise Invalid("model_malformed", "a chat needs a pretrained base, and one output")
    elif model.kind is ModelKind.LOGISTIC:
        if model.layers[-1] != 1:
            raise Invalid(
                "model_malformed",
                "a logistic model has one output, for two classes; for more, use a linear model",
            )
    elif model.layers[-1] < 2:
        raise Invalid("model_malformed", "a model needs at least two outputs")
    _check_module(model)
    if (base := pretrained_of(model)) is not None:
        check_pretrained(base)
    count = count_parameters(model)
    if count > PARAMETERS_MAX:
        raise Invalid(
            "model_too_large",
            f"the model has {count} parameters, but at most {PARAMETERS_MAX} are allowed",
        )


def _check_module(model: ModelSpec) -> None:
    if model.kind is ModelKind.RECIPE or model.recipe is not None:
        is_whole = model.recipe is not None and is_cid(model.recipe.document) and model.size
        if model.kind is not ModelKind.RECIPE or not is_whole or model.module:
            raise Invalid(
                "model_malformed", "a model of the kind recipe has a recipe and a size, no module"
            )
        return
    is_module = model.kind is ModelKind.TORCH
    if not is_module and (model.module or model.size):
        raise Invalid("model_malformed", "only torch models have a module and a size")
    if is_module and (not model.size or not _MODULE_PATH.fullmatch(model.module)):
        raise Invalid(
            "model_malformed",
            "a torch model needs a module, as package.file:Name, and its number of parameters",
        )


def check_plan(plan: TrainingPlan) -> None:
    """Raises Invalid(`task_malformed`)."""
    if plan.momentum and plan.optimizer is not Optimizer.SGD:
        raise Invalid("task_malformed", "only the optimizer sgd has a momentum")
