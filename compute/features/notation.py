"""Reads amounts and dates in the notation that a features document gives to their column.

Each cell is read by itself, and becomes the plain spelling that `cells` knows. A column that
already has a type, because its file or the user has settled it, keeps its values.

These rules, and the forms of `p2p_aios.tables.grammar`, are a part of version 2 of the document.
"""

from collections.abc import Collection
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Float64s
from compute.features import cells
from compute.features.cells import CellUnfit, is_number, tidy, value_key
from compute.features.document import (
    AmountNotation,
    DateFeature,
    DateNotation,
    NumberFeature,
    NumberLabel,
)
from p2p_aios.tables.grammar import NotationUnfit, spell_amount, spell_date, spell_number
from p2p_aios.tables.names import fold_letters

CellNotation = AmountNotation | DateNotation
ScaledColumn = NumberFeature | DateFeature | NumberLabel

CELL_CHARS_MAX: Final = 80


def read_values(use: ScaledColumn, column: pa.ChunkedArray, missing: Collection[str]) -> Float64s:
    """Numbers, or seconds since 1970, before they are scaled. As `cells.read_numbers`."""
    if use.notation is not None:
        return read_written(use.notation, column, missing)
    read = cells.read_seconds if isinstance(use, DateFeature) else cells.read_numbers
    return read(column, missing)


def read_written(
    notation: CellNotation, column: pa.ChunkedArray, missing: Collection[str]
) -> Float64s:
    """As `read_values`."""
    plain, fault = spell_plainly(notation, column, missing)
    if fault is not None:
        raise fault
    read = cells.read_seconds if isinstance(notation, DateNotation) else cells.read_numbers
    return read(plain, missing)


def without_unfit(
    use: ScaledColumn, column: pa.ChunkedArray, missing: Collection[str]
) -> tuple[pa.ChunkedArray, CellUnfit | None]:
    """As `spell_plainly`, with nulls for all cells that `read_values` would refuse."""
    odd, is_date = None, isinstance(use, DateFeature)
    if use.notation is not None:
        column, odd = spell_plainly(use.notation, column, missing)
    try:
        (cells.read_seconds if is_date else cells.read_numbers)(column, missing)
    except CellUnfit as fault:
        fits = cells.map_cells(column, cells.reads_as_moment if is_date else cells.reads_as_number)
        return pc.if_else(fits > 0, column, None), odd or fault
    return column, odd


def spell_plainly(
    notation: CellNotation, column: pa.ChunkedArray, missing: Collection[str] = ()
) -> tuple[pa.ChunkedArray, CellUnfit | None]:
    """The column in plain spelling, with nulls where `spell_cell` raises, and the first such fault.

    Raises CellUnfit for lists, records and bytes.
    """
    kind = column.type.value_type if pa.types.is_dictionary(column.type) else column.type
    is_typed = pa.types.is_primitive(kind) or pa.types.is_decimal(kind)
    if pa.types.is_temporal(kind) or (is_typed and isinstance(notation, AmountNotation)):
        return column, None
    distinct, fault = cells.read_texts(column), None
    texts: list[str | None] = []
    for index, text in enumerate(distinct.texts):
        try:
            is_gap = value_key(text) in missing
            texts.append(None if is_gap else spell_cell(notation, text) or text)
        except NotationUnfit as why:
            texts.append(None)
            fault = fault or distinct.unfit(index, str(why))
    return pa.chunked_array([pa.array(texts, pa.string()).take(distinct.indices)]), fault


def spell_cell(notation: CellNotation, text: str) -> str | None:
    """None if it has none of the forms of the grammar. Raises NotationUnfit."""
    if len(text := tidy(text)) > CELL_CHARS_MAX:
        return None
    if isinstance(notation, DateNotation):
        return spell_date(value_key(text), notation.day_first)
    if not is_number(text := fold_letters(text)):
        return spell_amount(text, notation.decimal, notation.currency)
    if notation.decimal == "," and spell_number(text) != text:
        raise NotationUnfit(
            "the column has decimal commas, so this point may stand before decimals or between "
            "thousands; write the number without it"
        )
    return text
