"""Predicts the class of a text. A format whose models read other rows brings its own task.

A row is `{"text": …}`, and its result the probability of each class, as little-endian float64.
The skill needs the names of its `classes`, and `classify(texts)`. That returns an array with a row
of probabilities for each text, and a list that tells which texts were cut.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
import pyarrow as pa

from compute.answers.skills import Json, read_text
from compute.batch.blocks import Questions
from compute.batch.columns import ResultColumns, predicted_cells, read_threshold
from compute.batch.encoder_task import EncoderTask
from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions
from compute.export.api import PredictedRows
from compute.features.api import choose_decision
from compute.features.document import ClassLabel
from p2p_aios.errors import Invalid


class PredictTask(EncoderTask):
    older_versions = (3,)

    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Questions:
        if not options.text and options.table.text:
            named, *others = options.table.text
            if others:
                raise Invalid("table_option_wrong", "this model reads one column; give --text once")
            options = replace(options, text=named)
        return self.open_input(path, options, notes).read_text("classify", "classified")

    def calculate(self, rows: Sequence[Json]) -> list[RowResult]:
        probabilities, cuts = self.skill.classify([read_text(row)["text"] for row in rows])
        pairs = zip(probabilities.astype("<f8"), cuts, strict=True)
        return [RowResult(own.tobytes(), is_cut=is_cut) for own, is_cut in pairs]

    def columns(self, options: ReadingOptions) -> ResultColumns:
        return _ClassColumns(self.skill.classes, options.positive, read_threshold(options))


class _ClassColumns:
    """It decides as `choose_classes`, but from probabilities."""

    is_prediction = True

    def __init__(
        self, classes: tuple[str, ...], positive: str | None, threshold: float | None
    ) -> None:
        if threshold is not None and positive is None:
            raise Invalid("decision_malformed", "name the class of --threshold with --positive")
        rule = choose_decision(ClassLabel("class", classes), positive, threshold)
        self.names: Sequence[str] = ["prediction", *(f"probability_{name}" for name in classes)]
        self.value_bytes = 8 * len(classes)
        self._classes, self._threshold = np.array(classes, object), threshold
        self._positive = classes.index(rule.positive) if rule else 0

    def is_sound(self, value: bytes) -> bool:
        probabilities = np.frombuffer(value, "<f8")
        return bool(((probabilities >= 0) & (probabilities <= 1)).all())

    def cells(self, values: bytes, is_csv: bool) -> list[pa.Array]:
        probabilities = np.frombuffer(values, "<f8").reshape(-1, len(self._classes))
        ranks = probabilities.copy()
        if self._threshold is not None:
            is_positive = probabilities[:, self._positive] >= self._threshold
            ranks[:, self._positive] = np.where(is_positive, np.inf, -np.inf)
        predicted = PredictedRows(self._classes[ranks.argmax(axis=1)], probabilities)
        return predicted_cells(predicted, is_csv)
