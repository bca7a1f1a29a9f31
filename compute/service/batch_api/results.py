"""Writes the output file and the error file of a batch that has ended, in whichever way.

A request that was not finished is in the error file, without a response. Source: "Batch
expiration" in OpenAI's guide to the Batch API.
"""

import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.answers.skills import Json
from compute.batch.api import ROW_MISSING, RowTask, read_record, split_output
from compute.service.book import BookedJob
from compute.service.rows import SMALL_BYTES_MAX, find_output
from p2p_aios.crypto.hashing import sha256
from p2p_aios.system.files import open_result
from p2p_aios.tables.lines import open_json
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.types.node_jobs import INPUT, OUTPUT

DRAFTS: Final = {"output": "output.draft", "error": "error.draft"}
"""In the folder of the job."""


def split_results(folder: Path, job: BookedJob, task: RowTask, status: str) -> int:
    """Write both `DRAFTS` of a job that has rows. Returns the number of errors."""
    if job.saved and not (folder / OUTPUT).exists():
        version, reader = job.saved.task_version, job.saved.request_reader
    else:
        record = read_record(folder / OUTPUT)
        version, reader = record.spec.engine.task_version, record.request_reader
    task = replace(task, version=version, request_reader=reader)
    answers, errors = (folder / name for name in DRAFTS.values())
    failed = split_output(task, folder / INPUT, find_output(folder), answers, errors)
    if job.saved:
        with errors.open("rb") as lines:
            _write_errors(errors, map(json.loads, lines), status)
    return failed


def list_unfinished(folder: Path, status: str) -> int:
    """Write the draft of the errors of a job that has no rows. Returns their number."""
    lines = (
        {
            "id": "batch_req_" + sha256(f"{folder.name} {name}".encode()).hex()[:32],
            "custom_id": name,
            "response": None,
            "error": {"code": ROW_MISSING.error},
        }
        for name in _list_ids(folder / INPUT)
    )
    return _write_errors(folder / DRAFTS["error"], lines, status)


def _list_ids(source: Path) -> Iterator[str]:
    """It has passed `check_requests`."""
    file, _ = open_file(source, DEFAULT_OPTIONS, SMALL_BYTES_MAX)
    with closing(file):
        for span in open_json(file, DEFAULT_OPTIONS).ranges():
            for line in filter(bytes.strip, file.read(*span).splitlines()):
                yield json.loads(line)["custom_id"]


def _write_errors(path: Path, lines: Iterator[Json], status: str) -> int:
    why = f"this request was not finished when the batch ended as {status}"
    unfinished = {"response": None, "error": {"code": f"batch_{status}", "message": why}}
    count = 0
    with open_result(path) as file:
        for line in lines:
            is_missing = line["error"]["code"] == ROW_MISSING.error
            file.write(json.dumps(line | unfinished if is_missing else line).encode() + b"\n")
            count += 1
    return count
