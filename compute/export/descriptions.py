"""Models, metrics and the course of a task in words, for the model card and for commands.

It needs no numpy, because `aios learn --help` loads it.
"""

from typing import TYPE_CHECKING, Final

from compute.export.metric_titles import metric_titles
from compute.privacy.budget import qualify_epsilon
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.learning.queries import TaskView
from p2p_aios.ledger.learning.records import Ending
from p2p_aios.scales import PARAMETER_ONE
from p2p_aios.system.terminal import escape
from p2p_aios.types.learning import METRIC_ONE, ModelMetrics, Score, SeatRefusal
from p2p_aios.types.masking import Masking
from p2p_aios.types.model_records import ModelRecord, ModelRecorded, StatedResults
from p2p_aios.types.privacy import DELTA_ONE, Guarantee
from p2p_aios.units import FIXED_ONE, Address, Cid, Hash

if TYPE_CHECKING:
    from compute.export.manifest import ModelManifest, RecordName, RoundWeights
    from compute.features.document import FeaturesDocument
    from p2p_aios.types.model import ModelSpec

    Described = FeaturesDocument | ModelSpec | None
    """What `metric_titles` takes to name a class."""

UNCHECKED: Final = "imported, so no task has scored or checked it"
_ENDINGS: Final[dict[str, str]] = {
    Ending.CANCELLED: "its submitter or the DAO has cancelled it",
    Ending.STOPPED_EARLY: "the last rounds brought no better model",
    Ending.NO_WORKERS: "too few contributors took part",
    "task_unfit": "the validators cannot use its model or its test rows",
    "task_displaced": "another task took its place",
}
REASONS: Final = {
    "earned": "The model became better by the update.",
    "harmful": "Without the update, the model would be better.",
    "left_out": "The model is better without the update, so the update is not in it.",
    "no_gain": "The update neither helped nor harmed.",
    "no_change": "Nothing of the update is in the model: it was zero, the aggregation left it "
    "out, or it did a little harm that may be chance.",
    "repeats_earlier_work": "The update can be made from published updates and models, without any "
    "data.",
    "model_not_better": "The new model is not better than the best earlier one, so nobody earned "
    "anything.",
    "repays_earlier_harm": "The update was good, but the contributor has harmed the model before. "
    "Its payment is used for this first.",
    "sum_hidden": "Too few members of its masked group have stayed, so their sum was never seen.",
    "sum_garbage": "The sum of its masked group was garbage, and was left out. Nobody knows who "
    "has caused that, so it costs no bond and makes no debt.",
    "not_seated": "The account was not drawn for this round.",
    "seat_declined": "The contributor has said that it does not train in this round.",
    "update_uncommitted": "The contributor did not commit to an update in time.",
    "update_unrevealed": "The contributor committed to an update, but did not reveal it.",
    "blocks_full": "The contributor could not reveal its update, because the blocks were full.",
    "update_unavailable": "The validators could not fetch the update.",
    "update_malformed": "The file is not an update.",
    "update_misshapen": "The update has another number of parameters than the model.",
    "update_non_finite": "The update contains NaN or infinity.",
    "update_out_of_range": "A value in the update is beyond the limit of the task.",
    "update_oversized": "The file is larger than any update of this model.",
    "update_duplicate": "The update is equal to that of an earlier seat.",
    "too_few_updates": "There were too few updates for a new model. Accepted ones are paid "
    "equally, but in a masked round nobody is paid.",
    "no_test_rows": "None of the secret test rows could be used. Accepted updates are paid "
    "equally.",
    "no_quorum": "The validators did not agree in time, so the round has no result.",
    "task_unfit": "The model or the test data of the task cannot be used. Accepted updates are "
    "paid equally.",
    "task_cancelled": "The task was cancelled before any update was public.",
    "task_displaced": "Another task took the place of this one. Updates that were already public "
    "are paid equally.",
}
"""What the reason codes of seats mean (`ledger.learning.reasons`)."""


def short_name(record: "RecordName | ModelRecord | ModelRecorded") -> str:
    return f"{record.name}@{record.version}"


def full_name(record: "RecordName | ModelRecord | ModelRecorded") -> str:
    """It means the same model for everybody."""
    return f"{format_address(record.owner)}/{short_name(record)}"


def short_address(address: Address) -> str:
    """Beginning and end of an address, where nobody has to copy it."""
    text = format_address(address)
    return f"{text[:10]}…{text[-4:]}"


def metric_values(metrics: ModelMetrics) -> dict[str, float]:
    return {metric.name: metric.value / METRIC_ONE for metric in metrics}


def mean_loss(score: Score) -> float:
    """Of a test row."""
    return score.loss / PARAMETER_ONE / max(1, score.rows)


def metrics_of(weights: "RoundWeights") -> dict[str, float]:
    """All metrics by their names, and the loss of a row. Empty for imported weights."""
    score = weights.score
    if score is None:
        return {}
    values = metric_values(weights.metrics)
    if not values and score.correct:  # version 1 of `learning` has no metrics
        values = {"accuracy": score.correct / max(1, score.rows)}
    return values | {"loss": mean_loss(score)}


def figures_of(weights: "RoundWeights", model: "Described" = None) -> dict[str, str]:
    """`metrics_of`, for people."""
    values = metrics_of(weights)
    titles = metric_titles(values, model)
    return {title: figure_text(name, values[name]) for name, title in titles.items()}


def describe_figures(weights: "RoundWeights", model: "Described" = None) -> str:
    return ", ".join(f"{title} {figure}" for title, figure in figures_of(weights, model).items())


def name_round(weights: "RoundWeights", start: Cid | None) -> str:
    """Its number. start: the first weights of the task, which a round may have kept."""
    return str(weights.round) + (" (the start, unchanged)" if weights.cid == start else "")


def describe_weights(
    weights: "RoundWeights", model: "Described" = None, start: Cid | None = None
) -> str:
    if weights.score is None:
        return UNCHECKED
    figures = describe_figures(weights, model)
    return f"round {name_round(weights, start)}: {figures}, on {weights.score.rows:,} test rows"


def metrics_text(metrics: ModelMetrics, model: "Described" = None) -> str:
    """Such as `accuracy 85.3 %, AUC 0.907, F1 of 'yes' 0.662`. Empty for a task of version 1."""
    values = metric_values(metrics)
    return ", ".join(
        f"{title} {figure_text(name, values[name], is_short=True)}"
        for name, title in metric_titles(values, model).items()
    )


def describe_stated(stated: StatedResults | None, *, is_short: bool = False) -> str:
    """What is known about a model without a task."""
    if stated is None:
        return UNCHECKED
    figures = metrics_text(stated.metrics[: 2 if is_short else None]) or "no scores"
    figures += f", {describe_guarantee(stated.guarantee)}" if stated.guarantee else ", no ε"
    if is_short:
        return f"stated by the sites: {figures}"
    origin = f"trained in study {stated.study.hex()[:16]}"
    return f"{origin}; stated by the sites, and not checked by validators: {figures}"


def describe_published(training: Hash) -> str:
    return f"published by its owner as the result of training {training.hex()[:16]}"


def refusal_text(refusal: SeatRefusal) -> str:
    """The cause that a contributor gave. Its words cannot steer a terminal."""
    return escape(refusal.code + (f": {refusal.detail}" if refusal.detail else ""))


def ending_text(task: TaskView) -> str:
    """Why a task ends before its last round. Empty if it does not, or if the chain has no cause."""
    return "" if task.ending is None else _ENDINGS.get(task.ending, task.ending)


def describe_protection(manifest: "ModelManifest") -> str:
    """What the task asked for. The chain cannot see whether a contributor has applied it."""
    protection = manifest.protection
    if protection is None:
        return "not known" if manifest.task is None else "as each contributor has chosen"
    clip, noise = protection.clip / FIXED_ONE, protection.noise / FIXED_ONE
    if not noise:
        return f"clip {clip:g} without noise, so no ε" if clip else "none"
    if (guarantee := manifest.guarantee) is not None:
        where = "" if manifest.masking is None else " in each sum"
        worth = qualify_epsilon(guarantee.epsilon / FIXED_ONE)
        promise = f"{describe_guarantee(guarantee)} in this task{worth}"
        return f"clip {clip:g}, noise {noise:g}{where}: {promise}"
    return f"clip {clip:g}, noise {noise:g}: no guarantee"


def describe_guarantee(guarantee: Guarantee) -> str:
    return f"ε = {guarantee.epsilon / FIXED_ONE:g} (δ = {guarantee.delta / DELTA_ONE:g})"


def describe_updates(masking: Masking | None) -> str:
    """Who has seen the updates."""
    if masking is None:
        return "not masked, so each one was public"
    groups = "1 group" if masking.groups == 1 else f"{masking.groups} groups"
    return f"masked in {groups}, so only sums of at least {masking.threshold} were public"


def counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' if count != 1 else ''}"


def figure_text(name: str, value: float, is_short: bool = False) -> str:
    if name in ("accuracy", "decided_accuracy", "balanced_accuracy", "hit_rate_5"):
        return f"{100 * value:.1f} %"
    if is_short and name in ("auc", "f1", "r2", "precision", "recall", "positive_f1"):
        return f"{value:.3f}"
    return f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.4g}"
