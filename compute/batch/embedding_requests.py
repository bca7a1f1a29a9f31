"""Reads OpenAI's batch files for `/v1/embeddings`, so that each `custom_id` gets one vector."""

import unicodedata
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Final

from compute.answers.skills import Json, canonical, malformed, parse_object
from compute.batch.chats import list_lines, read_body
from compute.batch.models import ChosenModel
from compute.batch.record import ReadingOptions
from compute.batch.table_parts import open_plain
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.types.batches import BatchTask

URL: Final = "/v1/embeddings"
ID_COLUMN: Final = "custom_id"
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


def keep_request_ids(path: Path, chosen: ChosenModel, options: ReadingOptions) -> ReadingOptions:
    """For such a file, let the output begin with the id. Raises Invalid(`table_option_wrong`)."""
    if not has_requests(path, chosen, options):
        return options
    if {*options.keep} - {ID_COLUMN}:
        raise Invalid("table_option_wrong", "requests have no columns to keep; use `custom_id`")
    return replace(options, keep=(ID_COLUMN,))


def read_text(width: int, request: Json) -> str:
    """The text of a request. width: of the model's vectors.

    Raises Invalid: `question_malformed`, `unsupported_parameter`.
    """
    body = read_body(request, URL)
    if body.get("dimensions") not in (None, width):
        raise Invalid("unsupported_parameter", f"this model's vectors have {width} `dimensions`")
    match body.get("input"):
        case str(text) | [str(text)]:
            canonical(text)  # It refuses what is no Unicode.
            return unicodedata.normalize("NFC", text).strip()  # as in a table
    raise malformed("`input` must be one text; give each text a line with its own `custom_id`")
