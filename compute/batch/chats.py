"""The lines of OpenAI's batch files: `BatchRequestInput` and `BatchRequestOutput` of its API."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from operator import index
from pathlib import Path
from typing import Final, TypeVar

from compute.answers.api import chat_arguments, chat_completion
from compute.answers.chat import ChatSkill
from compute.answers.skills import (
    Json,
    ReadQuestion,
    canonical,
    encode_input,
    malformed,
    parse_object,
)
from compute.batch.table_parts import open_plain
from p2p_aios.errors import Invalid
from p2p_aios.tables import faults
from p2p_aios.tables.lines import open_json
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.unpacking import PlainFile
from p2p_aios.types.answers import ModelQuestion, Skill

URL: Final = "/v1/chat/completions"

T = TypeVar("T")


def read_requests(
    path: Path, read: Callable[[Json], T], options: TableOptions, notes: list[str]
) -> Iterator[tuple[T | Invalid, str | None]]:
    """What `read` makes of each line that is not empty, or its fault; and its `custom_id`."""
    # Without a name, SQLite keeps on disk what exceeds its small cache.
    database = closing(sqlite3.connect("", check_same_thread=False))
    with database as seen, open_plain(path, options, notes) as (file, form):
        if form != "jsonl":
            raise faults.malformed(path, "chats must be JSON Lines, each with `body` or `messages`")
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
    for start, end in open_json(file, options).ranges():
        yield from filter(bytes.strip, file.read(start, end).splitlines())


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


def read_body(request: Json, endpoint: str) -> Json:
    """The body of a request to this endpoint. Raises Invalid(`question_malformed`)."""
    method, url = request.pop("method", "POST"), request.pop("url", endpoint)
    if method != "POST" or url not in (endpoint, endpoint.removeprefix("/v1")):
        others = "`aios job run chat` takes chats, and `aios job run embed` embeddings"
        raise malformed(f"`method` must be POST, and `url` must be {endpoint}; {others}")
    if not isinstance(body := request.get("body", request), dict):
        raise malformed("`body` must be a JSON object")
    return body


def read_chat(skill: ChatSkill, request: Json) -> bytes:
    """The question that a worker gets. Raises Invalid if a hub would refuse the request."""
    arguments = chat_arguments(read_body(request, URL))
    read = skill.read(arguments)
    question = encode_input(read | {"seed": arguments.get("seed", 0)})
    skill.begin(ReadQuestion(ModelQuestion(Skill.CHAT, question, version=2), read))  # Does it fit?
    return question


def write_response(value: bytes, id: str, model: str) -> Json | None:
    """value: of a `RowResult`. None if it is no answer."""
    try:
        body = chat_completion(parse_object(value, "it"), f"chatcmpl-{id}", model)
        response = {"status_code": 200, "request_id": f"req_{id}", "body": body}
        return response if read_response(response) == value else None
    except (Invalid, LookupError, TypeError):
        return None


def read_response(response: Json) -> bytes:
    """The way back. Raises Invalid, LookupError, TypeError, ValueError."""
    choice, usage = response["body"]["choices"][0], response["body"]["usage"]
    output = {
        "text": str(choice["message"]["content"]),
        "finish_reason": str(choice["finish_reason"]),
        "input_tokens": index(usage["prompt_tokens"]),
        "output_tokens": index(usage["completion_tokens"]),
    }
    logprobs = choice["logprobs"]
    return canonical(output | ({"logprobs": logprobs["content"]} if logprobs else {}))
