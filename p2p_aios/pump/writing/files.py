"""Writes a table of a dataset as one file: CSV, JSON Lines or Parquet.

CSV and JSON have only text, so binary values are written as Base64. In JSON, decimal numbers and
times are text, so that no digit is lost.
"""

import base64
import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from secrets import token_hex
from typing import IO, Any, Final

import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet as pq

from p2p_aios.pump.writing.target import write_nested_as_text
from p2p_aios.system.files import sync_folder


def write_table_file(
    path: Path, dialect: str, schema: pa.Schema, parts: Iterator[pa.Table]
) -> None:
    """Write or replace a file. It is complete or absent, also after a crash. Raises OSError."""
    draft = path.with_name(f".{path.name}.{token_hex(8)}")
    try:
        with draft.open("xb") as file:
            WRITERS[dialect](file, schema, parts)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)
    sync_folder(path.parent)


def _write_csv(file: IO[bytes], schema: pa.Schema, parts: Iterator[pa.Table]) -> None:
    with pa.csv.CSVWriter(file, _texts(schema.empty_table()).schema) as writer:
        for rows in parts:
            writer.write_table(_texts(rows))


def _write_json(file: IO[bytes], _schema: pa.Schema, parts: Iterator[pa.Table]) -> None:
    for rows in parts:
        for row in rows.to_pylist():
            file.write(json.dumps(row, default=_text, ensure_ascii=False).encode() + b"\n")


def _write_parquet(file: IO[bytes], schema: pa.Schema, parts: Iterator[pa.Table]) -> None:
    with pq.ParquetWriter(file, schema, compression="zstd") as writer:
        for rows in parts:
            writer.write_table(rows)


WRITERS: Final[dict[str, Callable[[IO[bytes], pa.Schema, Iterator[pa.Table]], None]]] = {
    "csv": _write_csv,
    "jsonl": _write_json,
    "parquet": _write_parquet,
}


def _texts(rows: pa.Table) -> pa.Table:
    """The rows with binary and nested values as text."""
    rows = write_nested_as_text(rows)
    for place, field in enumerate(rows.schema):
        if "binary" in str(field.type):
            values = rows.column(place).to_pylist()
            texts = [None if value is None else _text(value) for value in values]
            rows = rows.set_column(place, field.name, pa.array(texts, pa.string()))
    return rows


def _text(value: Any) -> str:
    return base64.b64encode(value).decode() if isinstance(value, bytes) else str(value)
