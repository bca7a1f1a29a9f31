"""The cells of a row as they travel to a worker. Their meaning depends on no other row."""

import sys
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.features.api import (
    NO_LEVEL,
    TableColumns,
    check_literal,
    number_levels,
    read_unscaled,
    read_values,
    stamp_features,
)
from compute.features.cells import CellUnfit, as_text, read_numbers, value_key
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeaturesDocument,
    NumberFeature,
    TokenFeature,
    VectorFeature,
)
from p2p_aios.tables.columns import bare_values, guess_types
from p2p_aios.tables.names import column_key
from p2p_aios.tables.notations import TEXT, Notation, matches
from p2p_aios.tables.reader import is_number
from p2p_aios.tables.scanning import ScannedTable, map_distinct, map_values

_LIKE_NUMBER: Final = r"^[-+]?(\d{1,3}([.,' ]\d{3})+|\d+)([.,]\d+)?$"
_LIKE_DATE: Final = r"^\d+[-/. ]\w+[-/. ]\d+( [\d:]+)?$"


def find_inputs(document: FeaturesDocument, header: pa.Table) -> list[tuple[str, str, Feature]]:
    """Find a model's columns: the name in the file, the name in a row, and its use."""
    columns = TableColumns(header, document)
    return [
        (name, f"{place:05}", feature)
        if isinstance(feature, VectorFeature)
        else (columns.spelling(name) or name, name, feature)
        for feature, named in zip(document.features, columns.of_features(document), strict=True)
        for place, (name, _) in enumerate(named)
    ]


def features_for_workers(document: FeaturesDocument) -> FeaturesDocument:
    """Make a document of version 1 or 2 with the same outputs. Stored batches name its CID.

    Literal levels are named by their places, as `SentColumn.encode` sends them. Types concern only
    the buyer, who sends durations as seconds.
    """
    if document.types:
        document = stamp_features(replace(document, types=None))
    if document.version <= 2:
        return document
    label, features = document.label, list(document.features)
    if isinstance(label, ClassLabel):
        label = ClassLabel(label.name, tuple(map(_name_level, range(len(label.classes)))))
    for place, use in enumerate(features):
        if isinstance(use, CategoryFeature) and use.is_literal:
            names = tuple(map(_name_level, range(len(use.categories))))
            features[place] = CategoryFeature(use.name, names, use.marks_missing)
        elif isinstance(use, TokenFeature) and use.layout:
            features[place] = replace(use, layout=replace(use.layout, is_verbatim=None))
    plain = replace(document, label=label, features=tuple(features), fairness=None, decision=None)
    return stamp_features(plain)


def _name_level(place: int) -> str:
    return "" if place == NO_LEVEL else f"level {place}"


class SentColumn:
    """One of `find_inputs`."""

    def __init__(
        self, table: ScannedTable, name: str, use: Feature, missing: tuple[str, ...]
    ) -> None:
        self._use, self._missing, self._options = use, {*map(value_key, missing)}, table.options
        self._notation = _find_notation(table, name, use)

    def spell(self, column: pa.ChunkedArray) -> pa.ChunkedArray:
        """Write cells as texts, or as floats where the model has its own notation.

        Raises CellUnfit for lists, records and bytes, and as `check_literal`.
        """
        spelled = map_values(column, self._spell)
        is_coded_number = getattr(spelled.type, "value_type", None) == pa.float64()
        return spelled.cast(pa.float64()) if is_coded_number else spelled

    def _spell(self, column: pa.ChunkedArray) -> pa.ChunkedArray:
        use = self._use
        if isinstance(use, CategoryFeature):
            check_literal(use, column)
        if isinstance(use, NumberFeature) and use.notation and is_number(column.type):
            numbers = read_numbers(column, ()).clip(-sys.float_info.max, sys.float_info.max)
            return pa.chunked_array([pa.array(numbers, from_pandas=True)])
        if isinstance(use, DateFeature) and pa.types.is_timestamp(column.type):
            column = column.cast(pa.timestamp(column.type.unit))
        elif self._notation != TEXT:
            column = map_distinct(column, self._respell)
        return as_text(column).cast(pa.string())

    def encode(self, spelled: pa.ChunkedArray) -> pa.ChunkedArray:
        """Write the cells of `spell` as `features_for_workers` reads them."""
        if not (isinstance(use := self._use, CategoryFeature) and use.is_literal):
            return spelled
        places = number_levels(use, spelled, self._missing).tolist()
        return pa.chunked_array([[*map(_name_level, places)]], pa.string())

    def find_unfit(self, spelled: pa.ChunkedArray) -> dict[Any, str]:
        """Find the cells that the model would refuse, and why."""
        if pa.types.is_dictionary(spelled.type):
            return dict(self._unfit(pa.chunked_array([it.dictionary for it in spelled.chunks])))
        return dict(self._unfit(pa.chunked_array([pc.unique(spelled)])))

    def _unfit(self, cells: pa.ChunkedArray) -> Iterator[tuple[Any, str]]:
        try:
            if isinstance(self._use, VectorFeature):
                read_unscaled(cells, self._missing)
            elif isinstance(self._use, NumberFeature | DateFeature):
                read_values(self._use, cells, self._missing)
        except CellUnfit as fault:
            if len(cells) == 1:
                yield cells[0].as_py(), fault.why
            else:
                yield from self._unfit(cells[: len(cells) // 2])
                yield from self._unfit(cells[len(cells) // 2 :])

    def _respell(self, cells: pa.ChunkedArray) -> pa.ChunkedArray:
        values = self._notation.read(bare_values(cells, self._options))
        if values is not None or len(cells) < 2:
            return as_text(cells if values is None else values)
        first, second = map(self._respell, (cells[: len(cells) // 2], cells[len(cells) // 2 :]))
        return pa.chunked_array([*first.chunks, *second.chunks])


def _find_notation(table: ScannedTable, name: str, use: Feature) -> Notation:
    """One word among numbers such as `1,5` makes their column text. It must not spoil them all."""
    reading = table.readings.get(name)
    is_open = isinstance(use, NumberFeature | DateFeature) and use.notation is None
    if not is_open or reading is None or reading.notation != TEXT:
        return TEXT
    pattern = _LIKE_DATE if isinstance(use, DateFeature) else _LIKE_NUMBER
    sample = {name: reading.values.filter(matches(reading.values, pattern))}
    options = replace(table.options, decimal=reading.habit.value)
    ways = guess_types(sample, options, lambda *_: name, [], [column_key(name)], keeps_apart=False)
    return ways[name].notation
