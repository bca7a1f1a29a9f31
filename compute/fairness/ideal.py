"""f_ideal as a table: the ideal decision for each kind of row, or for each row."""

from dataclasses import replace

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Int64s
from compute.features.api import TableColumns, naming_cell
from compute.features.cells import class_key, read_texts, value_key
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed
from p2p_aios.tables.reader import LoadedTable


def look_up(rules: LoadedTable, label: str, loaded: LoadedTable) -> LoadedTable:
    """The decision of `rules`, in its column `label`, for each row of `loaded`: one column,
    with the lines of `rules`.

    The other columns of `rules` are its key: an id, or the columns on which the ideal decision
    depends. Without any, the rows belong together by their order.

    Raises Invalid: `ideal_misfit`, `unknown_column`, `column_ambiguous`, `cell_unfit`.
    """
    (name,) = rules.find(label)
    known = TableColumns(loaded.table)
    keys = [n for n in rules.table.column_names if column_key(n) not in ("", column_key(name))]
    keys = [key for key in keys if known.spelling(key) or key not in rules.key]
    if foreign := [key for key in keys if not known.spelling(key)]:
        raise Invalid(
            "ideal_misfit",
            f"decisions are found by all other columns of {rules.path}, but {loaded.path} lacks "
            f"{listed(foreign)}",
        )
    (decisions,) = TableColumns(rules.table).require([name])
    if not keys:
        if len(decisions) != loaded.table.num_rows:
            raise Invalid(
                "ideal_misfit",
                f"{rules.path} has {len(decisions):,} decisions for {loaded.table.num_rows:,} "
                "rows; give one for each row, or add columns by which they are found",
            )
        return replace(rules, table=pa.table({label: decisions}))
    with naming_cell(name):
        distinct = read_texts(decisions)
    answers = [class_key(distinct.texts[index]) for index in distinct.indices.tolist()]
    places: dict[tuple[str, ...], int] = {}
    for row, key in enumerate(_keys_of(rules, keys)):
        if answers[places.setdefault(key, row)] != answers[row]:
            raise Invalid(
                "ideal_misfit",
                f"{rules.where(row)}: an earlier row has another decision for these values of "
                f"{listed(keys)}",
            )
    rows: Int64s = np.array([places.get(key, -1) for key in _keys_of(loaded, keys)], np.int64)
    if len(lacking := np.flatnonzero(rows < 0)):
        raise Invalid(
            "ideal_misfit",
            f"{loaded.where(int(lacking[0]))}: {rules.path} has no decision for these values of "
            f"{listed(keys)}",
        )
    return replace(rules, table=pa.table({label: decisions.take(rows)}), lines=rules.lines[rows])


def _keys_of(loaded: LoadedTable, names: list[str]) -> list[tuple[str, ...]]:
    cells = []
    for name, column in zip(names, TableColumns(loaded.table).require(names), strict=True):
        with naming_cell(name):
            distinct = read_texts(column)
        cells.append(np.array([*map(value_key, distinct.texts)], object)[distinct.indices])
    return list(zip(*cells, strict=True))
