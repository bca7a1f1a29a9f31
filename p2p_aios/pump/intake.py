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

import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.chunk_store import ChunkStore
from p2p_aios.pump.copying import STOP, RowReport, copy_parts
from p2p_aios.pump.growth import next_window, same_window
from p2p_aios.pump.journal import JOURNAL, PumpPlan, create_journal, open_journal
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.parts import PartReader, read_part
from p2p_aios.pump.redaction import open_redacted_source
from p2p_aios.system.files import try_lock
from p2p_aios.tables.dataset import CHUNKS, MANIFEST, Dataset, DataTable, read_manifest
from p2p_aios.tables.names import listed
from p2p_aios.tables.s3 import is_s3

UNFINISHED: Final = "unfinished"
"""A detail of an error: the folder in which `resume_intake` can go on."""


class SourceChanged(Invalid):
    """The source has other tables or columns than the dataset."""


def start_intake(
    place: DataAddress,
    order: PumpOrder,
    folder: Path,
    readers: int,
    report: RowReport,
    hash_key: str = "",
    chunk_store: ChunkStore | None = None,
    read: PartReader = read_part,
) -> Dataset:
    """Copy tables into a new dataset.

    hash_key: for the hashes of hidden values. chunk_store: for the chunks, instead of the folder.
    read: reads parts, perhaps on other machines.

    Raises Invalid(`dataset_exists`), Unavailable: `dataset_busy`, `pump_stopped`; as
    `open_redacted_source`; and OSError.
    """
    with _making(folder), holding(folder):
        known = _find_grown(folder, order)
        with closing(open_redacted_source(place, order, readers, hash_key, known)) as source:
            tables = _described(source.tables, order)
            if known:
                _refuse_more(known, tables)
                _compare(known, tables, _shape)
            plan = PumpPlan(order, source.dialect, source.is_protected, tables, source.left_out)
            journal = create_journal(folder, plan)
            try:
                return copy_parts(source, read, journal, folder, chunk_store, report)
            except AiosError as fault:
                if isinstance(fault, Invalid) and not journal.rows:
                    # Nothing is lost, and the folder is free for an attempt with other options.
                    journal.remove()
                else:
                    fault.details[UNFINISHED] = str(folder)
                raise
            finally:
                journal.close()


def resume_intake(
    place: DataAddress,
    order: PumpOrder,
    folder: Path,
    readers: int,
    report: RowReport,
    hash_key: str = "",
    chunk_store: ChunkStore | None = None,
    read: PartReader = read_part,
) -> Dataset:
    """Go on with a dataset that is not complete. Raises as `start_intake`, and Invalid:
    `dataset_missing`, `source_changed`; Corrupt(`dataset_damaged`)."""
    with holding(folder), ExitStack() as opened:
        journal = opened.enter_context(closing(open_journal(folder)))
        planned = journal.plan.tables
        source = open_redacted_source(place, order, readers, hash_key, same_window(planned))
        opened.callback(source.close)
        is_redacted = bool(order.masked)
        _compare(planned, _described(source.tables, order), _shape if is_redacted else _division)
        try:
            return copy_parts(source, read, journal, folder, chunk_store, report)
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
    if is_s3(folder):
        raise Invalid("data_address_wrong", "only `aios pump in` can make a dataset in S3")
    is_new = not folder.exists()
    folder.mkdir(0o700, parents=True, exist_ok=True)
    (folder / CHUNKS).mkdir(exist_ok=True)
    try:
        yield
    finally:
        if is_new and [each.name for each in folder.iterdir()] == [CHUNKS]:
            shutil.rmtree(folder)


@contextmanager
def holding(folder: Path) -> Iterator[None]:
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
