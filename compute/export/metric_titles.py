"""Which metrics people are shown, and under which titles. A title names the class that it is about.

It needs no numpy, because `aios learn --help` loads it.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from p2p_aios.types.model import ModelSpec, count_classes

if TYPE_CHECKING:
    from compute.features.document import DecisionRule, FeaturesDocument

_TITLES: Final = {"auc": "AUC", "rmse": "RMSE", "r2": "R²", "hit_rate_5": "hit rate in the top 5"}
_SUCCESSORS: Final = {"accuracy": "decided_accuracy", "f1": "positive_f1"}
"""A metric is not shown beside the one that follows the model's decision rule."""


def metric_titles(
    names: Collection[str], model: "FeaturesDocument | ModelSpec | None" = None
) -> dict[str, str]:
    """The title of each metric to show, by its name. Names of classes are not escaped.

    model: its features, or its shape if they are not at hand.
    """
    if model is None or isinstance(model, ModelSpec):
        return title_metrics(names, count_classes(model) if model else 0)
    return title_metrics(names, getattr(model.label, "classes", ()), model.decision)


def title_metrics(
    names: Collection[str], classes: tuple[str, ...] | int, rule: "DecisionRule | None" = None
) -> dict[str, str]:
    """Make the titles of `metric_titles` from the names of the classes, or their number."""
    second, positive, threshold, count = "the second class", "the positive class", None, 0
    if isinstance(classes, int):
        count = classes
    elif classes:
        count, second = len(classes), f"'{classes[1]}'"
        if rule is not None:
            positive, threshold = f"'{rule.positive}'", rule.threshold
    titles = _TITLES | {
        "f1": {0: "F1", 2: f"F1 of {second}"}.get(count, "macro F1"),
        "decided_accuracy": f"accuracy (threshold {threshold or 'applied'})",
        "mae": "MAE",
        "log_loss": "log loss",
        "brier": "Brier score",
        "balanced_accuracy": "balanced accuracy",
        "precision": f"precision of {positive}",
        "recall": f"recall of {positive}",
        "positive_f1": f"F1 of {positive}",
    }
    shown = (name for name in names if _SUCCESSORS.get(name) not in names)
    return {name: titles.get(name, ascii(name)[1:-1]) for name in shown}
