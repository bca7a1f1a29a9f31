"""Predictions as a CSV file, in which text stays text for spreadsheets."""

import csv
import io
import re
from collections.abc import Sequence
from typing import BinaryIO, Final

import pyarrow as pa

from compute.export.model import TrainedModel
from compute.features.cells import is_number, read_texts
from compute.features.columns import TableColumns
from compute.features.transform import naming_cell

_FORMULA: Final = re.compile(r"[\t\r]|\s*[=+\-@]")


def write_predictions(
    model: TrainedModel, table: pa.Table, out: BinaryIO, kept: Sequence[str] = ()
) -> None:
    """One row for each row of `table`: the columns `kept`, `prediction`, and the probabilities.

    Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`.
    """
    columns = TableColumns(table).require(kept)
    classes = {value: as_cell(str(value)) for value in model.classes.tolist()}
    titles = [*map(as_cell, kept), "prediction", *(f"probability_{value}" for value in classes)]
    out.write(_lines([[title] for title in titles]))
    start = 0
    for batch in model.predict_batches(table):
        values = batch.values.tolist()
        cells = [
            _kept_cells(name, column.slice(start, len(values)))
            for name, column in zip(kept, columns, strict=True)
        ]
        cells.append([classes[value] if classes else repr(value) for value in values])
        cells += [[f"{p:.6f}" for p in column] for column in batch.probabilities.T.tolist()]
        out.write(_lines(cells))
        start += len(values)


def as_cell(text: str) -> str:
    """With an apostrophe in front, if a spreadsheet would run it as a formula."""
    return f"'{text}" if _FORMULA.match(text) and not is_number(text) else text


def _kept_cells(name: str, column: pa.ChunkedArray) -> list[str]:
    with naming_cell(name):
        distinct = read_texts(column)
    texts = [as_cell(text) for text in distinct.texts]
    return [texts[index] for index in distinct.indices.tolist()]


def _lines(columns: Sequence[Sequence[str]]) -> bytes:
    text = io.StringIO()
    csv.writer(text).writerows(zip(*columns, strict=True))
    return text.getvalue().encode()
