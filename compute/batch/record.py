"""The file `OUTPUT.job.json`, which says how an output was made. It proves nothing by itself."""

import json
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Annotated, Final

from compute.images.formats import ReaderVersion
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import version_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.tables.options import DEFAULT_OPTIONS, OptionText, OptionTexts, TableOptions
from p2p_aios.tables.s3 import local_copy, uploading
from p2p_aios.types.batches import PART_ROWS_MAX, BatchModel
from p2p_aios.units import Hash

RECORD_SUFFIX: Final = ".job.json"
RECORD_BYTES_MAX: Final = 128 << 20
_READER: Final = "image_reader"
_REQUEST_READER: Final = "request_reader"
"""Keys beside the fields of `BatchRecord`, whose released form cannot change."""


class RequestReader(IntEnum):
    """The rules by which requests or a table become rows. Workers do not know of them."""

    FIRST = 1
    """A line has one text to embed, which is stripped and normalised like a cell of a table."""
    SECOND = 2
    """A line has up to 2,048 texts, which stay as they are. A chat may have refusals and legacy
    calls, and its answer has the remark `schema_narrowed`. Tables are read with `keeps_apart`."""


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


@dataclass(frozen=True, slots=True)
class RecordedPart:
    job: Hash
    rows: Annotated[int, Range(1, PART_ROWS_MAX)]


@dataclass(frozen=True, slots=True)
class BatchRecord:
    model: BatchModel
    model_name: OptionText
    """For `choose_model`."""
    input: OptionText
    options: ReadingOptions
    chain: Hash | None = None
    """None for a local run."""
    parts: Annotated[tuple[RecordedPart, ...], Size(0, 1 << 20)] = ()
    """In order, they hold the rows that have a question."""
    version: Annotated[int, Range(1, 1)] = 1


def identify_batch(chain: Hash, model: BatchModel, rows_digest: bytes) -> Hash:
    """`BatchArguments.batch` of its parts. rows_digest: SHA-256 of all questions, in order."""
    return sha256(chain + schema.encode(model) + rows_digest)


def write_record(
    out: str | Path,
    record: BatchRecord,
    reader: ReaderVersion | None = None,
    requests: RequestReader = RequestReader.FIRST,
) -> str:
    """Returns the name of the file. reader: that which has decoded the images, if any."""
    # Release 0.13.0 has schema 3, and refuses unknown fields.
    fields = schema.to_json(record, version=max(3, version_of(record)))
    fields |= {_READER: int(reader)} if reader else {}
    fields |= {_REQUEST_READER: int(requests)} if requests > RequestReader.FIRST else {}
    name = f"{out}{RECORD_SUFFIX}"
    with uploading(name) as path, open_result(path) as file:
        file.write(json.dumps(fields, indent=1).encode() + b"\n")
    return name


def read_record(out: str | Path) -> BatchRecord:
    """Raises Invalid(`job_record_unfit`), and as `local_copy`."""
    return read_record_and_readers(out)[0]


def read_record_and_readers(out: str | Path) -> tuple[BatchRecord, ReaderVersion, RequestReader]:
    """The record, and the rules for its images and its requests. Raises as `read_record`."""
    name = f"{out}{RECORD_SUFFIX}"
    with local_copy(name) as path:
        try:
            fields = read_json(path, RECORD_BYTES_MAX)
            beside = fields if isinstance(fields, dict) else {}
            reader = ReaderVersion(beside.pop(_READER, ReaderVersion.FIRST))
            requests = RequestReader(beside.pop(_REQUEST_READER, RequestReader.FIRST))
            return schema.from_json(BatchRecord, fields), reader, requests
        except FileMissing:
            why = "is missing; `aios job run` writes it, and it must stay beside the output"
        except (FileMalformed, FileUnreadable, Invalid) as fault:
            why = f"is damaged, or of a newer release: {fault}"
        except ValueError:
            why = (
                f"is damaged, or of a newer release: its {_REQUEST_READER} or {_READER} is unknown"
            )
    raise Invalid("job_record_unfit", f"{name} {why}")
