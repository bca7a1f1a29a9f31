"""`aios pump in` from SQLite: exact values, one state, and no loss after a crash at any point."""

import os
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.pump import copying, intake
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.copying import STOP
from p2p_aios.pump.inspection import look_at, verify_dataset
from p2p_aios.pump.journal import JOURNAL
from p2p_aios.tables.dataset import CHUNKS, MANIFEST, Consistency, read_manifest
from tests.pump.datasets import crash_points, pump, resume, rows_of, silent

ROWS = 40


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    """A database in which readers and writers do not wait for each other."""
    file = tmp_path / "shop.db"
    with closing(sqlite3.connect(file)) as database, database:
        database.execute("PRAGMA journal_mode = wal")
        database.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, item TEXT, price REAL)")
        rows = ((number, f"item {number}", number / 4) for number in range(ROWS))
        database.executemany("INSERT INTO orders VALUES (?, ?, ?)", rows)
    return file


def test_values_come_back_exactly(tmp_path: Path) -> None:
    file = tmp_path / "all.db"
    rows = [
        (2**63 - 1, 0.1, "ä\n'\"", b"\x00\xff", 7, None, "x"),
        (-(2**63), -1e300, "", b"", 2.5, None, None),
        (None, None, None, None, None, None, "2"),
    ]
    with sqlite3.connect(file) as database:
        database.execute('CREATE TABLE "a ""b" (i INT, r REAL, t TEXT, b BLOB, n NUMERIC, z, m)')
        database.executemany('INSERT INTO "a ""b" VALUES (?, ?, ?, ?, ?, ?, ?)', rows)
    dataset = pump(file, tmp_path / "out")
    assert rows_of(tmp_path / "out", dataset) == rows
    with closing(sqlite3.connect(file)) as database, database:
        database.execute('UPDATE "a ""b" SET n = 9007199254740993 WHERE n = 7')
    long = rows_of(tmp_path / "long", pump(file, tmp_path / "long"))
    assert [row[4] for row in long] == ["9007199254740993", "2.5", None]
    kinds = [column.kind for column in dataset.tables[0].columns]
    assert kinds == ["int64", "double", "string", "binary", "double", "string", "string"]


def test_a_value_of_another_type_is_no_silent_loss(shop: Path, tmp_path: Path) -> None:
    with sqlite3.connect(shop) as database:
        database.execute("UPDATE orders SET price = 'free' WHERE id = 39")
    with pytest.raises(Invalid, match=r"value_unfit.*'price'.*--text price"):
        pump(shop, tmp_path / "out")
    with closing(sqlite3.connect(shop)) as database, database:
        database.execute("UPDATE orders SET item = x'ff', price = 0 WHERE id = 39")
    with pytest.raises(Invalid, match=r"value_unfit.*'item'"):
        pump(shop, tmp_path / "raw")
    with closing(sqlite3.connect(shop)) as database, database:
        database.execute("UPDATE orders SET item = 'item 39', price = 'free' WHERE id = 39")
    dataset = pump(shop, tmp_path / "text", text=("price",))
    assert rows_of(tmp_path / "text", dataset)[-2:] == [
        (38, "item 38", "9.5"),
        (39, "item 39", "free"),
    ]


def test_all_parts_are_of_one_state(
    shop: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Somebody changes all rows before each part is read."""
    take = copying._take_part
    turns = []

    def disturbed(*given: Any) -> Any:
        with sqlite3.connect(shop) as database:
            database.execute("UPDATE orders SET price = price + 1, id = id + 1000")
        turns.append(given)
        return take(*given)

    before = sqlite3.connect(shop).execute("SELECT * FROM orders").fetchall()
    monkeypatch.setattr(copying, "_take_part", disturbed)
    dataset = pump(shop, tmp_path / "out", part_rows=7)
    assert len(turns) == 6
    assert rows_of(tmp_path / "out", dataset) == before
    assert dataset.consistency is Consistency.ONE_STATE


@pytest.mark.slow
def test_a_kill_at_any_point_loses_and_repeats_nothing(
    shop: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    whole, copies = tmp_path / "whole", tmp_path / "copies"
    copies.mkdir()
    with monkeypatch.context() as patch:
        crash_points(whole, copies, patch)
        expected = pump(shop, whole, part_rows=3)
    killed = sorted(copies.iterdir())
    assert len(killed) >= 50
    for number, folder in enumerate(killed):
        journal = folder / JOURNAL
        journal.write_bytes(journal.read_bytes() + b'["part", 0, 0, [{"cid'[: number % 20])
        made = resume(folder)
        assert (made.tables, made.consistency) == (expected.tables, Consistency.ONE_STATE)
        assert sorted(path.name for path in folder.iterdir()) == [CHUNKS, MANIFEST]
        assert len(list((folder / CHUNKS).iterdir())) == len(made.tables[0].chunks)


def test_the_manifest_says_that_the_database_changed_meanwhile(shop: Path, tmp_path: Path) -> None:
    out = tmp_path / "out"
    interrupt(shop, out)
    assert look_at(out).progress == "interrupted"
    assert 0 < look_at(out).dataset.rows < ROWS
    with sqlite3.connect(shop) as database:
        database.execute("INSERT INTO orders VALUES (99, 'late', 0)")
    made = resume(out)
    assert made.consistency is Consistency.SEVERAL_STATES
    assert [row[0] for row in rows_of(out, made)] == [*range(ROWS), 99]


def interrupt(shop: Path, out: Path) -> None:
    """Stop a pump as soon as some rows are done."""

    def report(done: int, _expected: int) -> None:
        if done:
            (out / STOP).touch()

    order = intake.PumpOrder(str(shop), part_rows=5)
    with pytest.raises(Unavailable, match="pump_stopped"):
        intake.start_intake(parse_place(str(shop)), order, out, 2, report)


def test_a_full_disk_stops_it_cleanly(
    shop: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    out, write = tmp_path / "out", Path.write_bytes
    written = []

    def fill(path: Path, data: bytes) -> int:
        written.append(path)
        if len(written) > 3:
            write(path, data[:10])
            raise OSError(28, os.strerror(28))
        return write(path, data)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "write_bytes", fill)
        with pytest.raises(OSError, match="No space left"):
            pump(shop, out, part_rows=5)
    assert not list(out.glob(".*"))
    assert look_at(out).dataset.rows == 15
    assert [row[0] for row in rows_of(out, resume(out))] == [*range(ROWS)]


def test_verify_finds_a_flipped_bit(shop: Path, tmp_path: Path) -> None:
    out = tmp_path / "out"
    made = pump(shop, out, part_rows=10)
    assert verify_dataset(out, silent) == made == read_manifest(out)
    chunk = next((out / CHUNKS).iterdir())
    data = bytearray(chunk.read_bytes())
    data[50] ^= 1
    chunk.write_bytes(data)
    with pytest.raises(Corrupt, match="chunk_damaged"):
        verify_dataset(out, silent)
    chunk.unlink()
    with pytest.raises(Invalid, match="chunk_missing"):
        verify_dataset(out, silent)


def test_a_folder_with_a_dataset_is_not_written_over(shop: Path, tmp_path: Path) -> None:
    with pytest.raises(Invalid, match="unknown_table"):
        pump(shop, tmp_path / "out", include=("nothing",))
    assert not (tmp_path / "out").exists()
    pump(shop, tmp_path / "out")
    with pytest.raises(Invalid, match=r"choose another folder$"):
        pump(shop, tmp_path / "out")
