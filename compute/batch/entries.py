"""Reads an output back to verify it. Unlike the reader of tables, it mends nothing."""

import csv
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from compute.batch.parts import RowResult
from p2p_aios.tables.faults import RECORD_BYTES_MAX
from p2p_aios.tables.parquet import ParquetParts
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.unpacking import PlainFile

_MESSAGES: Final = {
    ".csv": re.compile(rb'(?<=,)(?:"(\w+): (?:[^"]|"")*+"|(\w+): [^",\r\n]*+)(?=\n\Z)'),
    ".jsonl": re.compile(rb'("error": "\w+: |"message": ")(?:[^"\\]|\\.)*+("}+\n)\Z'),
}
"""The error at the end of a line. The groups hold what is not its message."""


def read_entries(path: Path) -> Iterator[Any]:
    """Read the header, and then each row: its bytes, or its cells in Parquet. Raises Invalid."""
    if (suffix := path.suffix.lower()) == ".parquet":
        parquet = ParquetParts(PlainFile(path, path))
        yield parquet.schema, pq.read_schema(path).metadata  # With it, pandas may rename columns.
        for part in parquet.stream():
            yield from zip(*map(_cells, part.columns), strict=True)
        return
    if suffix == ".jsonl":
        yield b""
    with path.open("rb") as file:
        entry, quotes = bytearray(), 0
        while line := file.readline(RECORD_BYTES_MAX):
            entry += line
            quotes += line.count(b'"') if suffix == ".csv" else 0
            if not quotes % 2 or len(entry) > RECORD_BYTES_MAX or not file.peek(1):
                yield bytes(entry)
                entry.clear()


def without_message(entry: Any, suffix: str) -> Any:
    """Keep only the code of a row's error, because another release may use other words."""
    if suffix == ".parquet":
        return *entry[:-1], entry[-1] and entry[-1].partition(": ")[0]
    return _MESSAGES[suffix].sub(rb"\1\2", entry)


def rebuild_row(entry: Any, suffix: str) -> RowResult:
    """Read a row of a table back, if its result is one column of float32."""
    if suffix == ".parquet":
        *_, vector, is_cut, error = entry
    elif suffix == ".csv":
        *_, vector, is_cut, error = next(csv.reader([str(entry, "utf-8")]))
        vector = json.loads(vector or "[]")
    else:
        *_, vector, is_cut, error = dict(json.loads(entry)).values()
    if error:
        return RowResult(error=str(error).partition(":")[0])
    value = vector if isinstance(vector, bytes) else np.array(vector, "<f4").tobytes()
    return RowResult(value, is_cut=is_cut in (True, "true"))


def _cells(column: pa.ChunkedArray) -> list[Any]:
    if column.type != pa.list_(pa.float32()):
        return list(cell_texts(column).to_pylist())
    return [None if v is None else v.astype("<f4").tobytes() for v in column.to_numpy()]
