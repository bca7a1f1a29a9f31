"""Looks without copying: how far a pump is, whether the chunks of a dataset are what its manifest
says, and how large a dataset would be."""

import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.codec.cid import matches
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.chunk_reader import ChunkReader, open_chunk_reader
from p2p_aios.pump.chunk_store import ChunkStore, FolderStore
from p2p_aios.pump.copying import STOP, describe, rows_per_part
from p2p_aios.pump.intake import is_busy
from p2p_aios.pump.journal import JOURNAL, open_journal
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.parts import encode_rows
from p2p_aios.pump.s3_store import journal_folder, open_prefix
from p2p_aios.pump.source import DataSource, open_source
from p2p_aios.tables.dataset import CHUNKS, DataChunk, Dataset, read_manifest
from p2p_aios.tables.s3 import is_s3

STOP_POLL_S: Final = 0.1
STOP_S_MAX: Final = 600.0


@dataclass(frozen=True, slots=True)
class PumpStatus:
    """How far a dataset is."""

    progress: str
    """`complete`, `running` or `interrupted`."""
    dataset: Dataset
    """What is done so far."""


def look_at(folder: Path) -> PumpStatus:
    """Raises Invalid(`dataset_missing`), Corrupt(`dataset_damaged`)."""
    if not (folder / JOURNAL).exists():
        return PumpStatus("complete", read_manifest(folder))
    progress = "running" if is_busy(folder) else "interrupted"
    journal = open_journal(folder, is_read_only=True)
    journal.close()
    return PumpStatus(progress, describe(journal))


def look_anywhere(dataset: Path, work: Path) -> PumpStatus:
    """As `look_at`, also for a prefix in S3. work: as for `journal_folder`."""
    folder = journal_folder(dataset, work)
    if not is_s3(dataset) or (folder / JOURNAL).exists():
        return look_at(folder)
    with open_prefix(dataset) as (folder, _):
        return look_at(folder)


def stop_pump(folder: Path) -> bool:
    """Ask a pump to stop, and wait until it has. Returns False if there was none.

    Raises Invalid(`dataset_missing`), Unavailable(`dataset_busy`).
    """
    if not folder.is_dir():
        raise Invalid("dataset_missing", f"there is no folder {folder}")
    if not is_busy(folder):
        return False
    (folder / STOP).touch()
    deadline = time.monotonic() + STOP_S_MAX
    while is_busy(folder):
        if time.monotonic() > deadline:
            raise Unavailable("dataset_busy", "the pump has not stopped yet: it reads a long part")
        time.sleep(STOP_POLL_S)
    (folder / STOP).unlink(missing_ok=True)
    return True


def verify_dataset(
    folder: Path, report: Callable[[int, int], None], chunk_store: ChunkStore | None = None
) -> Dataset:
    """Read every chunk, and compare it with the manifest.

    report: gets the rows that were checked, and the rows of the dataset. chunk_store: where the
    chunks are, if not in the folder.

    Raises Invalid: `dataset_missing`, `chunk_missing`; Corrupt: `dataset_damaged`, `chunk_damaged`;
    Unavailable(`sandbox_ended`).
    """
    dataset = read_manifest(folder)
    chunk_store = chunk_store or FolderStore(folder / CHUNKS)
    done = 0
    with open_chunk_reader(chunk_store) as reader:
        for table in dataset.tables:
            for chunk in table.chunks:
                _check(reader, chunk, [column.name for column in table.columns])
                done += chunk.rows
                report(done, dataset.rows)
    return dataset


def _check(reader: ChunkReader, chunk: DataChunk, names: list[str]) -> None:
    path = reader.chunk_store.fetch(chunk.cid)
    if not matches(chunk.cid, data := path.read_bytes()):
        raise Corrupt("chunk_damaged", f"{path} is damaged: copy the dataset again")
    if reader.outline(data) != [chunk.rows, names]:
        raise Corrupt("chunk_damaged", f"{path} does not hold the rows that the manifest says")


@dataclass(frozen=True, slots=True)
class PumpEstimate:
    """What a pump would find in a table."""

    table: str
    rows: int
    bytes: int
    """Size of the compressed files."""
    seconds: float
    """With one reader."""


def estimate_pump(place: DataAddress, order: PumpOrder) -> Iterator[PumpEstimate]:
    """Read the first part of each table, and conclude from it. Raises as `open_source`."""
    with closing(open_source(place, order, 1)) as source:
        for number in range(len(source.tables)):
            yield _estimate(source, number, order.part_rows)


def _estimate(source: DataSource, number: int, part_rows: int) -> PumpEstimate:
    rows = source.guess_rows(number)
    end = source.next_bound(number, None, part_rows or rows_per_part(source.sample(number)))
    start = time.perf_counter()
    known = size = 0
    for piece in source.read(number, None, end):
        known, size = known + piece.num_rows, size + len(encode_rows(piece))
    seconds = time.perf_counter() - start
    if end is None:
        rows = known
    share = rows / max(1, known)
    return PumpEstimate(source.tables[number].title, rows, round(size * share), seconds * share)
