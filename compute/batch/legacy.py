"""Version 1 of a batch's record, which spells out its `BatchModel`, and the names of batches."""

import re
from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

from compute.batch.record import JobRecord, ReadingOptions, RecordedPart, RequestReader
from compute.images.formats import ReaderVersion
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import OptionText
from p2p_aios.types.batches import FIRST_ANSWERS, BatchModel
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.legacy_batches import model_of, spec_of
from p2p_aios.units import Hash

_IMAGE_READER: Final = "image_reader"
_REQUEST_READER: Final = "request_reader"
"""Keys beside the fields of `BatchRecord`."""
_SEALED_INPUT: Final = re.compile(r"(.*)-chain-([0-9a-f]{64})-sealed-([0-9a-f]{96})", re.DOTALL)
"""Up to 0.15.0, the name of the input could hold a confidential batch's chain and sealed key."""


@dataclass(frozen=True, slots=True)
class BatchRecord:
    """Version 1 of `JobRecord`. The manual's program for signed parts reads its `model`."""

    model: BatchModel
    model_name: OptionText
    input: OptionText
    options: ReadingOptions
    chain: Hash | None = None
    parts: Annotated[tuple[RecordedPart, ...], Size(0, 1 << 20)] = ()
    version: Annotated[int, Range(1, 1)] = 1


def encode_spec(spec: EngineSpec) -> bytes:
    """Encode an engine for the name of a batch, so that stored batches keep theirs."""
    return schema.encode(_find_model(spec) or spec)


def write_first_record(record: JobRecord) -> dict[str, Any] | None:
    """Write a record as JSON of version 1. None if that cannot hold it."""
    if (model := _find_model(record.spec)) is None or record.more_inputs or record.is_confidential:
        return None
    first = BatchRecord(
        model, record.model_name, record.input, record.options, record.chain, record.parts
    )
    fields: dict[str, Any] = schema.to_json(first)
    if record.image_reader is not None:
        fields[_IMAGE_READER] = int(record.image_reader)
    return fields | {_REQUEST_READER: int(record.request_reader)}


def read_first_record(fields: dict[str, Any]) -> JobRecord:
    """Read JSON of version 1. Raises Invalid."""
    try:
        images = ReaderVersion(fields.pop(_IMAGE_READER)) if _IMAGE_READER in fields else None
        requests = RequestReader(fields.pop(_REQUEST_READER, RequestReader.FIRST))
    except ValueError:
        why = f"its {_REQUEST_READER} or {_IMAGE_READER} is unknown"
        raise Invalid("job_record_unfit", why) from None
    old = schema.from_json(BatchRecord, fields)
    record = JobRecord(
        spec_of(old.model), old.model_name, old.input, old.options, old.chain, old.parts
    )
    if old.chain is None and old.parts and (named := _SEALED_INPUT.fullmatch(old.input)):
        chain, key = Hash(bytes.fromhex(named[2])), bytes.fromhex(named[3])
        record = replace(record, input=named[1], chain=chain, is_confidential=True, sealed_key=key)
    return replace(record, image_reader=images, request_reader=requests)


def _find_model(spec: EngineSpec) -> BatchModel | None:
    return model_of(spec) if spec.engine.task_version >= FIRST_ANSWERS else None
