"""The interface of a batch's task: it reads rows, estimates and does their work, and has columns.

No result may depend on the other rows, whatever they hold: a validator repeats only a few, and an
honest worker would lose its bond for a difference.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any, BinaryIO, ClassVar, Final, Self

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from compute.answers.api import OpenedModel, load_weights, require_skill, skills_of
from compute.answers.skills import Json, ReadQuestion, parse_object
from compute.batch.blocks import Questions
from compute.batch.columns import ResultColumns, is_result, passes
from compute.batch.entries import rebuild_row
from compute.batch.parts import EvenResults, RowResult
from compute.batch.reading import TableInput
from compute.batch.record import ReadingOptions, RequestReader
from compute.batch.sequences import join_pieces
from compute.batch.writing import AnsweredBlocks, TableOutput, WrittenOutput
from compute.engines import find_task
from compute.images.formats import ReaderVersion
from compute.models.overtime import check_overtime
from p2p_aios.errors import Invalid
from p2p_aios.progress import OnStep
from p2p_aios.tables.reader import ANY_PURPOSE
from p2p_aios.types.answers import EMBEDDED_TOKENS_MAX, ModelQuestion
from p2p_aios.types.brought import count_brought_mib
from p2p_aios.types.engines import EngineId, EngineSpec

ROW_WORK_PER_S: Final = 20 * 10**9
"""What one core does of `RowTask.estimate_work`, roughly."""
BYTES_PER_TOKEN: Final = 4
FRAME_BYTES: Final = 80
"""More than a result has beside its value."""
BYTE_WORK: Final = 5_000
"""Parsing a byte of a row takes as long as so many multiplications."""
_ANSWERS: Final = 4


@dataclass(frozen=True, eq=False)
class RowTask(ABC):
    """A task with its model. Each task is a subclass, most simply of `TableTask`."""

    name: str
    version: int
    model: OpenedModel
    image_reader: ReaderVersion | None = None
    """By which rules images are read. None: the newest that this machine has."""
    request_reader: RequestReader = RequestReader.FOURTH

    suffixes: ClassVar[tuple[str, ...]] = (".parquet", ".csv", ".jsonl")

    @abstractmethod
    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Questions:
        """Turn the input into rows for workers. Sentences for the user are added to `notes`."""

    @abstractmethod
    def answer(self, rows: Sequence[bytes]) -> Sequence[RowResult]:
        """Calculate rows, which may be any bytes. A bad one gets an error as its result."""

    @abstractmethod
    def estimate_result_bytes(self, row: bytes) -> int:
        """Say how much room the result of a row needs in its part, at most."""

    @abstractmethod
    def check_options(self, options: ReadingOptions) -> None:
        """Refuse options with which no output can be written. Raises Invalid."""

    @abstractmethod
    def write(
        self, file: BinaryIO, suffix: str, options: ReadingOptions, blocks: AnsweredBlocks
    ) -> WrittenOutput:
        """Write the output. Its bytes must not depend on the division into parts."""

    @abstractmethod
    def rebuild_result(self, entry: Any, suffix: str) -> RowResult:
        """Guess the result behind one of `read_entries`. If that fails, a check asks the node."""

    def estimate_work(self, row: bytes) -> int:
        """Estimate the multiplications for a row, for prices and deadlines."""
        model = self.model
        if model.image is not None:
            return model.row_work
        if model.base is None:
            return model.row_work + BYTE_WORK * len(row)
        most = model.embedding.tokens if model.embedding else EMBEDDED_TOKENS_MAX
        # About half of a small encoder is its table of words, which is only looked up.
        return min(1 + len(row) // BYTES_PER_TOKEN, most) * model.base.parameters // 2

    def estimate_rows(self, rows: Sequence[bytes]) -> NDArray[np.int64]:
        """Estimate many rows. Each gets three numbers: its bytes, its result's, and its work."""
        own = [(len(row), self.estimate_result_bytes(row), self.estimate_work(row)) for row in rows]
        return np.array(own, np.int64).reshape(-1, 3)

    def find_failed(self, results: Sequence[RowResult]) -> list[int]:
        """List the places of the results for which `write` would give an error."""
        pairs = enumerate(results)
        return [at for at, it in pairs if it.error or not passes(self.is_sound, it.value)]

    def is_sound(self, _value: bytes, /) -> bool:
        """Tell whether `write` can use the value of a result. An exception means that it cannot."""
        return True

    def check_draft(self, _name: str, _on_progress: OnStep, /) -> None:
        """Get a draft model, and refuse it unless it can be used. Raises as `open_draft`."""
        raise Invalid("draft_misfit", "only chats can have a draft model")

    def offer_draft(self, _name: str | None, /) -> None:  # noqa: B027
        """Name the draft model for the following rows. A task that cannot use it ignores it."""

    def load(self) -> None:
        """Load the weights, so that their fault is never taken for that of a row."""
        load_weights(self.skill)

    def unload(self) -> None:
        """Free the memory of the weights, until the next `load`."""
        vars(self).pop("skill", None)

    def takes_rows(self, count: int) -> bool:
        """Tell whether a part may have so many rows."""
        return self.model.takes_rows(count)

    def fitted_to(self, _path: Path, options: ReadingOptions, /) -> Self:
        """Give its model the settings that follow from this input, always the same ones.

        Raises Invalid if the model cannot take it.
        """
        if options.columns:
            raise Invalid("table_option_wrong", "--columns is only for ONNX models")
        return self

    def find_columns(self, _header: pa.Table, _options: ReadingOptions, /) -> list[str]:
        """List the columns that it reads of a table in memory, if it chooses them by itself."""
        return []

    def complete_options(self, _path: Path, options: ReadingOptions, /) -> ReadingOptions:
        """Add the options that follow from the input. Raises Invalid."""
        return options

    def list_responses(self, _source: Path, lines: Iterator[Json], /) -> Iterator[Json]:
        """Turn the lines of an output into those of the Batch API, if the task has an endpoint."""
        return lines

    @property
    def rows_together(self) -> int:
        """How many rows are calculated between two looks at the clock."""
        return 16 if self.model.image else 256

    @property
    def answers(self) -> int:
        """The version of answers in which it asks its model. It is fixed for each `version`."""
        return _ANSWERS

    @cached_property
    def skill(self) -> Any:
        """The `ModelSkill` that it asks. Raises Invalid(`skill_missing`)."""
        return require_skill(skills_of(self.model, self.answers), find_task(self.name).skill)

    @cached_property
    def spec(self) -> EngineSpec:
        model = self.model
        engine = EngineId(f"{self.name}/{model.format}", self.version, model.version)
        mib = count_brought_mib(model.format, model.blobs)
        return EngineSpec(engine, model.settings, model.cids, model.base, mib)

    @property
    def blobs(self) -> tuple[bytes, ...]:
        return self.model.blobs

    @property
    def title(self) -> str:
        return self.model.title

    @property
    def base_bytes(self) -> int:
        """About what a worker must download and hold of its pretrained base."""
        return 2 * self.model.base.parameters if self.model.base else 0

    @property
    def loading_bytes(self) -> int:
        """About what loading its pretrained base would now take of the machine's memory."""
        return self.base_bytes

    @property
    def knows_work(self) -> bool:
        """Whether `estimate_work` is close enough to refuse a part for its time."""
        return False

    @property
    def slowness(self) -> int:
        """A factor for deadlines: today's workers run version 1 of a base with numpy alone."""
        return 2 if self.model.base and self.model.version == 1 else 1


class TableTask(RowTask):
    """A task from table to table.

    A subclass needs `read`, `calculate` and `columns`. If its results differ in length, it also
    needs `estimate_result_bytes`.
    """

    @abstractmethod
    def calculate(self, rows: Sequence[Json]) -> Sequence[RowResult]:
        """Calculate rows, which a stranger may have made. Raises Invalid if one of them is bad."""

    @abstractmethod
    def columns(self, options: ReadingOptions, /) -> ResultColumns:
        """Name the columns of its results. Raises Invalid if the options do not fit."""

    def open_input(self, path: Path, options: ReadingOptions, notes: list[str]) -> TableInput:
        """Make the reader for `read`."""
        purpose = self.model.table_purpose or ANY_PURPOSE
        is_fourth = self.request_reader >= RequestReader.FOURTH
        purpose = replace(
            purpose,
            keeps_apart=self.request_reader > RequestReader.FIRST,
            reads_types=self.reads_types,
            keeps_rows=is_fourth,
        )
        return TableInput(path, options, notes, purpose, self.image_reader, is_fourth)

    def ask(self, inputs: Sequence[Json]) -> list[Json]:
        """Ask the model, with the inputs and outputs of the hub. Raises Invalid for a bad input."""
        skill = self.skill
        question = ModelQuestion(
            skill.skill, b"{}", version=self.answers, embedding=self.model.embedding
        )
        return list(skill.answer([ReadQuestion(question, skill.read(input)) for input in inputs]))

    def answer(self, rows: Sequence[bytes]) -> Sequence[RowResult]:
        return self._answer_slices(rows, self.rows_together)

    def calculate_slice(self, rows: Sequence[bytes]) -> Sequence[RowResult]:
        """Parse rows for `calculate`. A task may skip that for `ColumnRows`, with equal results."""
        return self.calculate([parse_object(row, "a row") for row in rows])

    def estimate_result_bytes(self, _row: bytes) -> int:
        return self.value_bytes + FRAME_BYTES

    def find_failed(self, results: Sequence[RowResult]) -> list[int]:
        if (
            isinstance(results, EvenResults)
            and results.value_bytes == self.value_bytes
            and passes(self._usual_columns.is_sound, results.values)
        ):
            return []
        return super().find_failed(results)

    def is_sound(self, value: bytes) -> bool:
        return is_result(self._usual_columns, value)

    def check_options(self, options: ReadingOptions) -> None:
        self._output(options).check()

    def write(
        self, file: BinaryIO, suffix: str, options: ReadingOptions, blocks: AnsweredBlocks
    ) -> WrittenOutput:
        return self._output(options).write(file, suffix, blocks)

    def rebuild_result(self, entry: Any, suffix: str) -> RowResult:
        return rebuild_row(entry, suffix)

    @property
    def reads_types(self) -> bool:
        return self.request_reader >= RequestReader.THIRD

    @property
    def predicts_from_texts(self) -> bool:
        """Whether it predicts from tokens, and so reads only the beginning of a long text."""
        return False

    @property
    def has_cut_column(self) -> bool:
        """Whether its output has the column `is_cut`."""
        is_fourth = self.request_reader >= RequestReader.FOURTH
        return not self._usual_columns.is_prediction or (is_fourth and self.predicts_from_texts)

    @cached_property
    def value_bytes(self) -> int:
        return self._usual_columns.value_bytes

    @cached_property
    def _usual_columns(self) -> ResultColumns:
        return self.columns(ReadingOptions())

    def _output(self, options: ReadingOptions) -> TableOutput:
        columns, has_files = self.columns(options), self.model.image is not None
        return TableOutput(
            columns,
            options,
            has_files=has_files,
            has_cut=self.has_cut_column,
            reads_types=self.reads_types,
        )

    def _answer_slices(self, rows: Sequence[bytes], step: int) -> Sequence[RowResult]:
        """A bad row fails alone: its slice is divided until it is found."""
        pieces: list[Sequence[RowResult]] = []
        for start in range(0, len(rows), step):
            check_overtime()
            own = rows[start : start + step]
            try:
                pieces.append(one_for_each(own, self.calculate_slice(own)))
            except Invalid as fault:
                if len(own) == 1:
                    pieces.append([RowResult(error=fault.code)])
                else:  # Each slice of packed rows would be unpacked anew.
                    pieces.append(self._answer_slices(list(own), -(-len(own) // 4)))
        return join_pieces(pieces)


def one_for_each(rows: Sequence[bytes], results: Sequence[RowResult]) -> Sequence[RowResult]:
    """Refuse results that would shift to other rows, and so cost an honest worker its bond."""
    if len(results) != len(rows):
        raise ValueError(f"the task gave {len(results)} results for {len(rows)} rows")
    return results
