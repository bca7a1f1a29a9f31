"""Reads the lines of OpenAI's batch files: `BatchRequestInput` of its API."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import TypeVar

from compute.answers.skills import Json, canonical, malformed, parse_object
from compute.batch.table_parts import open_plain
from p2p_aios.errors import Invalid
from p2p_aios.tables import faults
from p2p_aios.tables.lines import open_json
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.unpacking import PlainFile

T = TypeVar("T")


def read_requests(
    path: Path, read: Callable[[Json], T], options: TableOptions, notes: list[str]
) -> Iterator[tuple[T | Invalid, str | None]]:
    """Give each line that is not empty to `read`. Yields its value or fault, and `custom_id`."""
    # Without a name, SQLite keeps on disk what exceeds its small cache.
    database = closing(sqlite3.connect("", check_same_thread=False))
    with database as seen, open_plain(path, options, notes) as (file, form):
        if form != "jsonl":
            raise faults.malformed(path, "requests must be JSON Lines with `body` or `messages`")
        seen.execute("CREATE TABLE ids (id BLOB PRIMARY KEY) WITHOUT ROWID")
        line = b""
        for line in list_lines(file, options):
            name = None
            try:
                request, name = _read_line(line)
                noting = "INSERT OR IGNORE INTO ids VALUES (?)"
                if name is not None and not seen.execute(noting, [name.encode()]).rowcount:
                    raise Invalid("duplicate_custom_id", "an earlier line has this custom_id")
                yield read(request), name
            except Invalid as fault:
                yield fault, name
        if not line:
            raise faults.malformed(path, "it is empty")


def list_lines(file: PlainFile, options: TableOptions) -> Iterator[bytes]:
    """List the lines that are not empty."""
    for start, end in open_json(file, options).ranges():
        yield from filter(bytes.strip, file.read(start, end).splitlines())


def read_body(request: Json, endpoint: str) -> Json:
    """Read the body of a request to this endpoint. Raises Invalid(`question_malformed`)."""
    method, url = request.pop("method", "POST"), request.pop("url", endpoint)
    if method != "POST" or url not in (endpoint, endpoint.removeprefix("/v1")):
        others = "`aios job run chat` takes chats, and `aios job run embed` embeddings"
        raise malformed(f"`method` must be POST, and `url` must be {endpoint}; {others}")
    if not isinstance(body := request.get("body", request), dict):
        raise malformed("`body` must be a JSON object")
    return body


def _read_line(line: bytes) -> tuple[Json, str | None]:
    try:
        request = parse_object(line, "a line")
    except Invalid:  # Its message differs between versions of Python.
        raise Invalid(
            "row_malformed", "a line must be one JSON object, with each key once"
        ) from None
    if not isinstance(name := request.pop("custom_id", None), str | None):
        raise malformed("`custom_id` must be a text")
    canonical(name)
    return request, name


def make_response(line_id: str, status: int, body: Json) -> Json:
    """Make the field `response` of a line of results."""
    return {"status_code": status, "request_id": line_id.removeprefix("batch_"), "body": body}
