"""`report.json`: what the model card needs beyond the proofs.

Its counts come from the task's public test rows, and are the same integers on every machine.
"""

import json
from collections import Counter
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Final

import numpy as np

from compute.exact.parameters import read_model
from compute.exact.quantize import ONE, Int32s, Int64s
from compute.exact.shard import read_shard
from compute.export.manifest import REPORT_FILE, RoundWeights, damaged
from compute.export.model import BATCH_CELLS_MAX, TrainedModel
from compute.fairness.tally import positive_of
from compute.features.api import TextInputs, inputs_of
from compute.features.document import ClassLabel, FeaturesDocument, NumberLabel
from compute.models.decision import choose_classes, softmax
from compute.models.evaluate import paid_rows
from compute.models.metrics import score_decisions, score_model
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.ledger.fairness.intervals import Estimate, estimate_mean
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import Objective, count_classes, is_exact, is_opaque
from p2p_aios.units import Cid

BINS: Final = 10
REPORT_BYTES_MAX: Final = 64 << 20
_Count = Annotated[int, Range(0, 1 << 22)]
_Fixed = Annotated[int, Range(-(1 << 31), 1 << 31)]


@dataclass(frozen=True, slots=True)
class ConfusionCell:
    """Classes are given by their places."""

    true: _Count
    predicted: _Count
    rows: _Count


@dataclass(frozen=True, slots=True)
class CalibrationBin:
    """Rows with similar predictions, and their means with 24 fractional bits."""

    rows: Annotated[int, Range(1, 1 << 22)]
    predicted: _Fixed
    observed: _Fixed


@dataclass(frozen=True, slots=True)
class RowCounts:
    """What does not fit a kind of model is empty."""

    classes: Annotated[tuple[_Count, ...], Size(0, 1 << 20)] = ()
    """The rows of each."""
    confusion: Annotated[tuple[ConfusionCell, ...], Size(0, 1 << 22)] = ()
    calibration: Annotated[tuple[CalibrationBin, ...], Size(0, BINS)] = ()
    squared_error: Estimate | None = None
    """Of a regression: the mean, in squared scales of the label with 32 fractional bits."""
    popular_hits: _Count | None = None
    """Of a recommender that ranks items by how many test rows already have them."""
    start: RoundWeights | None = None
    """The score of the first weights, where `has_scored_start` holds."""


@dataclass(frozen=True, slots=True)
class CardReport:
    counts: RowCounts | None
    """None if the test rows were secret, or could not be scored at the export."""
    pictures: Annotated[tuple[Cid, ...], Size(0, 8)]
    """In the order of `ModelReview.pictures`. Another matplotlib would draw other bytes."""


def counted_shard(task: SubmitTask) -> Cid | None:
    """The test rows, if there is something to count in them."""
    return None if task.model.objective is Objective.CHAT else task.test_shard


def count_rows(model: TrainedModel, task: SubmitTask, blob: bytes) -> RowCounts:
    """blob: of `counted_shard`. Raises as `read_shard`, and as `find_base` for a fine-tuning."""
    spec, classes = task.model, count_classes(task.model)
    shard = read_shard(blob, spec.layers[0], classes, columns_of(task.fairness))
    with model.family.allowed():
        shard = paid_rows(spec, shard)
    step = max(1, min(TextInputs.rows_at_once, BATCH_CELLS_MAX // max(spec.layers)))
    parts = [shard.select(slice(at, at + step)) for at in range(0, len(shard.labels), step)]
    if count_popular := model.traits.popular_hits:
        return RowCounts(popular_hits=count_popular(shard, parts))
    labels = shard.labels.astype(np.int64)
    counts = RowCounts(tuple(np.bincount(labels, minlength=classes).tolist()) if classes else ())
    if not is_exact(spec):
        return counts
    outputs = (model.family.outputs(model.parameters, part.features) for part in parts)
    if not classes:
        predicted = np.concatenate(list(outputs))[:, 0].astype(np.int64)
        squares = [error * error >> 16 for error in (predicted - labels).tolist()]
        mean = estimate_mean(sum(squares), sum(square**2 for square in squares), len(squares))
        return RowCounts(calibration=_calibrate(predicted, labels), squared_error=mean)
    decided, watched, chances = np.hstack([_decide(model.features, z) for z in outputs])
    cells = Counter(zip(labels.tolist(), decided.tolist(), strict=True))
    return replace(
        counts,
        confusion=tuple(ConfusionCell(*pair, rows) for pair, rows in sorted(cells.items())),
        calibration=_calibrate(chances, (labels == watched) * ONE),
    )


def has_scored_start(task: SubmitTask, features: FeaturesDocument) -> bool:
    """Whether it is a private task of a built-in model, whose start may know public rows."""
    is_built_in = not is_opaque(task.model) and inputs_of(features).is_by_row
    return is_built_in and task.guarantee is not None and task.features is not None


def score_start(
    features: FeaturesDocument, task: SubmitTask, blob: bytes, base: bytes
) -> RoundWeights:
    """As a panel scores a round. Raises as `read_shard` and `read_model`."""
    spec, label = task.model, features.label
    shard = read_shard(blob, spec.layers[0], count_classes(spec), columns_of(task.fairness))
    shards = [paid_rows(spec, replace(shard, mitigation=task.plan.mitigation))]
    scale = Fraction(label.scale if isinstance(label, NumberLabel) else 1)
    weights, positive = read_model(base, spec), positive_of(features)
    score, metrics = score_model(spec, weights, shards, scale, positive=positive)
    return RoundWeights(task.base, None, score, metrics)


def classes_of(features: FeaturesDocument) -> tuple[str, ...]:
    """Empty unless the model is a classifier."""
    label = features.label
    return label.classes if isinstance(label, ClassLabel) and inputs_of(features).is_by_row else ()


def positive_place(features: FeaturesDocument) -> int | None:
    """The named class, or the second of two."""
    if (positive := positive_of(features)) is not None:
        return positive.place
    return 1 if len(classes_of(features)) == 2 else None


def fit_score(counts: RowCounts, features: FeaturesDocument, best: RoundWeights) -> bool:
    """Whether the counts add up, and give the rows and the metrics that the chain has recorded."""
    score, size, cells = best.score, len(classes_of(features)), counts.confusion
    if score is None or len(counts.classes) != size:
        return False
    true: Counter[int] = Counter()
    for cell in cells:
        true[cell.true] += cell.rows
    parts = counts.classes, [part.rows for part in counts.calibration]
    if any(sum(rows) != score.rows for rows in parts if rows):
        return False
    if not cells:
        return True
    pairs = {(c.true, c.predicted) for c in cells if c.rows and max(c.true, c.predicted) < size}
    if len(pairs) != len(cells) or true != Counter(dict(enumerate(counts.classes))):
        return False
    positive, places = positive_of(features), [(cell.true, cell.predicted) for cell in cells]
    labels, decided = np.repeat(places, [cell.rows for cell in cells], axis=0).T
    has_threshold = positive is not None and positive.threshold is not None
    own = {m.name: m.value for m in score_decisions(decided, labels, size, positive)}
    proven = {metric.name: metric.value for metric in best.metrics}
    # With features that the chain does not name, it knows nothing of their decision rule.
    names = own.keys() & proven.keys() | ({"precision"} if "recall" in proven else set())
    is_accuracy = has_threshold or int((decided == labels).sum()) == score.correct
    return is_accuracy and all(own.get(name) == proven.get(name) for name in names)


def format_report(report: CardReport) -> bytes:
    return json.dumps(schema.to_json(report)).encode() + b"\n"


def read_report(folder: Path) -> CardReport:
    """Raises Invalid(`model_folder_damaged`)."""
    path = folder / REPORT_FILE
    try:
        return schema.from_json(CardReport, read_json(path, REPORT_BYTES_MAX))
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None
    except Invalid as fault:
        raise damaged(path, fault.message) from None


def _decide(features: FeaturesDocument, logits: Int32s) -> Int64s:
    """(3, rows): the decision, the class whose calibration is shown, and its probability."""
    decided, place = choose_classes(logits, positive_of(features)), positive_place(features)
    watched = decided if place is None else np.full_like(decided, place)
    chances = softmax(logits)[np.arange(len(logits)), watched] * ONE
    return np.stack([decided, watched, chances.astype(np.int64)])


def _calibrate(predicted: Int64s, observed: Int64s) -> tuple[CalibrationBin, ...]:
    """Bins of about equal size. Equal predictions share one, so the order of rows has no effect."""
    order = np.argsort(predicted)
    both, rows = np.stack([predicted[order], observed[order]]), len(order)
    starts = both[0].searchsorted(both[0, np.arange(BINS) * rows // BINS])
    return tuple(
        CalibrationBin(end - start, *(both[:, start:end].sum(axis=1) // (end - start)).tolist())
        for start, end in pairwise(sorted({*starts.tolist(), rows}))
    )
