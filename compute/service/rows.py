"""From the rows of a call to the input of a batch, and from its output to pages."""

import json
import re
import struct
from contextlib import closing
from dataclasses import replace
from itertools import accumulate, islice
from pathlib import Path
from typing import Final

from compute.batch.api import BROKEN_LINE, RowTask
from compute.engines import TASKS
from p2p_aios.errors import Invalid
from p2p_aios.system.files import flush_path, open_result, sync_folder
from p2p_aios.tables.faults import malformed
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.types.node_jobs import (
    KEPT_DAYS,
    OUTPUT,
    PARTIAL_OUTPUT,
    JobResults,
    JsonValue,
    NodeJobTask,
    RunRows,
)

SMALL_ROWS_MAX: Final = 100_000
SMALL_BYTES_MAX: Final = 64 << 20
"""A job beyond these sizes counts as large. No larger file is ever held in memory."""
PAGE_BYTES: Final = 2 << 20
ROW_BYTES_MAX: Final = 8 << 20
"""What a `JsonValue` holds."""
INDEX: Final = "output.index"
"""Where each line of the output begins."""
_OFFSET: Final = struct.Struct("<Q")
_NO_OBJECT: Final = '{"this row was no object"}'
"""A broken line, which gets its own error. The reader knows JSON Lines by how the first begins."""
_ROW_FORM: Final = "a row is an object with columns, or for embed and chat a valid text"
_FILE_FORM: Final = "the file of job.run must be CSV, JSON Lines or Parquet"
_JSON_ARRAY: Final = re.compile(rb'(\xef\xbb\xbf)?\s*\[\s*["{]')


def spell_rows(asked: RunRows) -> bytes:
    """Write the rows of a call as JSON Lines. Raises Invalid(`params_invalid`)."""
    lines = [_spell_row(asked, row) for row in asked.rows or ()]
    if set(lines) == {_NO_OBJECT}:
        raise Invalid("params_invalid", _ROW_FORM)
    if asked.task is NodeJobTask.TRAIN and _NO_OBJECT in lines:
        raise Invalid("params_invalid", f"row {lines.index(_NO_OBJECT) + 1} is no object")
    return "".join(f"{line}\n" for line in lines).encode()


def _spell_row(asked: RunRows, row: JsonValue) -> str:
    if row.startswith("{"):
        return "{ }" if row == "{}" else row
    task = TASKS.get(asked.task.name.lower())
    if not row.startswith('"') or task is None or task.text_row is None:
        return _NO_OBJECT
    return json.dumps(task.text_row(json.loads(row), asked.text or "text"))


def reword_inline(results: JobResults) -> JobResults:
    """Reword errors for a caller without a file. The output keeps its words, to be verified."""
    stored = f'"error": "{BROKEN_LINE.code}: {BROKEN_LINE.message}"'
    shown = f'"error": "{BROKEN_LINE.code}: {_ROW_FORM}"'
    rows = tuple(JsonValue(row.replace(stored, shown)) for row in results.rows)
    notes = tuple(note.replace(BROKEN_LINE.message, _ROW_FORM) for note in results.notes)
    return replace(results, rows=rows, notes=notes)


def check_input(path: Path, task: RowTask, bytes_max: int) -> None:
    """Refuse an input that the node does not take.

    Raises Invalid(`pretrained_misfit`), and as `check_format`.
    """
    if task.model.image is not None:  # Its rows would be paths on the node's disk.
        raise Invalid("pretrained_misfit", "job.run takes no images; use `aios job run`")
    check_format(path, bytes_max=bytes_max)


def check_format(path: Path, advice: str = _FILE_FORM, bytes_max: int = SMALL_BYTES_MAX) -> None:
    """Refuse other formats, and what unpacks to too much. Raises Invalid."""
    file, form = open_file(path, DEFAULT_OPTIONS, bytes_max)
    with closing(file):
        if form not in ("csv", "jsonl", "parquet") or _JSON_ARRAY.match(file.read(0, 1024)):
            raise malformed(path, advice)


def find_output(folder: Path) -> Path:
    """Name the whole output of a job, or else the one with missing rows."""
    return folder / (OUTPUT if (folder / OUTPUT).exists() else PARTIAL_OUTPUT)


def index_output(folder: Path) -> None:
    """Store where each line of an output begins, for `read_page`."""
    with find_output(folder).open("rb") as output, open_result(folder / INDEX) as index:
        index.writelines(map(_OFFSET.pack, accumulate(map(len, output), initial=0)))
    flush_path(find_output(folder))
    flush_path(folder / INDEX)
    sync_folder(folder)


def read_page(folder: Path, offset: int, limit: int) -> tuple[JsonValue, ...]:
    """Read rows of an output. offset: at most their number. Raises Invalid(`job_expired`)."""
    rows, size = [], 0
    try:
        with (folder / INDEX).open("rb") as index, find_output(folder).open("rb") as output:
            index.seek(offset * _OFFSET.size)
            output.seek(*_OFFSET.unpack(index.read(_OFFSET.size)))
            for line in islice(output, limit):
                rows.append(JsonValue(_fit_row(line)))
                if (size := size + len(line)) >= PAGE_BYTES:
                    break
    except FileNotFoundError:
        why = f"the node keeps the rows of a job for {KEPT_DAYS} days, and these are gone"
        raise Invalid("job_expired", why) from None
    return tuple(rows)


def _fit_row(line: bytes) -> str:
    """A result may be longer as JSON than in its part, and then fits into no answer."""
    if len(line) <= ROW_BYTES_MAX:
        return line.decode()
    code, why = "answer_too_large", "this row is too long for a page; download the job's output"
    row = json.loads(line)
    if row.keys() == {"id", "custom_id", "response", "error"}:
        return json.dumps(row | {"response": None, "error": {"code": code, "message": why}})
    return json.dumps({"error": f"{code}: {why}"})
