"""The files of OpenAI's Batch API: what it demands of an input, and its two files of results.

These follow from the input, the output and the model of a job, so anybody can write them again.
"""

import filecmp
import json
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from compute.answers.skills import Json, canonical, check_names, malformed
from compute.batch import embedding_requests
from compute.batch.requests import make_response, read_requests
from compute.batch.task import RowTask
from compute.engines import TASKS, find_task
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.tables.names import quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS

ENDPOINTS: Final = dict(sorted((own.endpoint, name) for name, own in TASKS.items() if own.endpoint))
"""The task of each."""
REQUESTS_MAX: Final = 50_000
MODEL_CHARACTERS_MAX: Final = 256
_EMBEDDING_PARAMETERS: Final = ("model", "input", "dimensions", "encoding_format", "user")


def check_requests(path: Path, endpoint: str) -> tuple[str, int]:
    """Check an input. Returns the model that all requests name, and their number.

    Raises Invalid: `data_file_malformed`, `job_too_large`, or the fault of the first bad line.
    """
    first, number = "", 0
    requests = read_requests(path, partial(_read_model, endpoint), DEFAULT_OPTIONS, [])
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


def split_output(task: RowTask, source: Path, output: Path, answers: Path, errors: Path) -> int:
    """Write the files `answers` and `errors`, and return the number of errors.

    task: with the version and the readers of the job.
    source: has passed `check_requests`. output: what its job has written, as JSON Lines.
    """
    failed = 0
    with output.open("rb") as rows, open_result(answers) as good, open_result(errors) as bad:
        for line in task.list_responses(source, map(json.loads, rows)):
            if line["error"]:
                failed += 1
                error = line["error"] | {"type": "invalid_request_error", "param": None}
                line["response"] = make_response(line["id"], 400, {"error": error})
            file = bad if line["error"] else good
            file.write(json.dumps(line).encode() + b"\n")
    return failed


def compare_downloads(
    task: RowTask, source: Path, output: Path, downloads: Sequence[Path]
) -> tuple[str, ...]:
    """Give a sentence for each download that is neither file of `split_output`.

    Raises Invalid: `data_file_missing`, `job_record_unfit`, and as `check_requests`.
    """
    endpoint = find_task(task.name).endpoint
    if not endpoint or output.suffix.lower() != ".jsonl":
        raise Invalid("job_record_unfit", "--downloaded is only for jobs of the Batch API")
    check_requests(source, endpoint)
    differences = []
    with TemporaryDirectory(prefix="aios-") as folder:
        files = Path(folder, "answers"), Path(folder, "errors")
        split_output(task, source, output, *files)
        offered = [file for file in files if file.stat().st_size]
        for path in downloads:
            if not path.is_file():
                raise Invalid("data_file_missing", f"there is no file {path}")
            if not any(filecmp.cmp(path, file, shallow=False) for file in offered):
                differences.append(f"{path} is neither the batch's output file nor its error file")
    return tuple(differences)
