"""`aios pump out` writes into SQLite what came from it, once, also after an interruption."""

import json
import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.cli.main import main
from p2p_aios.cli.pump.options import open_place
from p2p_aios.errors import Invalid
from p2p_aios.pump import copying, outlet
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.inspection import estimate_pump
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.outlet import IfExists, OutletOrder, open_target, write_out
from p2p_aios.pump.reading.lookout import gave_way
from tests.pump.datasets import pump, rows_of, silent

ROWS = [(number, f"é'{number}", number / 3, bytes([number]), None) for number in range(30)]


@pytest.fixture
def database(tmp_path: Path) -> Path:
    with closing(sqlite3.connect(tmp_path / "from.db")) as database, database:
        database.execute(
            "CREATE TABLE things (id INTEGER PRIMARY KEY, word VARCHAR(9) NOT NULL, share REAL, "
            "raw BLOB, none TEXT)"
        )
        database.executemany("INSERT INTO things VALUES (?, ?, ?, ?, ?)", ROWS)
    return tmp_path / "from.db"


@pytest.fixture
def dataset(database: Path, tmp_path: Path) -> Path:
    pump(database, tmp_path / "set", part_rows=5)
    return tmp_path / "set"


def write(dataset: Path, target: Path, if_exists: IfExists = IfExists.REFUSE, **more: Any) -> None:
    write_out(dataset, parse_place(str(target)), OutletOrder(if_exists=if_exists, **more), silent)


def read(target: Path, sql: str = "SELECT * FROM things ORDER BY id") -> Sequence[Any]:
    with closing(sqlite3.connect(target)) as database:
        return database.execute(sql).fetchall()


def test_a_table_comes_back_as_it_was(dataset: Path, tmp_path: Path) -> None:
    target = tmp_path / "to.db"
    write(dataset, target)
    assert read(target) == ROWS
    columns = "SELECT name, type, \"notnull\", pk FROM pragma_table_info('things')"
    assert read(target, columns) == read(tmp_path / "from.db", columns)
    assert read(target, "SELECT name FROM sqlite_schema") == [("things",)]


def test_a_table_that_exists(dataset: Path, tmp_path: Path) -> None:
    target = tmp_path / "to.db"
    write(dataset, target, is_empty=True)
    assert read(target) == []
    with pytest.raises(Invalid, match="table_exists"):
        write(dataset, target)
    write(dataset, target, IfExists.SKIP)
    assert read(target) == []
    write(dataset, target, IfExists.APPEND)
    assert read(target) == ROWS
    write(dataset, target, IfExists.REPLACE)
    assert read(target) == ROWS


def test_a_file_that_was_not_there_is_not_left_behind(dataset: Path, tmp_path: Path) -> None:
    next(dataset.glob("chunks/*")).unlink()
    with pytest.raises(Invalid, match="chunk_missing"):
        write(dataset, tmp_path / "to.db")
    assert not list(tmp_path.glob("to.db*"))


def test_a_copy_goes_on_and_leaves_nothing_behind(
    database: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Any
) -> None:
    """The reading is stopped once, and the writing is stopped once."""
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    command = ["pump", "copy", str(database), str(tmp_path / "to.db"), "--json"]
    for module, name in ((copying, "_take_part"), (outlet, "read_chunk")):
        call, turns = getattr(module, name), []

        def broken(*given: Any, call: Any = call, turns: list[Any] = turns) -> Any:
            turns.append(given)
            if len(turns) == 3:
                raise OSError(28, "No space left on device")
            return call(*given)

        with monkeypatch.context() as patch:
            patch.setattr(module, name, broken)
            assert main([*command, "--part-rows", "5"]) == 3
        assert json.loads(capsys.readouterr().out)["error"]["code"] == "disk_full"
    assert main([*command, "--part-rows", "5"]) == 0
    assert json.loads(capsys.readouterr().out)["rows"] == 30
    assert read(tmp_path / "to.db") == ROWS
    assert list((tmp_path / "home" / "pump").iterdir()) == []


def test_an_estimate_is_near(database: Path) -> None:
    order = PumpOrder(str(database), part_rows=10)
    (found,) = estimate_pump(parse_place(order.source), order)
    assert (found.table, found.rows) == ("things", 30)
    assert 0 < found.seconds < 5
    assert found.bytes > 1000


def test_new_names_and_options_from_a_file(dataset: Path, tmp_path: Path) -> None:
    (tmp_path / "names.toml").write_text(
        'rename-table = ["things=stuff"]\nrename-column = ["things.id=number", "word=text"]\n'
    )
    command = ["pump", "out", str(dataset), str(tmp_path / "to.db")]
    assert main([*command, "--options", str(tmp_path / "names.toml")]) == 0
    columns = "SELECT name FROM pragma_table_info('stuff')"
    assert read(tmp_path / "to.db", columns) == [
        (n,) for n in ("number", "text", "share", "raw", "none")
    ]
    assert read(tmp_path / "to.db", "SELECT * FROM stuff ORDER BY number") == ROWS
    assert main([*command, "--rename-column", "nothing=x"]) == 1
    (tmp_path / "names.toml").write_text("rename = 1")
    assert main([*command, "--options", str(tmp_path / "names.toml")]) == 1


COMPUTED = "(id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED)"


@pytest.mark.parametrize(
    "kind",
    ["sqlite", *(pytest.param(each, marks=pytest.mark.slow) for each in ("postgres", "mariadb"))],
)
def test_a_table_computes_its_own_columns(
    request: pytest.FixtureRequest, tmp_path: Path, kind: str
) -> None:
    target = str(tmp_path / "t.db") if kind == "sqlite" else request.getfixturevalue(kind)
    place = open_place(target, None, False)
    there = open_target(place)
    there.ask(f"CREATE TABLE t {COMPUTED}")
    there.ask("INSERT INTO t (id) VALUES (3)")
    made = pump(target, tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [(3, 6)]
    there.ask("DELETE FROM t")
    write_out(tmp_path / "out", place, OutletOrder(if_exists=IfExists.APPEND), silent)
    assert [tuple(map(int, row)) for row in there.ask("SELECT * FROM t")] == [(3, 6)]
    there.close()


def test_a_refused_copy_does_not_keep_its_rows_for_the_next_one(tmp_path, monkeypatch):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    source, target = tmp_path / "t.csv", tmp_path / "to.db"
    command = ["pump", "copy", str(source), str(target)]
    source.write_text("n,name\n1,a\n")
    assert [main(command), main(command)] == [0, 1]
    source.write_text("n,name\n2,b\n")
    assert main([*command, "--if-exists", "replace"]) == 0
    with closing(sqlite3.connect(target)) as database:
        assert database.execute("SELECT * FROM t").fetchall() == [(2, "b")]


def test_an_interrupted_copy_starts_anew_if_columns_have_changed(database, tmp_path, monkeypatch):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    command = ["pump", "copy", str(database), str(tmp_path / "to.db")]

    def busy(*_given):
        raise gave_way("things")

    with monkeypatch.context() as patch:
        patch.setattr(copying, "_take_part", busy)
        assert main(command) != 0
    read(database, "ALTER TABLE things ADD COLUMN more TEXT")
    assert main(command) == 0
    assert read(tmp_path / "to.db") == [(*row, None) for row in ROWS]
