"""The record of a batch, which says how an output was made. It proves nothing by itself."""

import os
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated, Final

from compute.images.formats import ReaderVersion
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.tables.options import DEFAULT_OPTIONS, OptionText, OptionTexts, TableOptions
from p2p_aios.types.batches import PART_ROWS_MAX
from p2p_aios.types.engines import EngineSpec
from p2p_aios.units import Hash

RECORD_SUFFIX: Final = ".job.json"
_PARTIAL: Final = ".partial"


@members_since(7, "FOURTH")
@members_since(6, "THIRD")
class RequestReader(IntEnum):
    """The rules by which requests or a table become rows. Workers do not know of them."""

    FIRST = 1
    """A line has one text to embed, which is stripped and normalised like a cell of a table."""
    SECOND = 2
    """A line has up to 2,048 texts, which stay as they are. A chat may have refusals and legacy
    calls, and its answer has the remark `schema_narrowed`. Tables are read with `keeps_apart`."""
    THIRD = 3
    """Tables are read with `reads_types`. A label and the kept columns keep their types."""
    FOURTH = 4
    """Tables are read with `keeps_rows`. Durations and times that the model would misread are
    refused, where the earlier rules only have a note. A prediction from a text has the column
    `is_cut`, and an image to embed is cropped as its model says."""


@dataclass(frozen=True, slots=True)
class ReadingOptions:
    """How the input is read, and the output is written. None of it leaves the machine."""

    text: OptionText = ""
    """The column to embed. Empty: the only one, or `text`."""
    keep: OptionTexts = ()
    """Columns that are copied to the output."""
    table: TableOptions = DEFAULT_OPTIONS
    positive: OptionText | None = None
    threshold: OptionText | None = None
    """Both as in `TrainedModel.with_decision`."""
    escapes_formulas: bool = True
    columns: Annotated[OptionTexts, Since(5)] = ()
    """For the inputs of an ONNX model that no column is named after, in their order."""


@dataclass(frozen=True, slots=True)
class RecordedPart:
    job: Hash
    rows: Annotated[int, Range(1, PART_ROWS_MAX)]
    second: Annotated[Hash | None, Since(5)] = None
    """The job in which another worker has given the same results, for `--twice`."""


@dataclass(frozen=True, slots=True)
class JobRecord:
    spec: EngineSpec
    model_name: OptionText
    """As the user has named it."""
    input: OptionText
    """A file, a folder, or an object or prefix of S3."""
    options: ReadingOptions
    chain: Hash | None = None
    """None for a local run."""
    parts: Annotated[tuple[RecordedPart, ...], Size(0, 1 << 20)] = ()
    """In order, they hold the rows that have a question."""
    image_reader: ReaderVersion | None = None
    """That which has decoded the images. None without images, and in records of 0.13.0."""
    request_reader: RequestReader = RequestReader.FIRST
    more_inputs: Annotated[tuple[OptionText, ...], Size(0, 1 << 20)] = ()
    """Those that the user has named after `input`."""
    is_confidential: bool = False
    """Whether the parts are encrypted. `spec` is the true one even then."""
    key_id: Hash | None = None
    """Recognises the key file of a confidential batch, and tells nothing of the key."""
    sealed_key: Annotated[bytes, Size(48, 48)] | None = None
    """In place of a key file, for a job that a node has bought: see `key_file.seal_key`."""
    version: Annotated[int, Range(2, 2)] = 2


def partial_name(out: str) -> str:
    """Name the file for the finished rows of an unfinished batch. It has no record."""
    stem, suffix = os.path.splitext(out)
    return stem + _PARTIAL + suffix


def is_partial(name: str) -> bool:
    """Tell whether `partial_name` gives such names."""
    return os.path.splitext(name)[0].endswith(_PARTIAL)
