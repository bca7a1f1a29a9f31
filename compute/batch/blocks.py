"""The rows of an input, in blocks of bounded size. A bad row has an error, and no question."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from compute.batch.column_rows import ColumnRows

ROW_BYTES_MAX: Final = 1 << 20
GATHERED_ROWS: Final = 2048
GATHERED_BYTES: Final = 4 << 20
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


@dataclass(frozen=True, slots=True)
class RowError:
    code: str
    message: str


TOO_LARGE: Final = RowError("question_too_large", f"a row may have {ROW_BYTES_MAX >> 20} MiB")
_BLANK: Final = RowError("text_blank", "the text is blank")


@dataclass(frozen=True, slots=True)
class InputRow:
    number: int
    """From 1, without the header."""
    question: bytes | None
    """None if the row has an error."""
    error: RowError | None = None
    kept: tuple[Any, ...] = ()


@dataclass(frozen=True, slots=True)
class RowBlock:
    questions: Sequence[bytes]
    """What workers get (`parts`): one for each row without an error."""
    errors: Mapping[int, RowError]
    """By their places in the block."""
    kept: Sequence[Sequence[Any]] = ()
    """The columns of `ReadingOptions.keep`, as arrays or scalars of pyarrow, after the paths of
    images; or whatever else its task needs to write the output. It is pickled."""
    cut: Sequence[int] = ()
    """The places of the texts that were cut while they were read, if no result will tell that."""

    @classmethod
    def of(cls, asked: Sequence[bytes | RowError], kept: Sequence[Sequence[Any]]) -> "RowBlock":
        """Make a block from the question or the error of each row."""
        errors = {place: row for place, row in enumerate(asked) if isinstance(row, RowError)}
        return cls([row for row in asked if isinstance(row, bytes)], errors, kept)

    def __len__(self) -> int:
        return len(self.questions) + len(self.errors)

    @property
    def places(self) -> NDArray[np.int64]:
        """Those of its questions."""
        return other_places(len(self), self.errors)

    @property
    def joined(self) -> bytes:
        """Its questions, one after the other. Their hash names the batch."""
        questions = self.questions
        return questions.joined if isinstance(questions, ColumnRows) else b"".join(questions)

    def rows(self, first: int) -> Iterator[InputRow]:
        """List its rows singly. first: the number of the first one."""
        questions = iter(self.questions)
        for place in range(len(self)):
            error, kept = self.errors.get(place), tuple(column[place] for column in self.kept)
            yield InputRow(first + place, None if error else next(questions), error, kept)


Questions = Iterator[RowBlock]
SingleQuestions = Iterable[tuple[bytes | RowError, tuple[Any, ...]]]
"""For each row: what a worker gets, or its error; and its cells of `RowBlock.kept`."""


def gather_rows(rows: SingleQuestions, rows_max: int = GATHERED_ROWS) -> Questions:
    """Make blocks of rows that are read one by one."""
    asked: list[bytes | RowError] = []
    kept, size = [], 0
    for question, cells in rows:
        asked.append(question)
        kept.append(cells)
        size += len(question) if isinstance(question, bytes) else 0
        if len(asked) == rows_max or size >= GATHERED_BYTES:
            yield RowBlock.of(asked, [*zip(*kept, strict=True)])
            asked, kept, size = [], [], 0
    if asked:
        yield RowBlock.of(asked, [*zip(*kept, strict=True)])


def other_places(count: int, places: Iterable[int]) -> NDArray[np.int64]:
    """List the places below `count`, without these."""
    return np.delete(np.arange(count), list(places))


def encode_row(cells: Mapping[str, Any]) -> bytes | RowError:
    """Write a row as workers get it."""
    question = _ENCODER.encode(cells).encode()
    return question if len(question) <= ROW_BYTES_MAX else TOO_LARGE


def encode_texts(texts: Mapping[str, str]) -> bytes | RowError:
    """Write a row of texts, of which none may be blank."""
    return encode_row(texts) if all(map(str.strip, texts.values())) else _BLANK
