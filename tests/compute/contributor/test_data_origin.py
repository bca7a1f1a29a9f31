"""Datasets as data of a contributor: from a folder, or through a grant, read by another process."""

import json
import sqlite3
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import trio

from compute.contributor.data import origin as origins
from compute.contributor.data.origin import DataOrigin, open_chunks
from compute.contributor.data.own_rows import load_data, open_rows
from compute.contributor.data.tables import TableUse, choose_features, choose_table, read_rows
from compute.models.local_data import LocalData
from p2p_aios.cli.worker.options import parse_data
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable
from p2p_aios.pump.chunk_store import FolderStore
from p2p_aios.pump.network_store import OBJECTS
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.storage.objects.decoding import read_label
from p2p_aios.storage.objects.encoding import ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys, wrap
from p2p_aios.storage.objects.packing import PackedFolder
from p2p_aios.storage.objects.transfer import put_object
from p2p_aios.tables.dataset import CHUNKS, read_manifest, write_manifest
from p2p_aios.types.grants import Grant, GrantFile, RevokeGrants
from tests.pump.datasets import pump
from tests.rpc.serving import serving
from tests.rpc.test_openrpc import FILE
from tests.rpc.test_rpc_sign_in import TOKEN
from tests.rpc.test_rpc_tls import secured
from tests.rpc.world import ALICE

OWNER, READER, STRANGER = (KeyPair.from_secret(bytes([number]) * 32) for number in (1, 2, 3))
USE = TableUse(label="c", left_out=("d",))
ROWS = [(1, 0.5, 7, "sick", 2), (2, -1.5, 8, "healthy", 0), (3, 2.0, 9, "sick", 1)]


def make_dataset(folder: Path, rows: Sequence[tuple[Any, ...]] = ROWS) -> Path:
    """A table with a key, two features, and two columns that can be labels. Parts of two rows."""
    database = sqlite3.connect(folder / "clinic.db")
    database.execute("create table visits (id integer primary key, a real, b int, c text, d int)")
    database.executemany("insert into visits values (?, ?, ?, ?, ?)", rows)
    database.commit()
    database.close()
    made = pump(folder / "clinic.db", folder / "clinic", part_rows=2)
    assert len(made.tables[0].chunks) == 2
    return folder / "clinic"


async def read_again(rows, is_thorough=False):
    return await trio.to_thread.run_sync(partial(rows.read_again, is_thorough=is_thorough))


async def test_a_grant_gives_the_rows_of_the_folder(tmp_path: Path) -> None:
    folder = make_dataset(tmp_path)
    async with serving() as served, Client(served.url) as client:
        encoder = ObjectEncoder(OwnerKeys(ALICE), ErasureCode(2, 4))
        packed = PackedFolder(folder, encoder.segment_bytes)
        stored = await put_object(NodeStore(client), encoder, packed, "clinic", packed.files)
        (deal,) = await served.backend.act((ALICE, replace(FILE, map=stored.cid)))
        key = read_label(OwnerKeys(ALICE), stored.map.label).key
        grant = Grant(READER.public_key, wrap(key, READER.public_key))
        await served.backend.act((ALICE, GrantFile(deal, (grant,))))
        granted = DataOrigin(parse_data(format_cid(stored.cid)), USE, served.url)
        check_rows((rows := await open_rows(granted, READER)).plain())
        check_rows(await load_data(granted, ALICE))
        with pytest.raises(Invalid, match="object_locked") as refused:
            await load_data(granted, STRANGER)
        assert refused.value.has(Trait.EARLY), "a worker waits for the grant"
        assert await read_again(rows, is_thorough=True) is rows
        await served.backend.act((ALICE, RevokeGrants(deal, (READER.public_key,))))
        with pytest.raises(Unavailable, match="has not granted"):
            await read_again(rows, is_thorough=True)


async def test_chunks_on_the_network_open_with_the_key_of_their_owner(tmp_path: Path) -> None:
    folder = make_dataset(tmp_path)
    async with serving() as served, Client(served.url) as client:
        for chunk in (folder / "chunks").iterdir():
            encoder = ObjectEncoder(OwnerKeys(OWNER), ErasureCode(2, 4))
            with chunk.open("rb") as file:
                stored = await put_object(NodeStore(client), encoder, file, "chunk.parquet")
            with (folder / OBJECTS).open("a") as index:
                index.write(json.dumps([chunk.stem, format_cid(stored.cid)]) + "\n")
            chunk.unlink()
        origin = DataOrigin(folder, USE, served.url)
        check_rows(await load_data(origin, OWNER))
        with pytest.raises(Invalid, match="object_locked"):
            await open_chunks(folder, origin, STRANGER)


def read_here(folder: Path, use: TableUse) -> LocalData:
    """As in the sandbox, but in this process."""
    table = choose_table(read_manifest(folder), use.table)
    data = LocalData(
        np.zeros((table.rows, len(choose_features(table, use))), np.float32),
        np.zeros(table.rows, np.int64),
    )
    read_rows(table, use, lambda chunk: FolderStore(folder / CHUNKS).fetch(chunk.cid), data)
    return data


async def test_a_dataset_takes_no_more_memory_than_allowed(tmp_path: Path) -> None:
    """Three rows: two features of 4 bytes, and a class number of 8."""
    folder = make_dataset(tmp_path)
    use = replace(USE, classes=("healthy", "sick"))
    check_rows(await load_data(DataOrigin(folder, use, "", bytes_max=48), STRANGER))
    with pytest.raises(Invalid, match=r"data_too_large: 3 rows with 2 features .* see --memory"):
        await load_data(DataOrigin(folder, USE, "", bytes_max=47), STRANGER)


@pytest.mark.parametrize("rows", [1, 3])
def test_a_manifest_cannot_lie_about_its_rows(tmp_path: Path, rows: int) -> None:
    """The memory for the rows has the size that it says."""
    folder = make_dataset(tmp_path)
    dataset = read_manifest(folder)
    (table,) = dataset.tables
    chunks = (replace(table.chunks[0], rows=rows), *table.chunks[1:])
    write_manifest(folder, replace(dataset, tables=(replace(table, chunks=chunks),)))
    with pytest.raises(Corrupt, match="dataset_damaged"):
        read_here(folder, USE)


def check_rows(data: LocalData) -> None:
    assert data.x.dtype == np.float32
    assert data.x.tolist() == [[0.5, 7], [-1.5, 8], [2, 9]], "the key is no feature"
    assert data.y.tolist() == [1, 0, 1], "healthy, sick"


@pytest.mark.parametrize(
    ("use", "classes"),
    [
        (TableUse(label="d", left_out=("c",)), [2, 0, 1]),
        (TableUse(label="b", left_out=("c",)), [7, 8, 9]),
        (TableUse(label="c", classes=("sick", "unknown", "healthy")), [0, 2, 0]),
        (TableUse(label="d", left_out=("c",), classes=("2", "1", "0")), [0, 2, 1]),
        (TableUse(table="visits", label="c"), [1, 0, 1]),
    ],
)
def test_labels_become_class_numbers(tmp_path: Path, use: TableUse, classes: list[int]) -> None:
    folder = make_dataset(tmp_path)
    assert read_here(folder, use).y.tolist() == classes


def test_negative_numbers_are_numbered_in_their_order(tmp_path: Path) -> None:
    folder = make_dataset(tmp_path, [(1, 0, 0, "", 1), (2, 0, 0, "", -1), (3, 0, 0, "", 1)])
    use = TableUse(label="d", left_out=("c",))
    assert read_here(folder, use).y.tolist() == [1, 0, 1]


@pytest.mark.parametrize(
    ("use", "told"),
    [
        (TableUse(), "with --label: one of id, a, b, c, d"),
        (TableUse(label="d"), "'c' is string, and a model needs numbers: .* --leave-out c"),
        (TableUse(label="a", left_out=("c",)), "'a' has fractions"),
        (TableUse(label="c", classes=("sick",)), "value that no --class names"),
        (TableUse(label="c", left_out=("e",)), "no column 'e'"),
        (TableUse(table="other", label="c"), "with --table: visits"),
    ],
)
def test_the_owner_learns_what_does_not_fit(tmp_path: Path, use: TableUse, told: str) -> None:
    folder = make_dataset(tmp_path)
    with pytest.raises(Invalid, match=f"data_malformed: .*{told}"):
        read_here(folder, use)


@pytest.mark.parametrize("place", [1, 3])
def test_missing_values_are_refused(tmp_path: Path, place: int) -> None:
    hole = list(ROWS[2])
    hole[place] = None
    folder = make_dataset(tmp_path, [*ROWS[:2], tuple(hole)])
    with pytest.raises(Invalid, match=f"'{'abc'[place - 1]}' has missing values"):
        read_here(folder, TableUse(label="c"))


async def test_the_reader_of_a_dataset_gets_the_authority_and_a_token_but_no_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    orders, ask_child = [], origins.ask_child

    async def listen(command, order, **options):
        orders.append(order)
        return await ask_child(command, order, **options)

    monkeypatch.setattr(origins, "ask_child", listen)
    config = secured(tmp_path / "tls")
    ca_file = Path(config.tls_certificate)
    async with serving(config) as served, Client(served.url, TOKEN, ca_file=ca_file) as client:
        encoder = ObjectEncoder(OwnerKeys(ALICE), ErasureCode(2, 4))
        packed = PackedFolder(make_dataset(tmp_path), encoder.segment_bytes)
        stored = await put_object(NodeStore(client), encoder, packed, "clinic", packed.files)
        check_rows(await load_data(DataOrigin(stored.cid, USE, served.url, ca_file=ca_file), ALICE))
    (order,) = orders
    assert order["token"] not in (None, TOKEN)
    assert ALICE.secret.hex() not in json.dumps(order)
