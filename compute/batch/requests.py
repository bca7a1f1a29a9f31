"""Reads the lines of OpenAI's batch files: `BatchRequestInput` of its API."""

import os
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

from compute.answers.skills import Json, canonical, malformed, parse_object
from compute.batch.progress import tell_share
from compute.batch.shard_files import ARROW_ENDINGS, ShardFile, ShardList, has_shards, list_shards
from compute.batch.table_parts import open_plain
from p2p_aios.errors import Invalid
from p2p_aios.tables import faults
from p2p_aios.tables.lines import open_json
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.unpacking import PlainFile

LINES_AT_ONCE: Final = 64
"""Between two reports of progress."""
_NO_REQUESTS: Final = "requests must be JSON Lines with `body` or `messages`"


def read_requests[T](
    path: Path, read: Callable[[Json], T], options: TableOptions, notes: list[str]
) -> Iterator[tuple[T | Invalid, str | None]]:
    """Give each line that is not empty to `read`. Yields its value or fault, and `custom_id`."""
    # Without a name, SQLite keeps on disk what exceeds its small cache.
    database = closing(sqlite3.connect("", check_same_thread=False))
    with database as seen:
        seen.execute("CREATE TABLE ids (id BLOB PRIMARY KEY) WITHOUT ROWID")
        for line in read_lines(path, options, notes):
            name = None
            try:
                request, name = _read_line(line)
                noting = "INSERT OR IGNORE INTO ids VALUES (?)"
                if name is not None and not seen.execute(noting, [name.encode()]).rowcount:
                    raise Invalid("duplicate_custom_id", "an earlier line has this custom_id")
                yield read(request), name
            except Invalid as fault:
                yield fault, name


def read_lines(path: Path, options: TableOptions, notes: list[str]) -> Iterator[bytes]:
    """Read the lines of a file or of shards, except empty ones. Raises as `open_plain`."""
    if has_shards(path):
        yield from _read_shards(list_shards(path), options, notes)
        return
    with open_plain(path, options) as (file, form):
        if form != "jsonl":
            raise faults.malformed(path, _NO_REQUESTS)
        line = b""
        for line in list_lines(file, options):
            yield line
        if not line:
            raise faults.malformed(path, "it is empty")


def glance_at_lines(path: Path, options: TableOptions, count: int) -> list[bytes]:
    """Read the first lines of a file, or of the first shard with some. Empty unless it is JSON."""
    for shard in list_shards(path).files if has_shards(path) else [ShardFile(str(path), str(path))]:
        if os.path.isdir(shard.place) or shard.place.lower().endswith(ARROW_ENDINGS):
            break
        with shard.reading([]) as place, open_plain(place, options) as (file, form):
            if form != "jsonl" and file.size:
                break
            if lines := [*islice(list_lines(file, options, lambda _: None), count)]:
                return lines
    return []


def list_lines(
    file: PlainFile, options: TableOptions, on_share: Callable[[float], None] = tell_share
) -> Iterator[bytes]:
    """List the lines that are not empty."""
    records = open_json(file, options)
    # Once the user has named the encoding, a line that breaks it is only one broken request.
    read = file.read if options.encoding else records.read
    for start, end in records.ranges():
        lines = [*filter(bytes.strip, read(start, end).splitlines())]
        for first in range(0, len(lines), LINES_AT_ONCE):
            on_share((start + (end - start) * first / len(lines)) / file.size)
            yield from lines[first : first + LINES_AT_ONCE]


def _read_shards(shards: ShardList, options: TableOptions, notes: list[str]) -> Iterator[bytes]:
    def tell(number: int, share: float) -> None:
        tell_share((number + share) / len(shards.files))

    empty = []
    for number, shard in enumerate(shards.files):
        line, has_request = b"", False
        with shard.reading([]) as path, open_plain(path, options) as (file, form):
            if form != "jsonl" and file.size:
                raise faults.malformed(path, _NO_REQUESTS)
            for line in list_lines(file, options, partial(tell, number)):
                has_request = has_request or _is_request(line)
                yield line
        if not line:
            empty.append(shard.name)
        elif not has_request:
            raise faults.malformed(shard.name, _NO_REQUESTS)
    if len(empty) == len(shards.files):
        raise faults.malformed(shards.title, "all shards are empty")
    notes += shards.summarize((), empty)


def _is_request(line: bytes) -> bool:
    try:
        return not parse_object(line, "a line").keys().isdisjoint(("body", "messages", "input"))
    except Invalid:
        return False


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
