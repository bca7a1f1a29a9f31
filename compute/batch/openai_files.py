"""The files of OpenAI's Batch API: what it demands of an input, and its two files of results.

These follow from the input, the output and the model of a job, so anybody can write them again.
"""

import base64
import filecmp
import json
from collections.abc import Iterator, Sequence
from functools import partial
from hashlib import sha256
from itertools import groupby
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Final, cast

import numpy as np

from compute.answers.api import skills_of
from compute.answers.skills import Json, canonical, check_names, malformed
from compute.batch import chats, embedding_requests
from compute.batch.models import ChosenModel
from p2p_aios.errors import Invalid, require
from p2p_aios.system.files import open_result
from p2p_aios.tables.names import quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.types.answers import Skill
from p2p_aios.types.batches import FIRST_ANSWERS, BatchTask

if TYPE_CHECKING:
    from compute.answers.embedding import EmbedSkill

ENDPOINTS: Final = {chats.URL: BatchTask.CHAT, embedding_requests.URL: BatchTask.EMBED}
REQUESTS_MAX: Final = 50_000
MODEL_CHARACTERS_MAX: Final = 256
_EMBEDDING_PARAMETERS: Final = ("model", "input", "dimensions", "encoding_format", "user")


def check_requests(path: Path, endpoint: str) -> tuple[str, int]:
    """The model that all requests name, and their number.

    Raises Invalid: `data_file_malformed`, `job_too_large`, or the fault of the first bad line.
    """
    first, number = "", 0
    requests = chats.read_requests(path, partial(_read_model, endpoint), DEFAULT_OPTIONS, [])
    for number, (model, custom_id) in enumerate(requests, 1):
        if number > REQUESTS_MAX:
            raise Invalid("job_too_large", f"a batch may have {REQUESTS_MAX:,} requests")
        if isinstance(model, Invalid):
            raise Invalid(model.code, f"request {number}: {model.message}")
        if not custom_id:
            raise malformed(f"request {number}: `custom_id` is missing")
        first = first or model
        if model != first:
            both = f"{quoted(first)} and {quoted(model)}"
            raise malformed(f"request {number}: a batch has one `model`, but this has {both}")
    return first, number


def _read_model(endpoint: str, request: Json) -> str:
    check_names(request, ("custom_id", "method", "url", "body"))
    if request.get("method") != "POST" or request.get("url") != endpoint:
        raise malformed(f"`method` must be POST, and `url` the batch's endpoint, {endpoint}")
    if not isinstance(body := request.get("body"), dict):
        raise malformed("`body` must be a JSON object")
    if endpoint == embedding_requests.URL:
        check_names(body, _EMBEDDING_PARAMETERS)
        if body.get("encoding_format") not in (None, "float", "base64"):
            raise malformed("`encoding_format` must be float or base64")
    model = body.get("model")
    if not isinstance(model, str) or not 0 < len(model) <= MODEL_CHARACTERS_MAX:
        raise malformed("`body` must name a `model`")
    canonical(model)  # It refuses what is no Unicode.
    return model


def split_output(
    chosen: ChosenModel, source: Path, output: Path, answers: Path, errors: Path
) -> int:
    """Write the files `answers` and `errors`, and return the number of errors.

    chosen: with the `request_reader` of the job.
    source: has passed `check_requests`. output: what its job has written, as JSON Lines.
    """
    failed = 0
    with output.open("rb") as rows, open_result(answers) as good, open_result(errors) as bad:
        lines: Iterator[Json] = map(json.loads, rows)
        if chosen.model.task is BatchTask.EMBED:
            lines = _embedding_lines(chosen, source, lines)
        for line in lines:
            if line["error"]:
                failed += 1
                error = line["error"] | {"type": "invalid_request_error", "param": None}
                line["response"] = _response(line["id"], 400, {"error": error})
            file = bad if line["error"] else good
            file.write(json.dumps(line).encode() + b"\n")
    return failed


def compare_downloads(
    chosen: ChosenModel, source: Path, output: Path, downloads: Sequence[Path]
) -> tuple[str, ...]:
    """A sentence for each download that is neither file of `split_output`.

    Raises Invalid: `data_file_missing`, `job_record_unfit`, and as `check_requests`.
    """
    endpoints = {task: endpoint for endpoint, task in ENDPOINTS.items()}
    if chosen.model.task not in endpoints or output.suffix.lower() != ".jsonl":
        raise Invalid("job_record_unfit", "--downloaded is only for jobs of the Batch API")
    check_requests(source, endpoints[chosen.model.task])
    differences = []
    with TemporaryDirectory(prefix="aios-") as folder:
        files = Path(folder, "answers"), Path(folder, "errors")
        split_output(chosen, source, output, *files)
        offered = [file for file in files if file.stat().st_size]
        for path in downloads:
            if not path.is_file():
                raise Invalid("data_file_missing", f"there is no file {path}")
            if not any(filecmp.cmp(path, file, shallow=False) for file in offered):
                differences.append(f"{path} is neither the batch's output file nor its error file")
    return tuple(differences)


def _embedding_lines(chosen: ChosenModel, source: Path, rows: Iterator[Json]) -> Iterator[Json]:
    """In the form that the output of chats has."""
    skill = cast("EmbedSkill", skills_of(chosen.source, FIRST_ANSWERS)[Skill.EMBED])
    rule = require(chosen.model.embedding, "a model that embeds has a rule")
    requests = chats.read_requests(source, lambda line: line["body"], DEFAULT_OPTIONS, [])
    # In an output without ids, each row stands alone.
    groups = groupby(rows, lambda row: row.get(embedding_requests.ID_COLUMN, object()))
    for (read, custom_id), (_, group) in zip(requests, groups, strict=True):
        body, own = cast(Json, read), list(group)
        id = "batch_req_" + sha256(json.dumps([custom_id, body]).encode()).hexdigest()[:32]
        line: Json = {"id": id, "custom_id": custom_id, "response": None, "error": None}
        if bad := next((row for row in own if row["error"]), None):
            code, _, message = bad["error"].partition(": ")
            if (index := bad.get(embedding_requests.INDEX_COLUMN)) is not None:
                message = f"input {index}: {message}"
            line["error"] = {"code": code, "message": message}
        else:
            texts = embedding_requests.read_texts(chosen, body)
            tokens = sum(len(skill.encode(text, rule)[0]) for text in texts)
            line["response"] = _response(id, 200, _embedding_list(body, own, tokens))
        yield line


def _embedding_list(body: Json, rows: Sequence[Json], tokens: int) -> Json:
    data = []
    for index, row in enumerate(rows):
        vector, is_cut = row["embedding"], row["is_cut"]
        if body.get("encoding_format") == "base64":
            vector = base64.b64encode(np.array(vector, "<f4").tobytes()).decode()
        data.append({"object": "embedding", "index": index, "embedding": vector, "is_cut": is_cut})
    return {
        "object": "list",
        "data": data,
        "model": body["model"],
        "usage": {"prompt_tokens": tokens, "total_tokens": tokens},
    }


def _response(line_id: str, status: int, body: Json) -> Json:
    return {"status_code": status, "request_id": line_id.removeprefix("batch_"), "body": body}
