"""Makes an Arrow table of the rows that a program gives to a model."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa

from compute.features.api import inputs_of
from compute.features.document import FeaturesDocument
from p2p_aios.errors import Invalid
from p2p_aios.tables.times import with_periods


def as_table(
    rows: Any, features: FeaturesDocument | None = None, notes: list[str] | None = None
) -> pa.Table:
    """What `TrainedModel` takes as rows. A file is read as these features need it.

    With features, an empty row of a file keeps its place, as one of missing values.
    notes: gets those of the reader. Raises Invalid(`rows_unfit`).
    """
    if isinstance(rows, pa.Table):
        return with_periods(rows)
    if isinstance(rows, str | os.PathLike):
        from p2p_aios.tables.reader import ANY_PURPOSE, load_table

        purpose = replace(inputs_of(features).purpose, keeps_rows=True) if features else ANY_PURPOSE
        loaded = load_table(Path(rows), purpose=purpose)
        if notes is not None:
            notes += loaded.notes
        return loaded.table
    try:
        if isinstance(rows, np.ndarray) and rows.ndim == 2:
            rows = {str(number): column for number, column in enumerate(rows.T)}
        elif isinstance(rows, list) and all(isinstance(row, dict) for row in rows):
            names = dict.fromkeys(name for row in rows for name in row)
            rows = {name: [row.get(name) for row in rows] for name in names}
        if not hasattr(rows, "items"):
            return with_periods(pa.table(rows))
        columns = list(rows.items())
        return pa.table([_as_array(cells) for _, cells in columns], [str(n) for n, _ in columns])
    except (TypeError, ValueError) as fault:
        raise Invalid(
            "rows_unfit",
            f"this {type(rows).__name__} is no table; give a path, a data frame, a pyarrow table, "
            "a dict of columns of equal length, a list of dicts, or a matrix",
        ) from fault


def _as_array(cells: Any) -> pa.Array:
    if isinstance(cells, str | bytes):
        raise TypeError("a text is one cell, not a column")
    try:
        if hasattr(cells, "cat") and str(cells.cat.categories.dtype).startswith("interval"):
            # The bands of `pandas.cut`, as a CSV file would have them.
            cells = cells.cat.rename_categories(str)
        return pa.array(cells, from_pandas=True)
    except pa.ArrowInvalid, pa.ArrowTypeError, pa.ArrowNotImplementedError, OverflowError:
        # A column of Python objects may mix types, such as 3 and "?". As text they mean the same.
        nulls = ("None", "nan", "NaT", "<NA>")
        texts = [None if not isinstance(c, str) and str(c) in nulls else str(c) for c in cells]
        return pa.array(texts, pa.string())
