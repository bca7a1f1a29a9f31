"""Tells what features assume about cells: that two are one value, or how an unclear one is meant.

A note quotes only spellings of what the document lists, since all else may be private.
"""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np
import pyarrow as pa

from compute.features.cells import CellUnfit, as_text, is_number, value_key
from compute.features.columns import TableColumns
from compute.features.document import (
    ClassLabel,
    DateNotation,
    Feature,
    FeatureLabel,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
)
from compute.features.levels import ListedColumn, level_key, levels_of
from compute.features.notation import CellNotation, ScaledColumn, read_values, spell_plainly
from compute.features.summary import ColumnSummary
from p2p_aios.tables.faults import as_argument
from p2p_aios.tables.merging import EXACT_MAX, find_merged
from p2p_aios.tables.names import listed, quoted
from p2p_aios.tables.notations import matches
from p2p_aios.tables.texts import is_text


def note_merged(column: ColumnSummary, use: Feature | FeatureLabel) -> Iterator[str]:
    """Say which different cells of the sample the model takes for the same."""
    name, advice = quoted(use.name), f"say --text {as_argument(column.name)}"
    if isinstance(use, NumberFeature | NumberLabel):
        if has_rounded_twins(column):
            yield f"values: {name} has numbers of over 15 digits, of which some count as one"
        elif _has_respelled_numbers(column, use):
            yield f"values: {name} is read as numbers, so 01 and 1, or 1.10 and 1.1, count as one"
    if not isinstance(use, ListedColumn):
        return
    if use.is_literal:
        yield f"values: {name} is read as it is written, so 1.10 is not 1.1, and 'a' is not 'A'"
    if twins := find_twins(column, use):
        yield f"values: in {name}, {twins}; to keep them apart, {advice}"
    levels = levels_of(use)
    gaps = [text for text in column.spellings() if not text or value_key(text) in column.missing]
    # Among categories, a single word for a gap has an input of its own.
    is_lost = "NA" in gaps and "NA" not in levels and (isinstance(use, ClassLabel) or gaps[1:])
    if is_lost and not column.is_kept and not any(map(is_number, levels)):
        yield f"values: in {name}, 'NA' counts as missing; if it is a name, {advice}"


def find_twins(column: ColumnSummary, use: ListedColumn) -> str:
    """Words for the levels that the sample spells in several ways. Empty if there are none."""
    key_of = level_key(use)
    spellings: dict[str, list[str]] = {key_of(text): [] for text in levels_of(use)}
    for text in () if column.is_numeric else column.spellings():
        spellings.get(key_of(text), []).append(text)
    if not (twins := [own for own in spellings.values() if len(own) > 1]):
        return ""
    more = f", and so do the spellings of {len(twins) - 1:,} more" if twins[1:] else ""
    return f"{listed(twins[0])} count as one value{more}"


def has_rounded_twins(column: ColumnSummary) -> bool:
    """Whether two of its whole numbers are the same float."""
    if pa.types.is_floating(column.values.type):
        return False
    try:
        numbers = column.numbers()
    except CellUnfit:
        return False
    long = numbers[np.isfinite(numbers) & (np.abs(numbers) >= EXACT_MAX)]
    return len(np.unique(long)) < len(long)


class NotationDoubts:
    """Finds the columns of a table, which may come in parts, that only a stored notation settles.

    These are the ones of which the opposite notation reads each cell, and one in another way.
    """

    def __init__(self, document: FeaturesDocument) -> None:
        self._document = document
        self._open = {
            use.name: (use.notation, opposite)
            for use in (*document.features, document.label)
            if isinstance(use, ScaledColumn) and use.notation
            if (opposite := _opposite(use.notation))
        }
        self._differing: set[str] = set()

    def add(self, part: pa.Table) -> None:
        columns = TableColumns(part, self._document)
        for name, ways in list(self._open.items()):
            if (own := columns.spelling(name)) is None:
                continue
            cells = part.column(part.column_names.index(own))
            if not is_text(cells.type):
                continue
            try:
                distinct = pa.chunked_array([as_text(cells).unique()])
            except CellUnfit:
                continue
            stored, other = (spell_plainly(way, distinct)[0].to_pylist() for way in ways)
            for text, ours, theirs in zip(distinct.to_pylist(), stored, other, strict=True):
                # A notation gives None, or the text itself, for what it cannot read.
                if ours in (None, text, theirs):
                    continue
                if theirs in (None, text):
                    self._open.pop(name, None)
                else:
                    self._differing.add(name)

    def describe(self) -> list[str]:
        return [
            f"the values of {quoted(name)} can be read in two ways; as in the model's training, "
            + _word_choice(stored)
            for name, (stored, _) in self._open.items()
            if name in self._differing
        ]


def _has_respelled_numbers(column: ColumnSummary, use: ScaledColumn) -> bool:
    """Bounds and currencies do not count, since the note on the notation tells of them."""
    if not is_text(column.values.type):
        return False
    texts = column.values.filter(matches(column.values, r"^[-+\d.,eE]+$"))
    numbers = pa.array(read_values(use, texts, column.missing), from_pandas=True)
    return find_merged(texts.cast(pa.string()), pa.chunked_array([numbers])) is not None


def _opposite(notation: CellNotation) -> CellNotation | None:
    if isinstance(notation, DateNotation):
        return None if notation.day_first is None else DateNotation(not notation.day_first)
    return replace(notation, decimal=".,".strip(notation.decimal)) if notation.decimal else None


def _word_choice(notation: CellNotation) -> str:
    if isinstance(notation, DateNotation):
        meant = "1 February" if notation.day_first else "2 January"
        return f"01/02 is {meant}: say --day-first or --month-first, or write dates as 2024-03-31"
    return f"{notation.decimal!r} is the decimal mark: say --decimal, or write plain numbers"
