"""Predicts the class of a text. A format whose models read other rows brings its own task.

A row is `{"text": …}`, and its result the probability of each class, as little-endian float64.
The skill needs the names of its `classes`, and `classify(texts)`. That returns an array with a row
of probabilities for each text, and a list that tells which texts were cut.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from compute.answers.skills import Json, read_text
from compute.batch.blocks import Questions
from compute.batch.columns import ClassColumns, ResultColumns, read_threshold
from compute.batch.encoder_task import EncoderTask
from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions
from p2p_aios.errors import Invalid


class PredictTask(EncoderTask):
    @property
    def predicts_from_texts(self) -> bool:
        return True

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
        return ClassColumns(self.skill.classes, options.positive, read_threshold(options))
