"""Scores a model that AIOS has not trained, on a user's labelled rows. It needs no node."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path, PurePath
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from compute.batch.api import (
    DecidingColumns,
    EvenResults,
    ReadingOptions,
    RowTask,
    TableTask,
    counting_passes,
    following_passes,
    read_blocks,
    read_threshold,
)
from compute.export.api import title_metrics
from compute.export.descriptions import figure_text, metric_values
from compute.features.api import choose_decision, read_labels
from compute.features.document import ClassLabel, NumberLabel
from compute.models.decision import PositiveClass
from compute.models.metrics import AUC_CLASSES_MAX, measure_classes
from p2p_aios.errors import Invalid
from p2p_aios.progress import OnStep, quietly

__all__: list[str] = []


@dataclass(frozen=True, slots=True)
class TaskScore:
    metrics: dict[str, float]
    titles: dict[str, str]
    """Of those that people are shown."""
    rows: int
    notes: list[str]

    @property
    def text(self) -> str:
        return ", ".join(
            f"{title} {figure_text(name, self.metrics[name], is_short=True)}"
            for name, title in self.titles.items()
        )


def score_file(
    task: RowTask, file: Path, options: ReadingOptions, label: str = "", on_step: OnStep = quietly
) -> TaskScore:
    """Compare predictions with the column `label`, or with the folders in which images lie.

    Raises Invalid: `label_unfit`, `unknown_class`, and as `read_blocks`.
    """
    notes: list[str] = []
    if not (task.model.image and file.is_dir()):
        if not (label := label or task.model.label):
            raise Invalid("label_unfit", "name the column of the true values with --label")
        options = replace(options, keep=(label,))
    with counting_passes("checking the input", on_step):
        task = task.fitted_to(file, options)
    if not (
        isinstance(task, TableTask)
        and isinstance(columns := task.columns(options), DecidingColumns)
    ):
        raise Invalid("pretrained_misfit", "this kind of model cannot be scored")
    with following_passes(lambda _, share: on_step("scoring", share)):
        blocks = [*_decide_rows(task, columns, file, options, notes)]
    if not blocks:
        raise Invalid("label_unfit", "no row has a prediction; `aios model predict` tells why")
    cells, *outputs = zip(*blocks, strict=True)
    decided, scores, has_result = map(np.concatenate, outputs)
    classes = columns.classes
    kind = ClassLabel(label or "folder", classes) if classes else NumberLabel(label, "0", "1")
    labels, is_labelled = read_labels(kind, pa.chunked_array(cells), ())
    labels = labels[has_result]
    counts = is_labelled[has_result] & np.isfinite(labels) & np.isfinite(decided)
    if not (rows := int(counts.sum())):
        raise Invalid("label_unfit", "no row has both a label and a prediction")
    if lacking := len(has_result) - rows:
        notes.append(f"rows without a label or without a prediction are left out: {lacking:,}")
    rule = choose_decision(kind, options.positive, threshold := read_threshold(options))
    if classes:
        positive = PositiveClass(classes.index(rule.positive), threshold) if rule else None
        own = decided[counts], scores[counts], labels[counts]
        metrics = metric_values(measure_classes(*own, len(classes), positive))
    else:
        metrics = _measure_numbers(decided[counts], labels[counts])
    return TaskScore(metrics, title_metrics(metrics, classes, rule), rows, notes)


def _decide_rows(
    task: TableTask, columns: DecidingColumns, file: Path, options: ReadingOptions, notes: list[str]
) -> Iterator[tuple[pa.Array, NDArray[Any], NDArray[Any], NDArray[np.bool_]]]:
    """For each block: all labels, the decisions and scores, and which rows have those."""
    for block in read_blocks(file, task, options, notes.append):
        results, labels = task.answer(block.questions), pa.array(block.kept[-1])
        if not options.keep:
            paths = (PurePath(name).parts for name in labels.to_pylist())
            labels = pa.array([first if rest else None for first, *rest in paths], pa.string())
        decided, scores = columns.decide(
            results.values
            if isinstance(results, EvenResults)
            else b"".join(it.value for it in results)
        )
        good = np.delete(block.places, task.find_failed(results))
        ranked = scores if scores.shape[1] <= AUC_CLASSES_MAX else np.zeros((len(scores), 0))
        yield labels, decided, ranked, np.isin(np.arange(len(block)), good)


def _measure_numbers(predicted: NDArray[Any], labels: NDArray[Any]) -> dict[str, float]:
    rows = len(labels)
    error = math.hypot(*(predicted - labels).tolist())
    spread = math.hypot(*(labels - math.fsum((labels / rows).tolist())).tolist())
    metrics = {"rmse": error / math.sqrt(rows)}
    if labels.min() < labels.max():
        metrics["r2"] = 1 - (error / spread) * (error / spread)
    return {name: value for name, value in metrics.items() if math.isfinite(value)}
