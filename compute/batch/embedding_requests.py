"""Reads OpenAI's batch files for `/v1/embeddings`, so that each text gets a row with its vector."""

import unicodedata
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

from compute.answers.receipts import EMBEDDED_MAX
from compute.answers.skills import Json, canonical, malformed, parse_object
from compute.batch.chats import list_lines, needs_second_reader, read_body
from compute.batch.models import ChosenModel
from compute.batch.record import ReadingOptions, RequestReader
from compute.batch.table_parts import needs_keeping_apart, open_plain
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.types.batches import BatchTask

URL: Final = "/v1/embeddings"
ID_COLUMN: Final = "custom_id"
INDEX_COLUMN: Final = "index"
"""The place of a text in its request, from 0."""
GLANCE_LINES: Final = 100


def has_requests(path: Path, chosen: ChosenModel, options: ReadingOptions) -> bool:
    """Whether the texts to embed are in such a file. Its first sound line decides."""
    if chosen.model.task is not BatchTask.EMBED or chosen.image or options.text or path.is_dir():
        return False
    with open_plain(path, options.table, []) as (file, form):
        lines = list_lines(file, options.table) if form == "jsonl" else ()
        for line in islice(lines, GLANCE_LINES):
            with suppress(Invalid):
                request = parse_object(line, "a line")
                is_request = ID_COLUMN in request and isinstance(request.get("body"), dict)
                return is_request and "text" not in map(column_key, request)
    return False


def choose_request_reader(
    path: Path, chosen: ChosenModel, options: ReadingOptions
) -> RequestReader:
    """The oldest rules that read this file rightly, so that older programs can check the batch."""
    if chosen.model.task is BatchTask.CHAT and needs_second_reader(path, options.table):
        return RequestReader.SECOND
    if has_requests(path, chosen, options):
        for texts in _list_inputs(path, options):
            if len(texts) != 1 or _as_cell(texts[0]) not in (texts[0], ""):
                return RequestReader.SECOND
    elif chosen.model.task is not BatchTask.CHAT and path.is_file():
        with suppress(Invalid):  # It is an image, or reading its rows tells what is wrong.
            if needs_keeping_apart(path, options.table):
                return RequestReader.SECOND
    return RequestReader.FIRST


def keep_request_ids(path: Path, chosen: ChosenModel, options: ReadingOptions) -> ReadingOptions:
    """For such a file, let the output begin with the id, and the index if ids would repeat.

    Raises Invalid(`table_option_wrong`).
    """
    if not has_requests(path, chosen, options):
        return options
    if {*options.keep} - {ID_COLUMN}:
        raise Invalid("table_option_wrong", "requests have no columns to keep; use `custom_id`")
    takes_lists = chosen.request_reader > RequestReader.FIRST
    if takes_lists and any(len(texts) > 1 for texts in _list_inputs(path, options)):
        return replace(options, keep=(ID_COLUMN, INDEX_COLUMN))
    return replace(options, keep=(ID_COLUMN,))


def read_texts(chosen: ChosenModel, request: Json) -> list[str]:
    """The texts of a request. Raises Invalid: `question_malformed`, `unsupported_parameter`."""
    body, width = read_body(request, URL), chosen.width
    if body.get("dimensions") not in (None, width):
        raise Invalid("unsupported_parameter", f"this model's vectors have {width} `dimensions`")
    texts, is_first = _as_texts(body.get("input")), chosen.request_reader is RequestReader.FIRST
    if is_first and len(texts) != 1:
        raise malformed("`input` must be one text; give each text a line with its own `custom_id`")
    if not 0 < len(texts) <= EMBEDDED_MAX:
        raise malformed(f"`input` must be a text or a list of 1 to {EMBEDDED_MAX:,} texts")
    canonical(texts)  # It refuses what is no Unicode.
    return [_as_cell(texts[0])] if is_first else texts


def _list_inputs(path: Path, options: ReadingOptions) -> Iterator[list[str]]:
    with open_plain(path, options.table, []) as (file, _):
        for line in list_lines(file, options.table):
            with suppress(Invalid):
                yield _as_texts(read_body(parse_object(line, "a line"), URL).get("input"))


def _as_texts(input: Any) -> list[str]:
    """Empty for anything else, such as tokens."""
    texts = input if isinstance(input, list) else [input]
    return texts if all(isinstance(text, str) for text in texts) else []


def _as_cell(text: str) -> str:
    return unicodedata.normalize("NFC", text).strip()
