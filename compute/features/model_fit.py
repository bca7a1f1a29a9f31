"""Whether a features document and a model belong together."""

from compute.features.document import (
    AnswerLabel,
    ClassLabel,
    FeaturesDocument,
    NumberLabel,
    basket_of,
    image_of,
    tokens_of,
)
from p2p_aios.errors import Invalid
from p2p_aios.types.model import ModelSpec, Objective, count_classes, is_exact, pretrained_of


def check_features_fit(features: FeaturesDocument, model: ModelSpec) -> None:
    """Raises Invalid(`features_misfit`) unless the model has their inputs and outputs."""
    based = tokens_of(features) or image_of(features)
    is_chat = isinstance(features.label, AnswerLabel)
    if (based and based.base, is_chat) != (
        pretrained_of(model),
        model.objective is Objective.CHAT,
    ):
        raise Invalid("features_misfit", "the features and the model differ in their base")
    if basket_of(features) is not None and not is_exact(model):
        raise Invalid("features_misfit", "a recommendation needs an mlp or a linear model")
    if features.width != model.layers[0]:
        raise Invalid(
            "features_misfit",
            f"the features give {features.width} inputs, but the first of the model's layers is "
            f"{model.layers[0]}",
        )
    label, outputs = features.label, count_classes(model)
    if isinstance(label, ClassLabel) and len(label.classes) != outputs:
        raise Invalid(
            "features_misfit",
            f"the label {label.name!r} has {len(label.classes)} classes, but the model "
            + (f"has {outputs}" if outputs else "is a regression"),
        )
    if isinstance(label, NumberLabel) and outputs:
        raise Invalid(
            "features_misfit",
            f"the label {label.name!r} is a number, but the model chooses among {outputs} classes; "
            "make the features with `aios learn features --goal classification`",
        )


def check_features_learnable(features: FeaturesDocument) -> None:
    """Raises Invalid(`features_misfit`) for what only a study trains on."""
    if image_of(features) is not None:
        why = "a learning task takes no images; train on them with `aios study train --base MODEL`"
        raise Invalid("features_misfit", why)


def check_features_protectable(features: FeaturesDocument) -> None:
    """Raises Invalid(`protection_impossible`) if DP-SGD would not give the ε that it states."""
    if basket_of(features) is not None:
        raise Invalid(
            "protection_impossible",
            "a recommendation needs the protection none: DP-SGD protects one row for training, "
            "but an item is in all rows of its user",
        )
