"""Turns a column of texts or chats into rows of tokens (`compute.exact.token_rows`)."""

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float32s
from compute.exact.token_rows import write_token_row
from compute.features.cells import CellUnfit, read_texts
from compute.features.chats import parse_chat
from compute.features.document import TokenFeature
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from compute.pretrained.text import TextCoder

TOKEN_CHARS_MAX: Final = 64
"""Of a text, only so many characters are read for each token that a row holds."""


def fill_tokens(
    rows: Float32s, feature: TokenFeature, column: pa.ChunkedArray
) -> Iterator[CellUnfit]:
    """rows: zeros. Gives the fault of each cell that is no chat; its row stays as it is.

    Raises CellUnfit if the cells are no texts, and as `find_base` and `check_template`.
    """
    if feature.is_chat:
        yield from fill_chats(rows, feature, column.to_pylist(), parse_chat)
    else:
        _fill_texts(rows, _coder_of(feature), column)


def fill_chats(
    rows: Float32s, feature: TokenFeature, cells: Iterable[Any], read: Callable[[Any], list[Any]]
) -> Iterator[CellUnfit]:
    """As `fill_tokens`. read: gives the messages of a cell. Version 1 knows no weights."""
    coder = _coder_of(feature)
    coder.check_template()
    for number, cell in enumerate(cells):
        try:
            if cell is not None:
                chat = read(cell)
                unlearned = {
                    n for n, turn in enumerate(chat) if feature.layout and not turn["weight"]
                }
                write_token_row(rows[number], *coder.encode_example(chat, rows.shape[1], unlearned))
        except Invalid as fault:  # also of the template: one chat must not stop a contributor
            yield CellUnfit(number, fault.message)


def _coder_of(feature: TokenFeature) -> "TextCoder":
    # Imported here: other features need no tokenizer.
    from compute.pretrained.bases import find_coder

    return find_coder(feature.base)


def _fill_texts(rows: Float32s, coder: "TextCoder", column: pa.ChunkedArray) -> None:
    distinct, length = read_texts(column), rows.shape[1]
    coded, chars_max = np.zeros((len(distinct.texts), length), np.float32), TOKEN_CHARS_MAX * length
    for row, text in zip(coded, distinct.texts, strict=True):
        (tokens,), cut = coder.encode_texts([text.strip()[:chars_max]], length)
        write_token_row(row, tokens[:length], (), bool(cut) or len(text) > chars_max)
    rows[:] = coded[distinct.indices]
