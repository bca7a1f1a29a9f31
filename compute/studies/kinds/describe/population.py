"""The shares of groups in a population, to compare a cohort with (paper §3.1)."""

from collections import Counter
from dataclasses import dataclass
from os import PathLike
from pathlib import Path
from typing import Annotated, Any, Final

import numpy as np
import pyarrow as pa

from compute.studies.descriptive.levels import LABEL_BYTES_MAX
from compute.studies.rows import spell_level
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable, load_table

WHOLE: Final = 10**15
ColumnName = Annotated[str, Size(1, 1024)]


@dataclass(frozen=True, slots=True)
class PopulationShare:
    column: ColumnName
    level: Annotated[str, Size(1, LABEL_BYTES_MAX)]
    share: Annotated[int, Range(0, WHOLE)]

    def __str__(self) -> str:
        return f"{self.column} = {self.level}"


def read_population(source: Any) -> tuple[PopulationShare, ...]:
    """source: a file or a data frame. Raises Invalid(`value_unfit`), and as `load_table`."""
    if isinstance(source, str | PathLike):
        loaded = load_table(Path(source), TableOptions(header=True, text=("column", "level")))
    else:
        frame = source.to_pydict() if isinstance(source, pa.Table) else source
        table = pa.table({str(name): [*map(_spell, frame[name])] for name in frame})
        loaded = LoadedTable(Path("reference"), table, np.arange(len(table)) + 1, "row")
    has_shares = "count" not in map(column_key, loaded.table.column_names)
    amounts = loaded.numbers("share" if has_shares else "count").tolist()
    columns, levels = (loaded.table[name].to_pylist() for name in loaded.find("column", "level"))
    cells, totals = dict[tuple[str, str], float](), Counter[str]()
    for row, (column, level, amount) in enumerate(zip(columns, levels, amounts, strict=True)):
        if not column or not level or (column, level) in cells or not 0 <= amount < WHOLE:
            why = "each row needs a column, a new level, and a share or count of at least 0"
            raise Invalid("value_unfit", f"{loaded.where(row)}: {why}")
        cells[column, level] = amount
        totals[column] += amount
    # Published shares are rounded, so their sum can be a little more than 1.
    if not cells or not all(totals.values()) or (has_shares and max(totals.values()) > 1.02):
        why = "each column needs counts, or shares whose sum is above 0 and at most 1"
        raise Invalid("value_unfit", f"{loaded.path}: {why}")
    return tuple(
        PopulationShare(column, level, round(WHOLE * amount / (has_shares or totals[column])))
        for (column, level), amount in cells.items()
    )


def _spell(cell: object) -> str | None:
    if isinstance(cell, float):
        return None if np.isnan(cell) else spell_level(float(cell))
    return None if cell is None else str(cell)
