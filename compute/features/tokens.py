"""Turns a column of texts or chats into rows of tokens (`compute.exact.token_rows`)."""

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float32s
from compute.exact.token_rows import write_token_row
from compute.features.cells import CellUnfit, read_texts
from compute.features.document import TokenFeature
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from compute.pretrained.text import TextCoder

TOKEN_CHARS_MAX: Final = 64
"""Of a text, only so many characters are read for each token that a row holds."""
_CHAT_FORM: Final = (
    'this base learns chats, as JSON such as [{"role": "user", "content": "Hello"}, …]; to learn '
    "classes, take an encoder"
)


def fill_tokens(
    rows: Float32s, feature: TokenFeature, column: pa.ChunkedArray
) -> Iterator[CellUnfit]:
    """rows: zeros. Gives the fault of each cell that is no chat; its row stays as it is.

    Raises CellUnfit if the cells are no texts, and as `find_base` and `check_template`.
    """
    # Imported here: other features need no tokenizer.
    from compute.pretrained.bases import find_coder

    coder = find_coder(feature.base)
    if not feature.is_chat:
        _fill_texts(rows, coder, column)
        return
    coder.check_template()
    for number, cell in enumerate(column.to_pylist()):
        try:
            if cell is not None:
                write_token_row(rows[number], *coder.encode_example(_chat_in(cell), rows.shape[1]))
        except Invalid as fault:  # also of the template: one chat must not stop a contributor
            yield CellUnfit(number, fault.message)


def _fill_texts(rows: Float32s, coder: "TextCoder", column: pa.ChunkedArray) -> None:
    distinct, length = read_texts(column), rows.shape[1]
    coded, chars_max = np.zeros((len(distinct.texts), length), np.float32), TOKEN_CHARS_MAX * length
    for row, text in zip(coded, distinct.texts, strict=True):
        (tokens,), cut = coder.encode_texts([text.strip()[:chars_max]], length)
        write_token_row(row, tokens[:length], (), bool(cut) or len(text) > chars_max)
    rows[:] = coded[distinct.indices]


def _chat_in(cell: Any) -> list[Any]:
    """A file without lists, such as CSV, has a chat as JSON. Raises Invalid(`chat_malformed`)."""
    try:
        chat = json.loads(cell) if isinstance(cell, str) else cell
    except (ValueError, RecursionError):
        chat = None
    if not isinstance(chat, list):
        raise Invalid("chat_malformed", _CHAT_FORM)
    return chat
