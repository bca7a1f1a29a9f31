"""OpenAI's batch files for `/v1/embeddings`: each text gets a row, and each request a response."""

import base64
import json
import unicodedata
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from itertools import groupby
from pathlib import Path
from typing import Any, Final, cast

import numpy as np
import pyarrow as pa

from compute.answers.receipts import EMBEDDED_MAX
from compute.answers.skills import Json, canonical, malformed, parse_object
from compute.batch.blocks import RowError, SingleQuestions, encode_texts
from compute.batch.record import ReadingOptions, RequestReader
from compute.batch.requests import (
    glance_at_lines,
    make_response,
    read_body,
    read_lines,
    read_requests,
)
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key

URL: Final = "/v1/embeddings"
ID_COLUMN: Final = "custom_id"
INDEX_COLUMN: Final = "index"
"""The place of a text in its request, from 0."""
GLANCE_LINES: Final = 100


def has_requests(path: Path, options: ReadingOptions) -> bool:
    """Tell whether the texts to embed are in such a file. Its first sound line decides."""
    if options.text:
        return False
    for line in glance_at_lines(path, options.table, GLANCE_LINES):
        with suppress(Invalid):
            request = parse_object(line, "a line")
            is_request = ID_COLUMN in request and isinstance(request.get("body"), dict)
            return is_request and "text" not in map(column_key, request)
    return False


@dataclass(frozen=True, slots=True)
class EmbeddingRequests:
    """Such a file, for a model whose vectors have this width."""

    path: Path
    options: ReadingOptions
    width: int
    reader: RequestReader

    def choose_kept(self) -> tuple[str, ...]:
        """Let the output begin with the id, and with the index if ids would repeat.

        Raises Invalid(`table_option_wrong`).
        """
        if {*self.options.keep} - {ID_COLUMN, INDEX_COLUMN}:
            raise Invalid("table_option_wrong", "requests have no columns to keep; use `custom_id`")
        takes_lists = self.reader > RequestReader.FIRST
        if takes_lists and any(len(texts) > 1 for texts in self._list_inputs()):
            return ID_COLUMN, INDEX_COLUMN
        return (ID_COLUMN,)

    def read(self, notes: list[str]) -> SingleQuestions:
        """Make a row of each text. A request with a bad one gets only that, and costs nothing."""
        for texts, name in read_requests(self.path, self._read_texts, self.options.table, notes):
            rows: list[tuple[int | None, bytes | RowError]]
            if isinstance(texts, Invalid):
                rows = [(None, RowError(texts.code, texts.message))]
            else:
                rows = [(index, encode_texts({"text": text})) for index, text in enumerate(texts)]
            bad = [row for row in rows if isinstance(row[1], RowError)]
            for index, asked in bad[:1] or rows:
                kept = pa.scalar(name, pa.string()), pa.scalar(index, pa.int64())
                yield asked, kept[: len(self.options.keep)]

    def list_responses(
        self, rows: Iterator[Json], count_tokens: Callable[[str], int]
    ) -> Iterator[Json]:
        """Gather the rows of the output in a `BatchRequestOutput` for each request."""
        requests = read_requests(self.path, lambda line: line["body"], self.options.table, [])
        # In an output without ids, each row stands alone.
        groups = groupby(rows, lambda row: row.get(ID_COLUMN, object()))
        for (read, custom_id), (_, group) in zip(requests, groups, strict=True):
            body, own = cast(Json, read), list(group)
            id = "batch_req_" + sha256(json.dumps([custom_id, body]).encode()).hexdigest()[:32]
            line: Json = {"id": id, "custom_id": custom_id, "response": None, "error": None}
            if bad := next((row for row in own if row["error"]), None):
                code, _, message = bad["error"].partition(": ")
                if (index := bad.get(INDEX_COLUMN)) is not None:
                    message = f"input {index}: {message}"
                line["error"] = {"code": code, "message": message}
            else:
                tokens = sum(map(count_tokens, self._read_texts(body)))
                line["response"] = make_response(id, 200, _embedding_list(body, own, tokens))
            yield line

    def _read_texts(self, request: Json) -> list[str]:
        """Raises Invalid: `question_malformed`, `unsupported_parameter`."""
        body = read_body(request, URL)
        if body.get("dimensions") not in (None, self.width):
            why = f"this model's vectors have {self.width} `dimensions`"
            raise Invalid("unsupported_parameter", why)
        texts, is_first = _as_texts(body.get("input")), self.reader is RequestReader.FIRST
        if is_first and len(texts) != 1:
            raise malformed(
                "`input` must be one text; give each text a line with its own `custom_id`"
            )
        if not 0 < len(texts) <= EMBEDDED_MAX:
            raise malformed(f"`input` must be a text or a list of 1 to {EMBEDDED_MAX:,} texts")
        canonical(texts)  # It refuses what is no Unicode.
        return [_as_cell(texts[0])] if is_first else texts

    def _list_inputs(self) -> Iterator[list[str]]:
        for line in read_lines(self.path, self.options.table, []):
            with suppress(Invalid):
                yield _as_texts(read_body(parse_object(line, "a line"), URL).get("input"))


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


def _as_texts(input: Any) -> list[str]:
    """Empty for anything else, such as tokens."""
    texts = input if isinstance(input, list) else [input]
    return texts if all(isinstance(text, str) for text in texts) else []


def _as_cell(text: str) -> str:
    return unicodedata.normalize("NFC", text).strip()
