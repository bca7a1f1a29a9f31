"""Folders of blobs and of columns that a newer version of AIOS has written stay as they are."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from p2p_aios.errors import Outdated
from p2p_aios.storage import columns, pins
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.columns import ColumnStore


@pytest.mark.parametrize(
    ("store", "version", "table", "draft"),
    [
        (BlobStore, pins.VERSION, "pins.sqlite", "incoming/draft"),
        (ColumnStore, columns.VERSION, "columns.sqlite", ".a.map.draft"),
    ],
)
def test_a_newer_folder_is_refused(tmp_path: Path, store, version, table, draft) -> None:
    store(tmp_path).close()
    (tmp_path / draft).write_bytes(b"a newer version may need it")
    with closing(sqlite3.connect(tmp_path / table)) as database:
        database.execute(f"PRAGMA user_version = {version + 1}")
    before = (tmp_path / table).read_bytes()
    with pytest.raises(Outdated, match=r"store_too_new.*install a newer version of AIOS"):
        store(tmp_path)
    assert (tmp_path / table).read_bytes() == before
    assert (tmp_path / draft).exists()
