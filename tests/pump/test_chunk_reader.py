"""The chunks of a dataset are parsed in a sandbox, and give the same rows as without one."""

import datetime as dt
import uuid
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.provenance.card import make_card
from p2p_aios.pump import chunk_reader
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.chunk_reader import open_chunk_reader
from p2p_aios.pump.chunk_store import FolderStore
from p2p_aios.pump.outlet import OutletOrder, write_out
from p2p_aios.sdk import Client
from p2p_aios.sdk.datasets import DatasetClient
from p2p_aios.system.sandbox.callfilter import is_available
from p2p_aios.tables.dataset import CHUNKS, read_manifest
from tests.pump.datasets import pump, silent, verify

pytestmark = pytest.mark.skipif(not is_available(), reason="needs seccomp")
ROWS = pa.table(
    {
        "id": [1, 2, None],
        "name": ["Ærø", "", None],
        "share": [0.1, -0.0, float("inf")],
        "price": [Decimal("1.50"), None, Decimal("-2.25")],
        "at": pa.array([dt.datetime(2020, 1, 2)] * 3, pa.timestamp("us", "Europe/Oslo")),
        "day": [dt.date(1, 1, 1), dt.date(9999, 12, 31), None],
        "raw": [b"\xff", b"", None],
        "kind": pa.array(["a", "b", "a"]).dictionary_encode(),
        "parts": [[1, None], [], None],
        "place": [{"x": 1, "y": "n"}, None, {"x": None, "y": ""}],
        "token": pa.array([uuid.UUID(int=7).bytes] * 3, pa.uuid()),
    }
)


@pytest.fixture
def dataset(tmp_path: Path) -> Path:
    pq.write_table(ROWS, tmp_path / "rows.parquet")
    pump(tmp_path / "rows.parquet", tmp_path / "set")
    return tmp_path / "set"


def write(dataset: Path, name: str, *, is_own: bool = False) -> Path:
    target = dataset.with_name(name)
    write_out(dataset, parse_place(str(target)), OutletOrder(), silent, is_own=is_own)
    return target


def forbid_parsing(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: Any, **__: Any) -> None:
        raise AssertionError("Parquet is parsed outside the sandbox")

    for name in ("ParquetFile", "read_metadata", "read_table", "read_schema"):
        monkeypatch.setattr(pq, name, refuse)


@pytest.mark.parametrize("suffix", ["parquet", "csv", "jsonl", "db"])
def test_a_target_gets_the_same_bytes_and_no_chunk_is_parsed_here(
    dataset: Path, suffix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = write(dataset, f"own.{suffix}", is_own=True).read_bytes()
    forbid_parsing(monkeypatch)
    assert write(dataset, f"fenced.{suffix}").read_bytes() == expected


async def test_checks_and_cards_parse_no_chunk_here_either(
    dataset: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (table,) = read_manifest(dataset).tables
    card = make_card(table, FolderStore(dataset / CHUNKS).fetch, ["kind"])
    forbid_parsing(monkeypatch)
    assert verify(dataset).rows == 3
    async with Client("http://127.0.0.1:1") as unused:
        datasets = DatasetClient(unused, KeyPair.from_secret(b"\1" * 32))
        assert await datasets.cards(dataset, ["kind"]) == (card,)


@pytest.mark.parametrize("is_own", [False, True])
def test_a_damaged_chunk_has_a_code_and_leaves_no_target(dataset: Path, is_own: bool) -> None:
    (chunk,) = (dataset / CHUNKS).iterdir()
    whole = chunk.read_bytes()
    pq.write_table(ROWS.select([0]), chunk)
    for data in (chunk.read_bytes(), b"", whole[:-20], whole[:40] + bytes(200) + whole[240:]):
        chunk.write_bytes(data)
        with pytest.raises(Corrupt, match="chunk_damaged"):
            write(dataset, "out.csv", is_own=is_own)
        assert not dataset.with_name("out.csv").exists()


def test_the_parser_is_fenced_and_its_end_is_an_error(dataset: Path) -> None:
    cid = read_manifest(dataset).tables[0].chunks[0].cid
    with open_chunk_reader(FolderStore(dataset / CHUNKS)) as reader:
        assert reader.read(cid).num_rows == 3
        assert reader.sandbox is not None
        process = reader.sandbox._process
        assert "Seccomp:\t2" in Path(f"/proc/{process.pid}/status").read_text()
        process.kill()
        with pytest.raises(Unavailable, match="sandbox_ended"):
            reader.read(cid)
    assert process.returncode is not None


def test_a_reply_is_bounded_and_checked(dataset: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    words, sink = pa.table({"word": ["abcdefgh"]}), pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, words.schema) as writer:
        writer.write_table(words)
    reply = sink.getvalue().to_pybytes()
    assert chunk_reader._check_rows(reply) == words
    assert chunk_reader._check_rows(reply.replace(b"abcd", b"\xff" * 4)) is None
    monkeypatch.setattr(chunk_reader, "ROWS_BYTES_MAX", 100)
    with pytest.raises(Unavailable, match="too long"):
        write(dataset, "out.csv")


def test_a_machine_without_a_sandbox_warns_and_writes(
    dataset: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(chunk_reader, "is_available", lambda: False)
    expected = write(dataset, "own.csv", is_own=True).read_bytes()
    assert "no sandbox" not in caplog.text
    assert write(dataset, "out.csv").read_bytes() == expected
    assert "no sandbox" in caplog.text
