"""Finds the category or the class that a cell names.

Usually all spellings of a value are one level. A literal column keeps them apart, as the sections
1.1 and 1.10 need it. That is a part of version 3 of the document.
"""

from collections.abc import Callable, Collection
from typing import Final

import pyarrow as pa

from compute.exact.quantize import Int64s
from compute.features.cells import CellUnfit, class_key, literal_key, map_cells, value_key
from compute.features.document import CategoryFeature, ClassLabel

ListedColumn = CategoryFeature | ClassLabel

NO_LEVEL: Final = -1
UNKNOWN_LEVEL: Final = -2


def levels_of(use: ListedColumn) -> tuple[str, ...]:
    return use.classes if isinstance(use, ClassLabel) else use.categories


def level_key(use: ListedColumn) -> Callable[[str], str]:
    """The function that is equal for all texts that name one level of this column."""
    if use.is_literal:
        return literal_key
    return class_key if isinstance(use, ClassLabel) else value_key


def number_levels(use: ListedColumn, column: pa.ChunkedArray, missing: Collection[str]) -> Int64s:
    """The place of each cell among the levels, or NO_LEVEL for a gap, or UNKNOWN_LEVEL: (rows,).

    missing: `value_key`s. Raises CellUnfit.
    """
    key_of, gaps = level_key(use), dict.fromkeys(("", *missing), NO_LEVEL)
    places = gaps | {key_of(text): place for place, text in enumerate(levels_of(use))}
    check_literal(use, column)
    others = gaps if use.is_literal else places

    def place_of(text: str) -> int:
        place = places.get(key_of(text))
        return others.get(value_key(text), UNKNOWN_LEVEL) if place is None else place

    return map_cells(column, place_of)


def check_literal(use: ListedColumn, column: pa.ChunkedArray) -> None:
    """Raises CellUnfit if codes have become floats, which no longer show how they were written."""
    if use.is_literal and pa.types.is_floating(column.type) and column.null_count < len(column):
        why = "the model tells codes such as 1.1 and 1.10 apart, so they must be stored as text"
        raise CellUnfit(0, why)
