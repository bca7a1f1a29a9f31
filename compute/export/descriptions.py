"""Names, metrics and protection of a model in words, for its card and for commands."""

from typing import Final

from compute.exact.quantize import ONE
from compute.export.manifest import ModelManifest, RecordName, RoundWeights
from compute.privacy.budget import DELTA, epsilon_for, qualify_epsilon
from p2p_aios.crypto.keys import format_address
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.model_records import ModelRecord, ModelRecorded
from p2p_aios.units import FIXED_ONE

METRIC_TITLES: Final = {"auc": "AUC", "f1": "F1", "rmse": "RMSE", "r2": "R²"}
UNCHECKED: Final = "imported, so nobody has scored or checked it"


def short_name(record: RecordName | ModelRecord | ModelRecorded) -> str:
    return f"{record.name}@{record.version}"


def full_name(record: RecordName | ModelRecord | ModelRecorded) -> str:
    """It means the same model for everybody."""
    return f"{format_address(record.owner)}/{short_name(record)}"


def metrics_of(weights: RoundWeights) -> dict[str, float]:
    """All metrics by their names, and the loss of a row. Empty for imported weights."""
    score = weights.score
    if score is None:
        return {}
    rows = max(1, score.rows)
    values = {metric.name: metric.value / METRIC_ONE for metric in weights.metrics}
    if not values and score.correct:  # version 1 of `learning` has no metrics
        values = {"accuracy": score.correct / rows}
    return values | {"loss": score.loss / ONE / rows}


def title_of(metric: str) -> str:
    return METRIC_TITLES.get(metric, ascii(metric)[1:-1])


def figures_of(weights: RoundWeights) -> dict[str, str]:
    """`metrics_of`, for people."""
    return {title_of(name): _figure(name, value) for name, value in metrics_of(weights).items()}


def describe_figures(weights: RoundWeights) -> str:
    return ", ".join(f"{title} {figure}" for title, figure in figures_of(weights).items())


def describe_protection(manifest: ModelManifest) -> str:
    """What the task asked for. The chain cannot see whether a contributor has applied it."""
    protection = manifest.protection
    if protection is None:
        return "not known" if manifest.task is None else "as each contributor has chosen"
    clip, noise = protection.clip / FIXED_ONE, protection.noise / FIXED_ONE
    if not noise:
        return f"clip {clip:g} without noise, so no ε" if clip else "none"
    epsilon = epsilon_for(noise, manifest.passes)
    worth = qualify_epsilon(epsilon)
    return f"clip {clip:g}, noise {noise:g}: ε = {epsilon:,.1f} (δ = {DELTA:g}) in this task{worth}"


def _figure(name: str, value: float) -> str:
    if name == "accuracy":
        return f"{100 * value:.1f} %"
    return f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.4g}"
