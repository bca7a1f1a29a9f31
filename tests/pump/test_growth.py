"""A dataset that grows gets each new row once, also after an interruption."""

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.pump import copying
from p2p_aios.tables.dataset import Consistency
from tests.pump.datasets import crash_points, pump, resume, rows_of, verify


def add(file: Path, *numbers: int | None) -> None:
    with closing(sqlite3.connect(file)) as database, database:
        database.execute("CREATE TABLE IF NOT EXISTS log (id INTEGER PRIMARY KEY, at TEXT)")
        rows = [(None if number is None else f"2024-{number:03}",) for number in numbers]
        database.executemany("INSERT INTO log (at) VALUES (?)", rows)


def test_a_dataset_grows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, out = tmp_path / "log.db", tmp_path / "out"
    add(file)
    assert pump(file, out, since="at").rows == 0
    add(file, *range(10), None)
    assert pump(file, out, since="at", part_rows=3).rows == 11
    assert pump(file, out, since="at").rows == 11
    add(file, *range(10, 20))

    with monkeypatch.context() as patch:
        take, turns = copying._take_part, []

        def broken(*given: Any) -> Any:
            turns.append(given)
            if len(turns) == 3:
                raise OSError(28, "No space left on device")
            return take(*given)

        patch.setattr(copying, "_take_part", broken)
        with pytest.raises(OSError, match="No space"):
            pump(file, out, since="at", part_rows=3)
    add(file, 20)  # This one comes with the next run.
    assert resume(out).rows == 21
    with closing(sqlite3.connect(file)) as database, database:
        database.execute("CREATE TABLE more (id INTEGER PRIMARY KEY, at TEXT)")
    with pytest.raises(Invalid, match=r"source_changed.*'more'.*--exclude"):
        pump(file, out, since="at")
    assert pump(file, out, since="at", include=("log",)).rows == 22
    made = pump(file, out, since="at", exclude=("more",))
    times = [at for _, at in rows_of(out, verify(out))]
    assert times.pop(10) is None
    assert times == [f"2024-{n:03}" for n in range(21)]
    assert made.consistency is Consistency.GROWN


@pytest.mark.slow
def test_a_kill_at_any_point_adds_each_row_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, out, copies = tmp_path / "log.db", tmp_path / "out", tmp_path / "copies"
    copies.mkdir()
    add(file, *range(6))
    pump(file, out, since="at", part_rows=3)
    add(file, *range(6, 20))
    with monkeypatch.context() as patch:
        crash_points(out, copies, patch)
        expected = pump(file, out, since="at", part_rows=3)
    killed = sorted(copies.iterdir())
    assert len(killed) > 15
    for folder in killed:
        made = resume(folder)
        assert (made.tables, made.consistency) == (expected.tables, Consistency.GROWN)


def test_a_sample_does_not_grow_past_rows_without_a_value(tmp_path: Path) -> None:
    file, out = tmp_path / "log.db", tmp_path / "out"
    add(file, *[None] * 200)
    assert 0 < pump(file, out, since="at", sample_ppm=500_000).rows < 200
    with pytest.raises(Invalid, match=r"pump_option_unfit.*without a value in 'at'"):
        pump(file, out, since="at", sample_ppm=500_000)


def test_only_a_dataset_with_a_mark_can_grow(tmp_path: Path) -> None:
    file = tmp_path / "log.db"
    add(file, 1)
    pump(file, tmp_path / "out")
    with pytest.raises(Invalid, match="dataset_exists"):
        pump(file, tmp_path / "out", since="at")
    with pytest.raises(Invalid, match=r"unknown_column.*'when'"):
        pump(file, tmp_path / "new", since="when")
