"""The lines of OpenAI's batch files: `BatchRequestInput` and `BatchRequestOutput` of its API."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from operator import index
from pathlib import Path
from typing import Final, TypeVar, cast

from compute.answers.api import (
    Narrowing,
    chat_arguments,
    chat_completion,
    skills_of,
    tools_remark,
    with_usual_messages,
)
from compute.answers.chat import ChatSkill
from compute.answers.skills import (
    Json,
    ReadQuestion,
    canonical,
    encode_input,
    malformed,
    parse_object,
)
from compute.batch.models import ChosenModel
from compute.batch.record import RequestReader
from compute.batch.table_parts import open_plain
from p2p_aios.errors import Invalid
from p2p_aios.tables import faults
from p2p_aios.tables.lines import open_json
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.unpacking import PlainFile
from p2p_aios.types.answers import ModelQuestion, Skill
from p2p_aios.types.batches import FIRST_ANSWERS, NEWEST_ANSWERS

URL: Final = "/v1/chat/completions"
NEEDS_UPGRADE: Final = "a schema or tool calls need upgraded workers, or --local"
_NO_TOOLS_YET: Final = "The tools were not used: they need upgraded workers, or --local."

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ChatRow:
    question: bytes
    """What a worker gets."""
    tools_unused: str
    """A sentence, if the request offers tools that the model does not get."""
    narrowings: frozenset[Narrowing]
    """What its schemas allow, but the model cannot write."""


class ChatReader:
    """Reads requests by the version of answers that the batch has."""

    def __init__(self, chosen: ChosenModel) -> None:
        self._version = chosen.model.answers
        self._is_first = chosen.request_reader is RequestReader.FIRST
        self._skills = {
            version: cast(ChatSkill, skills_of(chosen.source, version)[Skill.CHAT])
            for version in (self._version, NEWEST_ANSWERS)
        }

    def read(self, request: Json) -> ChatRow:
        """Raises Invalid if a hub of that version would refuse the request."""
        body = read_body(request, URL)
        body = body if self._is_first else with_usual_messages(body)
        try:
            return self._read(body, self._version)
        except Invalid as fault:
            if self._version < NEWEST_ANSWERS and self._fits_newest(body):
                raise Invalid(fault.code, NEEDS_UPGRADE) from None
            raise

    def _fits_newest(self, body: Json) -> bool:
        try:
            self._read(body, NEWEST_ANSWERS)
        except Invalid:
            return False
        return True

    def _read(self, body: Json, version: int) -> ChatRow:
        skill, arguments = self._skills[version], chat_arguments(body, version)
        read = skill.read(arguments)
        question = encode_input(read | {"seed": arguments.get("seed", 0)})
        # This finds a prompt that is too long, and a schema that gives no grammar.
        skill.begin(ReadQuestion(ModelQuestion(Skill.CHAT, question, version=version), read))
        remark = tools_remark(body, takes_functions="tools" in read).get("tools_unused", "")
        if remark and version == FIRST_ANSWERS:
            remark = _NO_TOOLS_YET
        return ChatRow(question, remark, skill.list_narrowings(version, read))


def needs_second_reader(path: Path, options: TableOptions) -> bool:
    """Whether a request has a schema, tools, or a message that the first reader misreads."""

    def is_new(request: Json) -> bool:
        body = read_body(request, URL)
        has_grammar = body.get("tools") or body.get("response_format")
        return bool(has_grammar) or with_usual_messages(body) != body

    return any(found is True for found, _ in read_requests(path, is_new, options, []))


def read_requests(
    path: Path, read: Callable[[Json], T], options: TableOptions, notes: list[str]
) -> Iterator[tuple[T | Invalid, str | None]]:
    """What `read` makes of each line that is not empty, or its fault; and its `custom_id`."""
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
    message = choice["message"]
    output: Json = {
        "text": str(message["content"] or ""),
        "finish_reason": str(choice["finish_reason"]),
        "input_tokens": index(usage["prompt_tokens"]),
        "output_tokens": index(usage["completion_tokens"]),
    }
    if "tool_calls" in message:
        functions = [call["function"] for call in message["tool_calls"]]
        output["tool_calls"] = [
            {"name": str(function["name"]), "arguments": str(function["arguments"])}
            for function in functions
        ]
    logprobs = choice["logprobs"]
    return canonical(output | ({"logprobs": logprobs["content"]} if logprobs else {}))
