"""Turns a column of prompts into OpenAI's requests, and their responses into a table."""

import json
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Any, Final

import pyarrow as pa

from compute.batch.api import ReadingOptions, RowTask
from p2p_aios.errors import Invalid
from p2p_aios.frames.columns import find_text
from p2p_aios.frames.copies import ModelRows
from p2p_aios.frames.tables import BLOCK_ROWS, GivenTable, as_cells

ANSWER_COLUMNS: Final = ("answer", "finish_reason", "response", "error")
_SCHEMA: Final = pa.schema([(name, pa.string()) for name in ("custom_id", *ANSWER_COLUMNS)])
NO_ANSWERS: Final = _SCHEMA.empty_table()


def read_prompts(
    request: Mapping[str, Any], table: GivenTable, _task: RowTask, options: ReadingOptions
) -> ModelRows:
    """Write a line for each prompt, or list of messages. request: what all of them share."""
    place = find_text(table, options.text, "messages", "prompt", "text")

    def blocks() -> Iterator[pa.Table]:
        for block in table.blocks():
            lines = [_write_request(request, cell) for cell in as_cells(block[place])]
            yield pa.table({"line": pa.array(lines, pa.large_string())})

    return ModelRows(blocks, ["line"])


def read_answers(output: Path) -> Iterator[pa.Table]:
    """Read the output of chats, in at least one block."""
    yield NO_ANSWERS
    with output.open("rb") as lines:
        while rows := [*map(_read_answer, islice(lines, BLOCK_ROWS))]:
            yield pa.Table.from_pylist(rows, _SCHEMA)


def _write_request(request: Mapping[str, Any], cell: Any) -> str:
    """A row without a prompt has no messages at all, so it gets an error and costs nothing."""
    if isinstance(cell, list | dict):
        own = _without_nulls(cell if isinstance(cell, list) else [cell])
    else:
        is_blank = cell is None or not str(cell).strip()
        own = [] if is_blank else [{"role": "user", "content": str(cell)}]
    try:
        messages = [*request.get("messages", ()), *own] if own else []
        return json.dumps({"body": {**request, "messages": messages}})
    except (TypeError, ValueError) as fault:
        raise Invalid("rows_unfit", f"`request` and the messages must be JSON: {fault}") from None


def _without_nulls(value: Any) -> Any:
    """Arrow gives each message the keys of all others."""
    if isinstance(value, dict):
        return {key: _without_nulls(own) for key, own in value.items() if own is not None}
    return [*map(_without_nulls, value)] if isinstance(value, list) else value


def _read_answer(text: bytes) -> dict[str, str | None]:
    line = json.loads(text)
    if error := line["error"]:
        return {"custom_id": line["custom_id"], "error": f"{error['code']}: {error['message']}"}
    body = line["response"]["body"]
    return {
        "custom_id": line["custom_id"],
        "answer": body["choices"][0]["message"]["content"],
        "finish_reason": body["choices"][0]["finish_reason"],
        "response": json.dumps(body),
    }
