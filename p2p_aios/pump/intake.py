"""Copies tables into a dataset: `aios pump in`.

1. The source opens one state of its database. All parts are read from it.
2. Each table is divided into ranges of its key. Several threads read ranges, and write their rows
   as Parquet files that are named by their content.
3. The journal notes each range when its files are safe on disk.
4. When all ranges are done, their rows are counted against the source. Then the manifest
   is written, and the journal is removed.

After any interruption, `resume_intake` goes on with the ranges that the journal does not have. If
the database is still in the same state, the dataset is as if nothing had happened. Otherwise the
manifest says that there are several states. Tables without a lasting key are then read again as a
whole.
"""

import hashlib
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING, Final, cast

from p2p_aios.codec.cid import cid_of_digest
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.dataset import (
    MANIFEST,
    VERSION,
    Consistency,
    DataChunk,
    Dataset,
    DataTable,
    read_manifest,
    write_manifest,
)
from p2p_aios.pump.growth import GrowingSource, join_datasets, next_window, same_window
from p2p_aios.pump.journal import JOURNAL, PumpJournal, PumpPlan, create_journal, open_journal
from p2p_aios.pump.parts import DatasetPart, PartReader, RowFile, files_of, read_part
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.shelf import Shelf, ShelfFolder
from p2p_aios.pump.source import DataSource, PumpOrder
from p2p_aios.pump.veil import open_veiled_source
from p2p_aios.system.files import sync_folder
from p2p_aios.system.locks import try_lock
from p2p_aios.tables.dataset import CHUNKS as CHUNKS
from p2p_aios.tables.names import listed, quoted
from p2p_aios.units import Millis

if TYPE_CHECKING:
    import pyarrow as pa

STOP: Final = "stop"
"""While this file exists, a pump stops after the parts that it is reading."""
PART_BYTES: Final = 16 << 20
"""Size of a part in memory."""
PART_ROWS: Final = (1_000, 1_000_000)
UNFINISHED: Final = "unfinished"
"""A detail of an error: the folder in which `resume_intake` can go on."""
Chunks = tuple[DataChunk, ...]
RowReport = Callable[[int, int], None]
"""Gets the rows that are done, and about how many there are."""


class SourceChanged(Invalid):
    """The source has other tables or columns than the dataset."""


def start_intake(
    place: DataPlace,
    order: PumpOrder,
    folder: Path,
    readers: int,
    report: RowReport,
    hash_key: str = "",
    shelf: Shelf | None = None,
    read: PartReader = read_part,
) -> Dataset:
    """Copy tables into a new dataset.

    hash_key: for the hashes of hidden values. shelf: for the chunks, instead of the folder. read:
    reads parts, perhaps on other machines.

    Raises Invalid(`dataset_exists`), Unavailable: `dataset_busy`, `pump_stopped`; as
    `open_veiled_source`; and OSError.
    """
    with _making(folder), _holding(folder):
        known = _find_grown(folder, order)
        source = open_veiled_source(place, order, readers, hash_key, known)
        try:
            tables = _described(source.tables, order)
            if known:
                _refuse_more(known, tables)
                _compare(known, tables, _shape)
            plan = PumpPlan(order, source.dialect, source.is_protected, tables, source.left_out)
            journal = create_journal(folder, plan)
            try:
                return _run(source, read, journal, folder, shelf, report)
            except AiosError as fault:
                if isinstance(fault, Invalid) and not journal.rows:
                    # Nothing is lost, and the folder is free for an attempt with other options.
                    journal.remove()
                else:
                    fault.details[UNFINISHED] = str(folder)
                raise
            finally:
                journal.close()
        finally:
            source.close()


def resume_intake(
    place: DataPlace,
    order: PumpOrder,
    folder: Path,
    readers: int,
    report: RowReport,
    hash_key: str = "",
    shelf: Shelf | None = None,
    read: PartReader = read_part,
) -> Dataset:
    """Go on with a dataset that is not complete. Raises as `start_intake`, and Invalid:
    `dataset_missing`, `source_changed`; Corrupt(`dataset_damaged`)."""
    with _holding(folder), ExitStack() as opened:
        journal = opened.enter_context(closing(open_journal(folder)))
        planned = journal.plan.tables
        source = open_veiled_source(place, order, readers, hash_key, same_window(planned))
        opened.callback(source.close)
        is_veiled = bool(order.masked)
        _compare(planned, _described(source.tables, order), _shape if is_veiled else _division)
        try:
            return _run(source, read, journal, folder, shelf, report)
        except AiosError as fault:
            fault.details[UNFINISHED] = str(folder)
            raise


def _find_grown(folder: Path, order: PumpOrder) -> tuple[DataTable, ...]:
    """Tables of a dataset that can grow; none for a new dataset. Raises Invalid."""
    has_manifest = (folder / MANIFEST).exists()
    if not has_manifest and not (folder / JOURNAL).exists():
        return ()
    if has_manifest and not (folder / JOURNAL).exists() and order.since:
        dataset = read_manifest(folder)
        if all(table.grown_to or not table.chunks for table in dataset.tables):
            return next_window(dataset)
    is_complete = not (folder / JOURNAL).exists()
    further = "" if is_complete else ", or go on with `aios pump resume`"
    raise Invalid(
        "dataset_exists", f"{folder} already holds a dataset: choose another folder{further}"
    )


def _shape(table: DataTable) -> object:
    """What must be the same for all chunks of a table."""
    return [(column.name, column.kind, column.origin) for column in table.columns]


def _division(table: DataTable) -> object:
    """What must be the same for the bounds of its parts, too."""
    return _shape(table), table.key, [rule for rule in table.constraints if "UNIQUE" in rule]


def _refuse_more(known: Sequence[DataTable], now: Sequence[DataTable]) -> None:
    """For a dataset that grows. Raises Invalid(`source_changed`)."""
    titles = {table.title for table in known}
    if more := [table.title for table in now if table.title not in titles]:
        raise Invalid(
            "source_changed",
            f"the dataset cannot get more tables ({listed(more)}): leave them out with --exclude, "
            "or name its own with --include",
        )


def _compare(
    before: Sequence[DataTable], now: Sequence[DataTable], trait: Callable[[DataTable], object]
) -> None:
    """Raises Invalid(`source_changed`)."""
    old, new = ({table.title: trait(table) for table in tables} for tables in (before, now))
    if list(old.items()) != list(new.items()):
        changed = [title for title in {**old, **new} if old.get(title) != new.get(title)]
        raise SourceChanged(
            "source_changed",
            "the tables or their columns are not the same as at the beginning "
            f"({listed(changed) or 'their order'}): start again in another folder",
        )


def _described(tables: Sequence[DataTable], order: PumpOrder) -> tuple[DataTable, ...]:
    """The tables as the manifest describes them."""
    if order.content != "data":
        return tuple(tables)
    bare = (tuple(replace(each, comment="") for each in table.columns) for table in tables)
    return tuple(
        replace(table, comment="", constraints=(), columns=columns)
        for table, columns in zip(tables, bare, strict=True)
    )


@contextmanager
def _making(folder: Path) -> Iterator[None]:
    """Make the folder of a dataset. If nothing comes into it, it disappears again."""
    is_new = not folder.exists()
    folder.mkdir(0o700, parents=True, exist_ok=True)
    (folder / CHUNKS).mkdir(exist_ok=True)
    try:
        yield
    finally:
        if is_new and [each.name for each in folder.iterdir()] == [CHUNKS]:
            shutil.rmtree(folder)


@contextmanager
def _holding(folder: Path) -> Iterator[None]:
    """Keeps other pumps out of the folder."""
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if not try_lock(handle, folder):
            raise Unavailable("dataset_busy", f"another pump is working in {folder}")
        (folder / STOP).unlink(missing_ok=True)
        yield
    finally:
        os.close(handle)


def is_busy(folder: Path) -> bool:
    """Whether a pump is working in the folder."""
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        return not try_lock(handle, folder)
    finally:
        os.close(handle)


def _run(
    source: DataSource,
    read: PartReader,
    journal: PumpJournal,
    folder: Path,
    shelf: Shelf | None,
    report: RowReport,
) -> Dataset:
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
    shelf = shelf or ShelfFolder(folder / CHUNKS)
    take = partial(_take_part, source, read, shelf, folder)
    _read_parts(source, journal, take, folder, report)
    if journal.plan.order.content != "metadata":
        for number in countable:
            _check_count(source, journal, number)
        if journal.plan.order.since and (folder / MANIFEST).exists():
            _catch_up(cast(GrowingSource, source), journal, shelf, folder)
    dataset = describe(journal)
    if not source.is_protected:
        dataset = replace(dataset, consistency=Consistency.UNPROTECTED)
    if journal.plan.order.since and (folder / MANIFEST).exists():
        dataset = join_datasets(read_manifest(folder), dataset)
    dataset = replace(dataset, definitions=source.definitions)
    kept = {chunk.cid for table in dataset.tables for chunk in table.chunks}
    for cid in shelf.held():
        if cid not in kept:
            shelf.drop(cid)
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


def _catch_up(source: GrowingSource, journal: PumpJournal, shelf: Shelf, folder: Path) -> None:
    """Add the late rows of each table, as one more part after its ranges."""
    from p2p_aios.pump.late_rows import read_late_rows

    order = journal.plan.order
    if order.sample_ppm < 1_000_000:  # Most rows are missing on purpose.
        return
    for number, earlier in enumerate(read_manifest(folder).tables):
        part = len(journal.tables[number].bounds)
        if source.tables[number].grown_from and part not in journal.tables[number].parts:
            chunks: list[DataChunk] = []
            for rows in read_late_rows(source, number, order.since, earlier.chunks, shelf):
                chunks += (_store(file, shelf, folder) for file in files_of(rows))
            journal.finish(number, part, tuple(chunks))


def describe(journal: PumpJournal) -> Dataset:
    """The manifest for the parts that are done."""
    pairs = zip(journal.plan.tables, journal.tables, strict=True)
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
    source: DataSource, read: PartReader, shelf: Shelf, folder: Path, part: DatasetPart
) -> Chunks:
    """Read a part, and put its rows on the shelf."""
    chunks = []
    # In a loop: after an error, a comprehension would keep the reader open, and its connection.
    for file in read(source, part):
        chunks.append(_store(file, shelf, folder))
    return tuple(chunks)


def _store(file: RowFile, shelf: Shelf, folder: Path) -> DataChunk:
    cid = cid_of_digest(hashlib.sha256(file.data).digest())
    if not shelf.has(cid):
        draft = folder / f".{token_hex(8)}"
        try:
            draft.write_bytes(file.data)
            shelf.take(cid, draft)
        finally:
            draft.unlink(missing_ok=True)
    return DataChunk(cid, file.rows, len(file.data))
