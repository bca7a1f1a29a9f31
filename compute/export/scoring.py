"""The score of a trained model on a whole table, calculated as a panel does it."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.exact.quantize import Int32s, Int64s
from compute.exact.shard import Shard, make_shard
from compute.export.descriptions import mean_loss, metric_values, metrics_text
from compute.export.manifest import CARD_FILE
from compute.export.markup import plain
from compute.export.metric_titles import metric_titles
from compute.export.model import TrainedModel, as_table
from compute.export.odd_values import describe_odd_values
from compute.fairness.tally import positive_of
from compute.features.api import check_types, inputs_of, transform_labelled
from compute.features.document import ClassLabel, FeaturesDocument, NumberLabel
from compute.models.metrics import HIT_RATE, score_model, score_recommender
from p2p_aios.codec import schema
from p2p_aios.tables.names import listed
from p2p_aios.types.learning import ModelMetrics, Score
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.workload import TRANSFORMER_OUTPUTS_MAX, evaluation_work, frozen_work

_SECTION: Final = """
## On all test rows

The best weights have {text}. Exactly: {exactly}.
The chain does not prove this. `aios model score FOLDER TABLE` repeats it with the same rows.
"""
PART_WORK: Final = 1 << 31
"""Rows are scored some seconds at a time. The result does not depend on it."""


@dataclass(frozen=True, slots=True)
class TableScore:
    score: Score
    """The same integers on every machine, unless the model is a PyTorch module."""
    metrics: ModelMetrics
    notes: tuple[str, ...]
    """About rows that were left out, cut or odd, and classes that are never predicted."""
    rows: int
    """Of the metrics. For a recommendation, also those whose item the model does not list."""
    features: FeaturesDocument | None = field(default=None, repr=False)
    """Of the model. They name the classes that the metrics are about."""

    @property
    def text(self) -> str:
        others = tuple(metric for metric in self.metrics if metric.name != "loss")
        return f"{metrics_text(others, self.features)}, loss {mean_loss(self.score):.4g}"

    @property
    def exactly(self) -> str:
        score = self.score
        rule = self.features and self.features.decision
        right = "right without the threshold" if rule and rule.threshold else "right"
        rows = f"{score.correct:,} of {score.rows:,} rows {right}"
        if self.features and isinstance(self.features.label, NumberLabel):
            rows = f"{score.rows:,} rows"
        return f"{rows}, sum of losses {score.loss} / 2^24"

    @property
    def figures(self) -> dict[str, Any]:
        """For JSON."""
        metrics = metric_values(self.metrics) | {"loss": mean_loss(self.score)}
        titles = metric_titles(metrics, self.features)
        return {"metrics": metrics, "titles": titles, "score": schema.to_json(self.score)}


def add_score(folder: Path, scored: TableScore) -> None:
    """Add the score on all test rows to the card of a fine-tuning or a recommender.

    Raises OSError.
    """
    with (folder / CARD_FILE).open("a", encoding="utf-8") as card:
        card.write(_SECTION.format(text=plain(scored.text), exactly=scored.exactly))


def is_added_score(text: str, model: TrainedModel) -> bool:
    """Whether `add_score` could have written this: only figures, and an accuracy that fits."""
    names = ("accuracy", "decided_accuracy", "f1", "positive_f1", "precision", "recall", "auc")
    titles = "|".join(
        re.escape(plain(metric_titles([name], features)[name]))
        for name in (*names, "rmse", "r2", HIT_RATE)
        for features in (None, model.features)
    )
    count, number = "([0-9][0-9,]{0,15})", "-?[0-9][0-9.,e+-]{0,30}"
    exactly = (
        rf"{count} of {count} rows right(?: without the threshold)?, sum of losses \d+ / 2\^24"
    )
    if isinstance(model.features.label, NumberLabel):  # earlier cards say "0 of 9 rows right"
        exactly = rf"(?:(0) of )?{count} rows(?: right)?, sum of losses \d+ / 2\^24"
    pattern = re.escape(_SECTION).replace(r"\{exactly\}", exactly)
    pattern = pattern.replace(
        r"\{text\}", f"(?:(?:{titles}) {number}(?: %)?, ){{0,9}}loss {number}"
    )
    if (match := re.fullmatch(pattern, text)) is None:
        return False
    correct, rows = (int(digits.replace(",", "")) for digits in match.groups("0"))
    # It may be lower: a recommender also counts items that it lacks.
    stated = re.findall(r" accuracy ([0-9]+(?:\.[0-9]+)?) %", text)
    return all((float(percent) - 0.1) * rows <= 100 * correct for percent in stated)


def score_table(
    model: TrainedModel, rows: Any, on_progress: Callable[[float], None] = lambda _: None
) -> TableScore:
    """rows: as `TrainedModel` takes them, with the label. Raises as `transform_labelled`."""
    features, spec = model.features, model.family.spec
    check_types(features, table := as_table(rows, features), with_label=True)
    labelled = transform_labelled(features, table)
    shard, inputs = make_shard(labelled.x, labelled.y), inputs_of(features)
    step = max(1, PART_WORK // (evaluation_work(spec, 1) + frozen_work(spec, 1)))
    step = min(step, TRANSFORMER_OUTPUTS_MAX // spec.layers[-1])
    parts = [shard.select(slice(at, at + step)) for at in range(0, len(shard.labels), step)]
    notes = inputs.describe_cut(labelled.x) + inputs.describe_changes(table)
    notes += describe_odd_values(features, table, model.traits.ignores_tails)
    with model.family.allowed():
        if inputs.is_by_row:
            scored = score_parts(features, spec, model.parameters, parts, on_progress)
            score, metrics, notes = scored.score, scored.metrics, [*notes, *scored.notes]
        else:
            score, metrics = score_recommender(
                spec, model.parameters, parts, labelled.unlisted, on_progress
            )
    if labelled.unlabelled:
        notes.append(f"{inputs.unlabelled} are left out: {labelled.unlabelled:,}")
    if labelled.unlisted:
        notes.append(f"{labelled.unlisted:,} of these count as misses: the model lacks their item")
    return TableScore(score, metrics, tuple(notes), score.rows + labelled.unlisted, features)


def score_parts(
    features: FeaturesDocument,
    spec: ModelSpec,
    parameters: Int32s,
    parts: Sequence[Shard],
    on_progress: Callable[[float], None] = lambda _: None,
) -> TableScore:
    """For a model that predicts a label for each row. Raises as `score_model`."""
    label, notes = features.label, []
    scale = Fraction(label.scale if isinstance(label, NumberLabel) else 1)

    def note_unfound(decided: Int64s) -> None:
        y = np.concatenate([part.labels for part in parts])
        if isinstance(label, ClassLabel) and len(unfound := np.setdiff1d(y, decided)):
            notes.append(
                f"the model never predicts {listed([label.classes[n] for n in unfound])}, so "
                f"recall and F1 are 0 for these {np.isin(y, unfound).sum():,} rows; "
                "see --positive and --threshold"
            )

    score, metrics = score_model(
        spec, parameters, parts, scale, on_progress,
        positive=positive_of(features), on_decided=note_unfound,
    )  # fmt: skip
    return TableScore(score, metrics, tuple(notes), score.rows, features)
