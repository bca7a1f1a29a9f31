"""Reads the parts of a dataset that are missing, counts their rows, and writes the manifest.

These are steps 2 to 4 of `intake`.
"""

import hashlib
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from dataclasses import replace
from functools import partial
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING, Final, cast

from p2p_aios.codec.cid import cid_of_digest
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump.chunk_store import ChunkStore, FolderStore
from p2p_aios.pump.growth import GrowingSource, join_datasets, same_window
from p2p_aios.pump.journal import PumpJournal
from p2p_aios.pump.parts import DatasetPart, PartReader, RowFile, files_of
from p2p_aios.pump.source import DataSource
from p2p_aios.system.files import sync_folder
from p2p_aios.tables.dataset import (
    CHUNKS,
    MANIFEST,
    VERSION,
    Consistency,
    DataChunk,
    Dataset,
    read_manifest,
    write_manifest,
)
from p2p_aios.tables.names import quoted
from p2p_aios.units import Millis

if TYPE_CHECKING:
    import pyarrow as pa

STOP: Final = "stop"
"""While this file exists, a pump stops after the parts that it is reading."""
PART_BYTES: Final = 16 << 20
"""Size of a part in memory."""
PART_ROWS: Final = (1_000, 1_000_000)
Chunks = tuple[DataChunk, ...]
RowReport = Callable[[int, int], None]
"""Gets the rows that are done, and about how many there are."""


def copy_parts(
    source: DataSource,
    read: PartReader,
    journal: PumpJournal,
    folder: Path,
    chunk_store: ChunkStore | None,
    report: RowReport,
) -> Dataset:
    """Read what the journal does not have, and complete the dataset."""
    is_changed = any(state != source.state for state, _ in journal.states)
    if is_changed:
        for number in range(len(source.tables)):
            if not source.keeps_keys(number):
                journal.forget(number)
    countable = [
        number
        for number, progress in enumerate(journal.tables)
        if not (is_changed and progress.parts)
    ]
    journal.begin(source.state, time.time_ns() // 1_000_000)
    chunk_store = chunk_store or FolderStore(folder / CHUNKS)
    take = partial(_take_part, source, read, chunk_store, folder)
    _read_parts(source, journal, take, folder, report)
    if journal.plan.order.content != "metadata":
        for number in countable:
            _check_count(source, journal, number)
        if journal.plan.order.since and (folder / MANIFEST).exists():
            _catch_up(cast(GrowingSource, source), journal, chunk_store, folder)
    dataset = describe(journal)
    if not source.is_protected:
        dataset = replace(dataset, consistency=Consistency.UNPROTECTED)
    if journal.plan.order.since and (folder / MANIFEST).exists():
        dataset = join_datasets(read_manifest(folder), dataset)
    dataset = replace(dataset, definitions=source.definitions)
    kept = {chunk.cid for table in dataset.tables for chunk in table.chunks}
    for cid in chunk_store.held():
        if cid not in kept:
            chunk_store.drop(cid)
    write_manifest(folder, dataset)
    journal.remove()
    sync_folder(folder)
    return dataset


def _check_count(source: DataSource, journal: PumpJournal, number: int) -> None:
    """Compare a table that was read from one state with the source's own count.

    Raises Invalid(`rows_miscounted`); the table is then read again by `resume_intake`.
    """
    table, progress = source.tables[number], journal.tables[number]
    counted = source.count_rows(number) if table.columns else None
    ranges = range(len(progress.bounds))
    taken = sum(chunk.rows for part in ranges for chunk in progress.parts[part])
    if counted is not None and counted != taken:
        journal.forget(number)
        raise Invalid(
            "rows_miscounted",
            f"the database counts {counted} rows in {quoted(table.title)}, but its parts have "
            f"{taken}: check its indexes, or divide it by another column with --split-by",
        )


def _catch_up(
    source: GrowingSource, journal: PumpJournal, chunk_store: ChunkStore, folder: Path
) -> None:
    """Add the late rows of each table, as one more part after its ranges."""
    from p2p_aios.pump.late_rows import read_late_rows

    order = journal.plan.order
    if order.sample_ppm < 1_000_000:  # Most rows are missing on purpose.
        return
    for number, earlier in enumerate(read_manifest(folder).tables):
        part = len(journal.tables[number].bounds)
        if source.tables[number].grown_from and part not in journal.tables[number].parts:
            chunks: list[DataChunk] = []
            for rows in read_late_rows(source, number, order.since, earlier.chunks, chunk_store):
                chunks += (_store(file, chunk_store, folder) for file in files_of(rows))
            journal.finish(number, part, tuple(chunks))


def describe(journal: PumpJournal) -> Dataset:
    """The manifest for the parts that are done."""
    tables = same_window(journal.plan.tables) if journal.plan.order.since else journal.plan.tables
    pairs = zip(tables, journal.tables, strict=True)
    consistency = Consistency.ONE_STATE
    if not journal.plan.is_protected:
        consistency = Consistency.UNPROTECTED
    elif len({state for state, _ in journal.states}) > 1:
        consistency = Consistency.SEVERAL_STATES
    return Dataset(
        VERSION,
        journal.plan.dialect,
        consistency,
        tuple(Millis(now) for _, now in journal.states),
        tuple(replace(table, chunks=progress.chunks) for table, progress in pairs),
        journal.plan.left_out,
    )


def _read_parts(
    source: DataSource,
    journal: PumpJournal,
    take: Callable[[DatasetPart], Chunks],
    folder: Path,
    report: RowReport,
) -> None:
    """Read all parts that the journal does not have."""
    expected = sum(map(source.guess_rows, range(len(source.tables))))
    running: dict[Future[Chunks], DatasetPart] = {}

    def note(future: Future[Chunks]) -> None:
        part = running.pop(future)
        journal.finish(part.table, part.number, future.result())
        report(journal.rows, expected)

    report(journal.rows, expected)
    with ThreadPoolExecutor(source.readers + 1) as threads:
        try:
            for part in _missing_parts(source, journal):
                if (folder / STOP).exists():
                    raise Unavailable("pump_stopped", "stopped by `aios pump stop`")
                running[threads.submit(take, part)] = part
                if len(running) > source.readers:
                    note(next(as_completed(running)))
            while running:
                note(next(as_completed(running)))
        finally:
            for future in [each for each in running if each.exception() is None]:
                note(future)


def _missing_parts(source: DataSource, journal: PumpJournal) -> Iterator[DatasetPart]:
    """The parts that are not done. Divides the tables on the way."""
    if journal.plan.order.content == "metadata":
        return
    for table, progress in enumerate(journal.tables):
        number, low, rows = 0, None, journal.plan.order.part_rows
        while not number or low is not None:
            if number == len(progress.bounds):
                rows = rows or rows_per_part(source.sample(table))
                journal.divide(table, source.next_bound(table, low, rows))
            high = progress.bounds[number]
            if number not in progress.parts:
                yield DatasetPart(table, number, low, high)
            number, low = number + 1, high


def rows_per_part(sample: "pa.Table") -> int:
    """How many rows like these make a part."""
    width = max(1, int(sample.nbytes) // max(1, int(sample.num_rows)))
    return min(max(PART_BYTES // width, PART_ROWS[0]), PART_ROWS[1])


def _take_part(
    source: DataSource, read: PartReader, chunk_store: ChunkStore, folder: Path, part: DatasetPart
) -> Chunks:
    """Read a part, and put its rows into the chunk store."""
    chunks = []
    # In a loop: after an error, a comprehension would keep the reader open, and its connection.
    for file in read(source, part):
        chunks.append(_store(file, chunk_store, folder))
    return tuple(chunks)


def _store(file: RowFile, chunk_store: ChunkStore, folder: Path) -> DataChunk:
    cid = cid_of_digest(hashlib.sha256(file.data).digest())
    if not chunk_store.has(cid):
        draft = folder / f".{token_hex(8)}"
        try:
            draft.write_bytes(file.data)
            chunk_store.take(cid, draft)
        finally:
            draft.unlink(missing_ok=True)
    return DataChunk(cid, file.rows, len(file.data))
