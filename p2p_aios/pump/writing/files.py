"""Writes a table of a dataset as one file: CSV, TSV, JSON Lines or Parquet."""

import logging
import os
from collections.abc import Collection, Iterator
from pathlib import Path
from secrets import token_hex
from typing import IO

import pyarrow as pa
import pyarrow.parquet as pq

from p2p_aios.pump.writing.values import spell_times
from p2p_aios.system.files import sync_folder
from p2p_aios.tables.writer import CsvWriter, write_json_lines

log = logging.getLogger(__name__)


def write_table_file(
    path: Path,
    dialect: str,
    schema: pa.Schema,
    parts: Iterator[pa.Table],
    *,
    escapes_formulas: bool = False,
    numbers: Collection[str] = (),
) -> None:
    """Write or replace a file. It is complete or absent, also after a crash. Raises OSError.

    escapes_formulas: as in `CsvWriter`. numbers: as in `write_json_lines`.
    """
    notes: list[str] = []
    draft = path.with_name(f".{path.name}.{token_hex(8)}")
    try:
        with draft.open("xb") as file:
            if dialect == "csv":
                notes = _write_csv(file, path, schema, parts, escapes_formulas)
            elif dialect == "jsonl":
                write_json_lines(file, map(spell_times, parts), numbers)
            else:
                _write_parquet(file, schema, parts)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)
    sync_folder(path.parent)
    for note in notes:
        log.warning("%s: %s", path, note)


def _write_csv(
    file: IO[bytes], path: Path, schema: pa.Schema, parts: Iterator[pa.Table], escapes: bool
) -> list[str]:
    """Returns notes for the user. Many programs that read TSV know no quotes, so it gets few."""
    is_tsv = path.suffix.lower() == ".tsv"
    writer = CsvWriter(
        file,
        schema.names,
        separator="\t" if is_tsv else ",",
        quotes_all=not is_tsv,
        escapes_formulas=escapes,
    )
    for rows in parts:
        writer.write(spell_times(rows))
    return writer.notes


def _write_parquet(file: IO[bytes], schema: pa.Schema, parts: Iterator[pa.Table]) -> None:
    with pq.ParquetWriter(file, schema, compression="zstd") as writer:
        for rows in parts:
            writer.write_table(rows)
