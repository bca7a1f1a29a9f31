"""What AIOS 0.13 stored and offered around a `BatchModel`: its record, and `FileBatch.chosen`."""

import re
from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

from compute.batch.record import JobRecord, ReadingOptions, RecordedPart, RequestReader
from compute.batch.task import RowTask, TableTask
from compute.export.api import TrainedModel
from compute.features.document import ImageFeature
from compute.images.formats import ReaderVersion
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import version_of
from p2p_aios.errors import Invalid, require
from p2p_aios.tables.options import OptionText
from p2p_aios.types.batches import FIRST_ANSWERS, BatchModel
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.legacy_batches import model_of, spec_of
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Hash

_IMAGE_READER: Final = "image_reader"
_REQUEST_READER: Final = "request_reader"
"""Keys beside the fields of `BatchRecord`, whose released form cannot change."""
_SEALED_INPUT: Final = re.compile(r"(.*)-chain-([0-9a-f]{64})-sealed-([0-9a-f]{96})", re.DOTALL)


@dataclass(frozen=True, slots=True)
class BatchRecord:
    """Version 1 of `JobRecord`. It is written whenever it can name the engine and the input."""

    model: BatchModel
    model_name: OptionText
    input: OptionText
    options: ReadingOptions
    chain: Hash | None = None
    parts: Annotated[tuple[RecordedPart, ...], Size(0, 1 << 20)] = ()
    version: Annotated[int, Range(1, 1)] = 1


@dataclass(frozen=True, slots=True)
class ChosenModel:
    """The model of a batch. `open_batch` takes it again, and then does not read its files."""

    task: RowTask
    spec: EngineSpec
    """With which the batch runs. It is older than that of `task` if the network is."""

    @property
    def model(self) -> BatchModel:
        return _require_model(self.spec)

    @property
    def versions(self) -> list[BatchModel]:
        """The model as workers of release 0.13.0 run it, if they can; and as today's do."""
        first, last = _require_model(self.task.fallbacks[0].spec), _require_model(self.task.spec)
        is_released = (first.arithmetic, first.answers) == (1, FIRST_ANSWERS)
        return [first, last] if is_released and first != last else [last]

    @property
    def source(self) -> TrainedModel | PretrainedBase:
        trained: TrainedModel | None = getattr(self.task.model, "trained", None)
        return trained or require(self.model.pretrained, "a model is trained or pretrained")

    @property
    def blobs(self) -> tuple[bytes, ...]:
        return self.task.model.blobs

    @property
    def title(self) -> str:
        base = self.spec.base
        return base.title if base and not self.spec.blobs else self.task.model.title

    @property
    def image(self) -> ImageFeature | None:
        return image if isinstance(image := self.task.model.image, ImageFeature) else None

    @property
    def reader(self) -> ReaderVersion | None:
        return self.task.image_reader

    @property
    def oldest_arithmetic(self) -> int:
        from compute.pretrained.api import find_base  # A batch of tables needs no transformer.

        base = self.model.pretrained
        return find_base(base).oldest_arithmetic if base else 1

    @property
    def classes(self) -> tuple[str, ...]:
        return getattr(self.task.skill, "classes", ()) if self.model.uses_head else ()

    @property
    def value_bytes(self) -> int:
        return self.task.value_bytes if isinstance(self.task, TableTask) else 0

    @property
    def width(self) -> int:
        return len(self.classes) or self.value_bytes // 4


def encode_spec(spec: EngineSpec) -> bytes:
    """Encode an engine for the name of a batch, so that stored batches keep theirs."""
    return schema.encode(_find_model(spec) or spec)


def write_first_record(record: JobRecord) -> dict[str, Any] | None:
    """Write a record as JSON of version 1. None if that cannot hold it.

    AIOS 0.13 cannot read confidential parts, and refuses unknown fields. So a record with a sealed
    key names no chain to it, and it calculates every row again, as for a local run.
    """
    if (model := _find_model(record.spec)) is None or record.more_inputs:
        return None
    if record.is_confidential and record.parts:
        if not record.sealed_key or any(part.second for part in record.parts):
            return None
        record = replace(record, input=name_sealed_input(record), chain=None)
    old = BatchRecord(
        model, record.model_name, record.input, record.options, record.chain, record.parts
    )
    # Release 0.13.0 has schema 3, and refuses unknown fields.
    fields: dict[str, Any] = schema.to_json(old, version=max(3, version_of(old)))
    if record.image_reader is not None:
        fields[_IMAGE_READER] = int(record.image_reader)
    if record.request_reader > RequestReader.FIRST:
        fields[_REQUEST_READER] = int(record.request_reader)
    return fields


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


def name_sealed_input(record: JobRecord) -> str:
    """Give the input a second name that holds what version 1 has no fields for."""
    chain, key = require(record.chain, "it has parts"), require(record.sealed_key, "it is sealed")
    return f"{record.input}-chain-{chain.hex()}-sealed-{key.hex()}"


def _find_model(spec: EngineSpec) -> BatchModel | None:
    return model_of(spec) if spec.engine.task_version >= FIRST_ANSWERS else None


def _require_model(spec: EngineSpec) -> BatchModel:
    if (model := _find_model(spec)) is None:
        raise Invalid("unknown_engine", "no BatchModel names this engine; use `spec`")
    return model
