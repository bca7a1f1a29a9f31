"""Scores how well a document fits a query.

A row is `{"query": …, "document": …}`, and its result the score, as little-endian float32.
"""

from collections.abc import Sequence
from pathlib import Path

import pyarrow as pa

from compute.answers.skills import Json
from compute.batch.blocks import Questions
from compute.batch.columns import NumberColumns, ResultColumns, float_result
from compute.batch.encoder_task import EncoderTask
from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions
from compute.features.api import TableColumns
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed


class RerankTask(EncoderTask):
    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Questions:
        table = self.open_input(path, options, notes)
        return table.read_texts(lambda header: _find_pair(header, options))

    def calculate(self, rows: Sequence[Json]) -> list[RowResult]:
        return [float_result([own["score"]], own.get("is_cut", False)) for own in self.ask(rows)]

    def columns(self, _options: ReadingOptions) -> ResultColumns:
        return NumberColumns("score")


def _find_pair(header: pa.Table, options: ReadingOptions) -> dict[str, str]:
    columns = TableColumns(header)
    query, document = columns.spelling("query"), columns.spelling(options.text or "document")
    if not query or not document or query == document:
        raise Invalid(
            "column_missing",
            "reranking needs the column `query`, and `document` or another that --text names; "
            f"the table has {listed(header.column_names)}",
        )
    return {"query": query, "document": document}
