"""Writes and reads the file `OUTPUT.job.json`, and opens the task that it names."""

import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.answers.api import ModelUse, open_model
from compute.batch.calculating import make_task
from compute.batch.legacy import encode_spec, read_first_record, write_first_record
from compute.batch.record import RECORD_SUFFIX as RECORD_SUFFIX
from compute.batch.record import JobRecord, is_partial
from compute.batch.task import RowTask
from compute.engines import TRANSFORMER_FORMATS, find_task, require_engine
from compute.images.formats import ReaderVersion
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.tables.s3 import exists, local_copy, uploading
from p2p_aios.types.engines import EngineSpec
from p2p_aios.units import Hash

RECORD_BYTES_MAX: Final = 128 << 20


def identify_batch(chain: Hash, spec: EngineSpec, rows_digest: bytes) -> Hash:
    """Name a batch, for `EnginePart.batch`. rows_digest: SHA-256 of all questions, in order."""
    return sha256(chain + encode_spec(spec) + rows_digest)


def write_record(out: str | Path, record: JobRecord) -> None:
    """Write the record beside an output."""
    fields = write_first_record(record) or schema.to_json(record)
    with uploading(f"{out}{RECORD_SUFFIX}") as path, open_result(path) as file:
        file.write(json.dumps(fields, indent=1).encode() + b"\n")


def read_record(out: str | Path) -> JobRecord:
    """Read the record of an output. Raises Invalid(`job_record_unfit`), and as `local_copy`."""
    name = f"{out}{RECORD_SUFFIX}"
    if is_partial(str(out)) and not exists(name):
        raise Invalid(
            "job_record_unfit",
            f"{out} is the partial output of a cancelled or failed batch, and has no record; "
            "repeat its `aios job run` to get the missing rows, and verify that output",
        )
    with local_copy(name) as path:
        try:
            fields = read_json(path, RECORD_BYTES_MAX)
            if isinstance(fields, dict) and "spec" not in fields:
                return read_first_record(fields)
            return schema.from_json(JobRecord, fields)
        except FileMissing:
            why = "is missing; `aios job run` writes it, and it must stay beside the output"
        except (FileMalformed, FileUnreadable) as fault:
            why = f"is damaged, or of a newer release: {fault}"
        except Invalid as fault:
            why = f"is damaged, or of a newer release: {fault.message}"
    raise Invalid("job_record_unfit", f"{name} {why}")


def open_recorded(record: JobRecord, name: str | Path | None = None) -> RowTask:
    """Open a model for the task of a record, with the rules by which its output was made.

    name: if the model is not where the record says.
    Raises Invalid: `job_record_unfit`, `unknown_model`, and as `find_copy` and `open_model`.
    """
    spec, engine = record.spec, record.spec.engine
    try:
        require_engine(engine)
    except Invalid as fault:
        raise Invalid("job_record_unfit", fault.message) from None
    name = name or _find_model(record)
    model = open_model(str(name), ModelUse(find_task(engine.task).skill, recorded=spec))
    if model.format != engine.format:
        model = model.brought() or model
    model = replace(model, version=engine.format_version)
    task = make_task(engine.task, engine.task_version, model)
    if task.spec != spec:
        why = f"{name} is not the recorded model; --model must name {_describe_model(spec)}"
        raise Invalid("job_record_unfit", why)
    images = record.image_reader or ReaderVersion.FIRST
    return replace(task, image_reader=images, request_reader=record.request_reader)


def _find_model(record: JobRecord) -> str | Path:
    """Find the model where it was. A pretrained one that has moved is found by its id."""
    spec, name = record.spec, record.model_name
    base = spec.base if spec.engine.format in TRANSFORMER_FORMATS else None
    is_path = os.path.isabs(name) or (base is not None and not base.name)
    if not is_path or os.path.exists(name):
        return name
    title = f"the job's model {name}"
    if base is None:
        why = f"{title} is missing; --model must name {_describe_model(spec)}"
        raise Invalid("unknown_model", why)
    # Imported here: a model of tables needs no tokenizer.
    from compute.pretrained.api import find_copy

    return base.name or find_copy(base, title).path


def _describe_model(spec: EngineSpec) -> str:
    if spec.base is not None and not spec.blobs:
        return f"{spec.base.name or 'the folder or GGUF file'} with the id {spec.base.id.hex()}"
    hashes = " and ".join(map(format_cid, spec.blobs))
    return f"the one whose contents hash to {hashes}" if hashes else "a copy of that model"
