"""Predictions as a CSV file, in which text stays text for spreadsheets."""

from collections.abc import Sequence
from typing import BinaryIO

import pyarrow as pa

from compute.export.model import TrainedModel
from compute.features.cells import read_texts
from compute.features.columns import TableColumns
from compute.features.transform import naming_cell
from p2p_aios.tables.writer import CsvWriter


def write_predictions(
    model: TrainedModel,
    table: pa.Table,
    out: BinaryIO,
    kept: Sequence[str] = (),
    *,
    escapes_formulas: bool = True,
) -> list[str]:
    """One row for each row of `table`: the columns `kept`, `prediction`, and the probabilities.

    Returns notes for the user. Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`.
    """
    columns = TableColumns(table).require(kept)
    classes = model.classes.tolist()
    names = [*kept, "prediction", *(f"probability_{value}" for value in classes)]
    writer = CsvWriter(out, names, escapes_formulas=escapes_formulas)
    start = 0
    for batch in model.predict_batches(table):
        values = batch.values.tolist()
        cells = [
            _kept_cells(name, column.slice(start, len(values)))
            for name, column in zip(kept, columns, strict=True)
        ]
        cells.append(list(map(str, values)))
        cells += [[f"{p:.6f}" for p in column] for column in batch.probabilities.T.tolist()]
        writer.write(pa.table([pa.array(texts, pa.string()) for texts in cells], names))
        start += len(values)
    return writer.notes


def _kept_cells(name: str, column: pa.ChunkedArray) -> list[str | None]:
    with naming_cell(name):
        distinct = read_texts(column)
    return [distinct.texts[index] or None for index in distinct.indices.tolist()]
