"""Brings tables of chats into one form, so that they can be split, joined and compared."""

from dataclasses import replace
from functools import partial
from typing import Any, Final

import pyarrow as pa

from compute.features.api import ChatColumns, Turn, chat_columns_of, parse_chat
from compute.features.cells import tidy
from compute.features.document import ChatLayout, FeaturesDocument
from compute.planning.api import TaskWishes
from compute.planning.planner import TableForm
from compute.pretrained.api import check_trainable, open_base
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.tables.reader import LoadedTable

_TURN: Final = {"role": pa.string(), "content": pa.string(), "weight": pa.int8()}
_NEEDS_LAYOUT: Final = b"aios.needs_layout"
_NEEDS_VERBATIM: Final = b"aios.needs_verbatim"
"""They mark a table that needed it before it was gathered."""


def wished_chats(label: str, wishes: TaskWishes) -> ChatColumns | None:
    """None unless the base is a model for chats. Raises as `open_base`."""
    if not wishes.base:
        return None
    prompt = None if column_key(wishes.text or label) == column_key(label) else wishes.text
    chats = ChatColumns(label, prompt, is_verbatim=not wishes.is_legacy)
    return chats if open_base(wishes.base, check=check_trainable).architecture.is_decoder else None


def chat_form(label: str, wishes: TaskWishes, start: FeaturesDocument | None) -> TableForm | None:
    chats = chat_columns_of(start) if start else wished_chats(label, wishes)
    return TableForm(chats.keys, partial(gather_chats, chats)) if chats else None


def gather_chats(chats: ChatColumns, loaded: LoadedTable, is_private: bool = False) -> LoadedTable:
    """The table with whole chats under the name of the label, in place of their columns.

    is_private: a malformed chat is noted, and becomes empty. It must not stop the task.
    Raises Invalid: `cell_unfit`, `column_missing`, `column_ambiguous`.
    """
    try:
        names, rows = chats.choose(loaded.table.column_names), [*chats.rows(loaded.table)]
    except Invalid as fault:
        raise Invalid(fault.code, f"{loaded.path}: {fault.message}") from None
    cells: list[list[Turn] | None] = []
    faults = []
    for number, row in enumerate(rows):
        try:
            cells.append(None if row is None else chats.read(row))
        except Invalid as fault:
            faults.append(f"{loaded.where(number, names[0])}: {fault.message}")
            if not is_private:
                raise Invalid("cell_unfit", faults[0]) from None
            cells.append([])
    thought = {"reasoning_content": pa.string()} if chats.is_verbatim else {}
    kind = pa.list_(pa.struct(_TURN | thought))
    table = loaded.table.drop_columns(names).append_column(chats.label, pa.array(cells, kind))
    notes, marks = faults[:1], dict(table.schema.metadata or {})
    if _needs_layout(chats, loaded.table):
        marks[_NEEDS_LAYOUT] = b"1"
    if chats.needs_verbatim(loaded.table):
        marks[_NEEDS_VERBATIM] = b"1"
        if not chats.is_verbatim:
            notes.append(f"{loaded.path}: the earlier model strips messages, and reads no thoughts")
    table = table.replace_schema_metadata(marks or None)
    return replace(loaded, table=table, notes=(*loaded.notes, *notes))


def choose_layout(chats: ChatColumns, sample: pa.Table) -> ChatLayout:
    """It asks only for what the sample needs, so that older programs can take part."""
    is_marked = _NEEDS_VERBATIM in (sample.schema.metadata or {})
    is_verbatim = chats.is_verbatim and (is_marked or chats.needs_verbatim(sample))
    prompt = chats.prompt and tidy(chats.prompt)
    return ChatLayout(prompt, _needs_layout(chats, sample) or None, is_verbatim or None)


def _needs_layout(chats: ChatColumns, table: pa.Table) -> bool:
    """Whether features of version 1 would refuse some of these chats, or misread them."""
    rows, label = filter(None, chats.rows(table)), column_key(chats.label)
    read = {label, "system", *chats.forms[label]}
    return _NEEDS_LAYOUT in (table.schema.metadata or {}) or not all(
        row.keys() & read == {label} and _is_plain(row[label]) for row in rows
    )


def _is_plain(cell: Any) -> bool:
    try:
        return all(
            isinstance(turn, dict)
            and turn.get("role") in ("system", "user", "assistant")
            and isinstance(turn.get("content"), str)
            and turn.get("weight") != 0
            for turn in parse_chat(cell)
        )
    except Invalid:
        return False
