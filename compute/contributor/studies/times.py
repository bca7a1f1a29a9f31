"""Gives a study durations as seconds and periods as text, however a site has stored them."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import repeat
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.studies.cells import StudyCells
from compute.features.api import plain_types, time_type
from compute.features.document import TEXT_BYTES_MAX, TypedColumn
from compute.studies.rows import RowNeeds
from p2p_aios.tables.names import column_key
from p2p_aios.tables.scanning import ScannedTable, UntypedTable
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import UNIT_DIGITS, PeriodType, is_counted, with_periods

SPELLED_TYPE: Final = b"aios.type"
"""In the metadata of a dataset's column of texts: what `cell_parser` says that they were."""
NamedColumns = dict[str, pa.ChunkedArray]


class TimeColumns:
    """The durations and periods of a table. They are known once `source` has been read."""

    def __init__(self, stored: UntypedTable, needs: RowNeeds) -> None:
        self._stored, self._needs = stored, needs
        self._counted: dict[str, pa.DataType] = {}
        self.source = replace(stored, read=self._read)
        """The table as the study reads it."""

    def list_types(self, table: ScannedTable, names: Mapping[str, str]) -> tuple[TypedColumn, ...]:
        """List the types for the census. names: from the study's spelling to the table's."""
        kinds = table.types | self._counted
        names = {name: own for name, own in names.items() if len(name.encode()) <= TEXT_BYTES_MAX}
        types = {name: time_type(kinds[own]) for name, own in names.items() if own in kinds}
        return tuple(TypedColumn(name, kind) for name, kind in types.items() if kind)

    def parts(self, offered: Sequence[str]) -> Iterator[tuple[NamedColumns, NamedColumns]]:
        """Give these columns of each part with their types, and as their stored integers.

        The memory of used rows has the integers, however a study reads them.
        """
        if not (names := [name for name in offered if name in self._counted]):
            yield from repeat(({}, {}))
        keys, options = {*map(column_key, names)}, self._stored.options
        texts = tuple(name for name in options.text if column_key(name) in keys)
        former = replace(
            self._stored,
            read=lambda: (part.select(names) for part in self._stored.read()),
            options=replace(options, text=texts),
        )
        cells = StudyCells(ScannedTable(former, lambda _: False), names, (), self._needs)
        for part, (typed, rows) in zip(former.read(), cells.parts(), strict=True):
            restored, merged = restore_types(part), cells.merge(typed, rows)
            yield {name: restored[name] for name in names}, {name: merged[name] for name in names}

    def prepare(self, cells: pa.Table, stored: NamedColumns) -> pa.Table:
        """Finish the cells of a part for the algorithm. stored: the first half of `parts`."""
        if self._needs.has_features:
            return replace_columns(cells, stored)
        # Arrow writes a time of day with as many decimals as the site's file has.
        clocks = (head.name for head in cells.schema if pa.types.is_time(head.type))
        texts = {name: cell_texts(cells[name]) for name in clocks}
        return replace_columns(cells, texts)

    def _read(self) -> Iterator[pa.Table]:
        for part in map(restore_types, self._stored.read()):
            self._counted |= {head.name: head.type for head in part.schema if is_counted(head.type)}
            yield plain_types(part)


def replace_columns(table: pa.Table, columns: NamedColumns) -> pa.Table:
    """Put these columns in the place of those with their names."""
    if not columns:
        return table
    return pa.table({name: columns.get(name, table[name]) for name in table.column_names})


def restore_types(part: pa.Table) -> pa.Table:
    """Give periods their type, and the texts of a dataset theirs. Raises ArrowInvalid."""
    for place, head in enumerate(part.schema):
        if not (spelled := (head.metadata or {}).get(SPELLED_TYPE, b"").decode()):
            continue
        if spelled == "UTC":
            column = pc.binary_join_element_wise(part.column(place), "Z", "")
        elif spelled in UNIT_DIGITS:
            column = part.column(place).cast(pa.int64()).cast(pa.duration(spelled))
        else:
            kind = PeriodType(json.dumps({"freq": spelled.removeprefix("period ")}).encode())
            column = kind.wrap_array(part.column(place).cast(pa.int64()))
        part = part.set_column(place, head.name, column)
    return with_periods(part)
