"""Embeds and reranks with a graph. Inputs, results and outputs are those of the usual tasks.

But the buyer makes the tokens or the pixels, and a worker gets them as `rows`.
"""

import json
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Self

from compute.answers.api import cannot
from compute.answers.skills import Json
from compute.batch.api import (
    ReadingOptions,
    ResultColumns,
    RowBlock,
    RowError,
    RowResult,
    TableTask,
    VectorColumns,
    float_result,
)
from compute.engines import find_task, load_code
from compute.formats.onnx.encoders.pooling import encode_rows, encoder_of
from compute.formats.onnx.metering import fit_model
from compute.formats.onnx.model import OnnxModel
from compute.formats.onnx.predicting import GraphTask
from compute.formats.onnx.reading import encode_image
from compute.formats.onnx.rows import (
    CUT,
    cells_of_objects,
    decode_cells,
    encode_numbers,
    without_mark,
)
from compute.models.overtime import check_overtime
from p2p_aios.errors import Invalid


@dataclass(frozen=True, eq=False)
class EncoderGraphTask(GraphTask):
    """It lets the usual task of its name read the texts, and adds their tokens."""

    def __post_init__(self) -> None:
        encoder, skill = self._model.document.encoder, find_task(self.name).skill
        if encoder is None or encoder.skill is not skill:
            raise cannot(skill)

    def complete_options(self, path: Path, options: ReadingOptions) -> ReadingOptions:
        return self._usual.complete_options(path, options)

    def fitted_to(self, path: Path, options: ReadingOptions) -> Self:
        def fit(model: OnnxModel) -> OnnxModel:
            with closing(replace(self, model=model).read(path, options, [])) as blocks:
                return fit_model(model, blocks)

        return replace(self, model=fit(self._model).with_fields(refit=fit))

    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Generator[RowBlock]:
        notes += self.model.notes
        if shaping := self._model.companions.shaping:
            encode = partial(encode_image, self._model.document)
            yield from self.open_input(path, options, notes).read_pixels(shaping, encode)
            return
        for block in self._usual.read(path, options, notes):
            questions, places = iter(block.questions), range(len(block))
            asked = [block.errors.get(at) or self._encode(next(questions)) for at in places]
            yield RowBlock.of(asked, block.kept)

    def calculate(self, rows: Sequence[Json]) -> list[RowResult]:
        document, results = self._model.document, dict[int, RowResult]()
        cells = cells_of_objects(document, [*map(without_mark, rows)])
        for places, feeds in decode_cells(document, cells):
            check_overtime()
            for place, vector in encode_rows(self._model, feeds):
                row = int(places[place])
                if isinstance(vector, Invalid):
                    results[row] = RowResult(error=vector.code)
                else:
                    results[row] = float_result(vector.tolist(), CUT in rows[row])
        return [results[row] for row in range(len(rows))]

    def columns(self, options: ReadingOptions) -> ResultColumns:
        if self.model.image:  # Unlike the skill of an agent, a batch takes any shape.
            return VectorColumns("embedding", encoder_of(self._model).width)
        return self._usual.columns(options)

    def list_responses(self, source: Path, lines: Iterator[Json]) -> Iterator[Json]:
        return self._usual.list_responses(source, lines)

    @cached_property
    def _usual(self) -> TableTask:
        usual: type[TableTask] = load_code(find_task(self.name).code)
        return usual(self.name, self.version, self.model, self.image_reader, self.request_reader)

    def _encode(self, texts: bytes) -> bytes | RowError:
        try:
            return encode_numbers(*self.skill.encode(json.loads(texts)))
        except Invalid as fault:
            return RowError(fault.code, fault.message)
