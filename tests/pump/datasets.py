"""What tests do with datasets: make them, and read their rows."""

import os
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest

from p2p_aios.cli.pump.options import open_place
from p2p_aios.pump.chunk_store import FolderStore
from p2p_aios.pump.inspection import verify_dataset
from p2p_aios.pump.intake import resume_intake, start_intake
from p2p_aios.pump.journal import JOURNAL, open_journal
from p2p_aios.pump.order import PumpOrder
from p2p_aios.tables.dataset import CHUNKS, Dataset

PASSWORD = "correct/horse@battery:%41ä#?"
"""Of the databases."""


def silent(_done: int, _expected: int) -> None:
    """For a pump whose progress nobody watches."""


def pump(address: str | Path, folder: Path, **options: Any) -> Dataset:
    order = PumpOrder(str(address), **options)
    return start_intake(
        open_place(str(address), None, False, is_source=True), order, folder, 2, silent
    )


def resume(folder: Path) -> Dataset:
    order = open_journal(folder, is_read_only=True).plan.order
    return resume_intake(
        open_place(order.source, None, False, is_source=True), order, folder, 2, silent
    )


def verify(folder: Path) -> Dataset:
    return verify_dataset(folder, silent)


def rows_of(folder: Path, dataset: Dataset, table: int = 0) -> list[tuple[Any, ...]]:
    """All rows of a table, in the order of the chunks."""
    chunk_store = FolderStore(folder / CHUNKS)
    chunks = dataset.tables[table].chunks
    tables = [pq.read_table(chunk_store.fetch(chunk.cid)) for chunk in chunks]
    return [tuple(row.values()) for each in tables for row in each.to_pylist()]


def crash_points(folder: Path, copies: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Copy the folder whenever a file is about to be synced or renamed: so a kill leaves it."""
    lock = threading.Lock()

    def copying(call: Callable[..., Any]) -> Callable[..., Any]:
        def run(*given: Any, **named: Any) -> Any:
            with lock:
                if (folder / JOURNAL).exists():
                    copy = copies / f"{len(list(copies.iterdir())):03}"
                    (copy / CHUNKS).mkdir(parents=True)
                    # The journal first: a later chunk is only one that nobody knows of.
                    for path in (folder / JOURNAL, *folder.glob(f"{CHUNKS}/*"), *folder.glob("m*")):
                        shutil.copy(path, copy / path.relative_to(folder))
            return call(*given, **named)

        return run

    for name in ("fsync", "replace"):
        monkeypatch.setattr(os, name, copying(getattr(os, name)))
