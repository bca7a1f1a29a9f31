"""Turns a column of texts or chats into rows of tokens (`compute.exact.token_rows`)."""

from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Float32s
from compute.exact.token_rows import ANSWER, CUT, have_flag, write_token_row
from compute.features.cells import CellUnfit, read_texts
from compute.features.chats import chat_columns_of, parse_chat
from compute.features.columns import TableColumns, naming_cell
from compute.features.document import FeaturesDocument, TokenFeature
from compute.features.inputs import ColumnInputs, LabelledRows
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from compute.pretrained.api import TextCoder

TOKEN_CHARS_MAX: Final = 64
"""Of a text, only so many characters are read for each token that a row holds."""


class TextInputs(ColumnInputs):
    """Filling also raises as `find_base`."""

    revealed = "about how long the longest text is"
    has_graph = False
    rows_at_once = 256

    def __init__(self, document: FeaturesDocument, feature: TokenFeature) -> None:
        self.document, self.feature, self.base = document, feature, feature.base

    def find_coder(self) -> "TextCoder":
        from compute.pretrained.api import find_coder  # Other inputs need no tokenizer.

        return find_coder(self.feature.base)

    def describe_base(self) -> list[str]:
        from compute.pretrained.api import find_base

        head = find_base(self.feature.base).head
        return [f"the fine-tuning replaces the base's own head {head!r}"] if head else []

    def describe_changes(self, table: pa.Table) -> list[str]:
        (column,) = TableColumns(table, self.document).require([self.feature.name])
        with naming_cell(self.feature.name):
            return self.find_coder().describe_names(read_texts(column).texts)

    def fill(self, x: Float32s, table: pa.Table, first_row: int) -> None:
        (column,) = TableColumns(table, self.document).require([self.feature.name])
        coder, length = self.find_coder(), self.feature.length
        with naming_cell(self.feature.name, first_row):
            distinct = read_texts(column)
        coded, most = np.zeros((len(distinct.texts), length), np.float32), TOKEN_CHARS_MAX * length
        for row, text in zip(coded, distinct.texts, strict=True):
            (tokens,), cut = coder.encode_texts([text.strip()[:most]], length, side="right")
            write_token_row(row, tokens[:length], (), bool(cut) or len(text) > most)
        x[:] = coded[distinct.indices]

    def find_cut(self, table: pa.Table) -> npt.NDArray[np.bool_]:
        is_cut, step = np.zeros(len(table), np.bool_), self.rows_at_once
        for start in range(0, len(table), step):
            x = self.transform(table.slice(start, step), start)
            is_cut[start : start + step] = have_flag(x, CUT)
        return is_cut


class ChatInputs(TextInputs):
    def __init__(self, document: FeaturesDocument, feature: TokenFeature) -> None:
        super().__init__(document, feature)
        self.unlabelled = f"chats without an answer in their first {feature.length} tokens"
        self.chats = chat_columns_of(document)
        if self.chats:
            self.texts = self.chats.keys
        else:
            self.start_warnings = (
                'the earlier model has features of version 1, so turns with "weight": 0 are '
                "learned like all others; remove such turns, or start again from the base",
            )

    def fill(self, x: Float32s, table: pa.Table, first_row: int) -> None:
        name = self.chats.choose(table.column_names)[0] if self.chats else self.feature.name
        with naming_cell(name, first_row):
            for fault in self.fill_chats(x, self.cells_of(table)):
                raise fault

    def describe_changes(self, table: pa.Table) -> list[str]:
        if (chats := self.chats) is None:
            return []
        coder, notes = self.find_coder(), set[str]()
        if not chats.is_verbatim and chats.needs_verbatim(table):
            return [
                "these features strip messages and read no thoughts, which changes some chats; "
                "a new training keeps both, if its sample has such a chat"
            ]
        for row in filter(None, chats.rows(table)):
            with suppress(Invalid):  # `fill_chats` tells of it.
                notes.update(coder.describe_changes(chats.read(row)))
        return sorted(notes)

    def cells_of(self, table: pa.Table) -> list[Any]:
        """What each row has of its chat, or None."""
        if self.chats:
            return [*self.chats.rows(table)]
        return list(TableColumns(table, self.document).require([self.feature.name])[0].to_pylist())

    def fill_chats(self, x: Float32s, cells: list[Any]) -> Iterator[CellUnfit]:
        """Gives the fault of each cell that is no chat. Raises as `check_template`."""
        coder, chats = self.find_coder(), self.chats
        coder.check_template()
        is_verbatim = chats is not None and chats.is_verbatim
        for row, cell in enumerate(cells):
            try:
                if cell is not None:
                    chat = chats.read(cell) if chats else parse_chat(cell)
                    unlearned = {n for n, turn in enumerate(chat) if chats and not turn["weight"]}
                    example = coder.encode_example(chat, x.shape[1], unlearned, is_verbatim)
                    write_token_row(x[row], *example)
            except Invalid as fault:  # also of the template: one chat must not stop a contributor
                yield CellUnfit(row, fault.message)

    def labelled(self, table: pa.Table) -> LabelledRows:
        x = self.transform(table)
        if not (is_answered := have_flag(x, ANSWER)).any():
            why = f"has an answer of the assistant within its first {x.shape[1]} tokens"
            raise Invalid("label_unfit", f"no chat in the column {self.feature.name!r} {why}")
        zeros = np.zeros(np.count_nonzero(is_answered), np.int64)
        return LabelledRows(x[is_answered], zeros, len(x) - len(zeros))
