"""`aios pump`: with --network, the rows are on the node, encrypted, and come back."""

import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import trio

from p2p_aios.cli.pump.commands import _open_chunks
from p2p_aios.cli.shell.storage_access import Owning
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.inspection import verify_dataset
from p2p_aios.pump.intake import start_intake
from p2p_aios.pump.network_store import OBJECTS
from p2p_aios.pump.order import PumpOrder
from p2p_aios.sdk.storage import deals
from p2p_aios.sdk.storage.deals import find_deals
from tests.cli.conftest import Node, Run
from tests.cli.test_storage_deals import BLOCK_S, open_market
from tests.pump.datasets import silent
from tests.rpc.world import ALICE


def test_rows_on_the_network_come_back(
    run: Run, node: Node, keys: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert keys
    assert node.url
    monkeypatch.setenv("AIOS_KEY", "alice")
    rows = [(number, f"patient {number}") for number in range(30)]
    with closing(sqlite3.connect(tmp_path / "a.db")) as database, database:
        database.execute("CREATE TABLE people (id INTEGER PRIMARY KEY, name TEXT)")
        database.executemany("INSERT INTO people VALUES (?, ?)", rows)
    folder = tmp_path / "set"
    made = run("pump", "in", str(tmp_path / "a.db"), str(folder), "--network", "--part-rows", "10")
    assert made.code == 0
    assert sorted(path.name for path in folder.rglob("*")) == ["chunks", "manifest.json", OBJECTS]
    assert run("pump", "verify", str(folder), "--json").json["rows"] == 30
    (card,) = run("data", "card", str(folder), "--json").json
    assert card["rows"] == 30
    locked = run("pump", "verify", str(folder), "--key", "bob", "--json")
    assert locked.json["error"]["code"] == "object_locked"
    assert run("pump", "out", str(folder), str(tmp_path / "b.db")).code == 0
    with closing(sqlite3.connect(tmp_path / "b.db")) as database:
        assert database.execute("SELECT * FROM people ORDER BY id").fetchall() == rows
    assert not [path for path in folder.rglob("*") if b"patient" in path.name.encode()]
    assert len(run("storage", "ls", "--json").json) == 3


async def test_providers_keep_what_was_pumped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also the earlier rows of a dataset that grows, as long as the new ones."""
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    monkeypatch.setattr(Owning, "unlock", lambda _: ALICE)
    source, folder = tmp_path / "a.db", tmp_path / "set"

    def pump(minutes: int) -> None:
        order = PumpOrder(str(source), since="id", is_remote=True, kept_minutes=minutes)
        with _open_chunks(folder, Owning(), order) as chunk_store:
            start_intake(
                parse_place(order.source), order, folder, 2, silent, chunk_store=chunk_store
            )
            verify_dataset(folder, silent, chunk_store)

    async with open_market(tmp_path / "index") as store:
        ends = []
        for number, minutes in enumerate((10, 90)):
            with closing(sqlite3.connect(source)) as database, database:
                database.execute("CREATE TABLE IF NOT EXISTS people (id INTEGER PRIMARY KEY)")
                database.execute("INSERT INTO people VALUES (?)", [number])
            with trio.fail_after(30):
                await trio.to_thread.run_sync(pump, minutes)
            assert await store.list_objects() == [], "the providers have it now"
            ends.append([deal.end for deal in await find_deals(store.client, ALICE.address)])
        assert len(ends[0]) == 1
        assert len(ends[1]) == 2
        assert min(ends[1]) > ends[0][0]


PROGRAM = """
import sys
from p2p_aios.cli.main import main
code = main()
heavy = sorted({"trio", "ray", "p2p_aios.sdk"} & set(sys.modules))
sys.exit(f"loaded {heavy}" if heavy else code)
"""


def test_a_pump_into_a_folder_starts_without_the_network(tmp_path: Path) -> None:
    """Its libraries take longer to load than 100,000 rows."""
    (tmp_path / "t.csv").write_text("id\n1\n")
    words = ["pump", "in", str(tmp_path / "t.csv"), str(tmp_path / "out")]
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, *words], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr


def test_a_file_is_read_as_the_options_say(run: Run, tmp_path: Path) -> None:
    (tmp_path / "t.data").write_text("1;2,5;3.4.2024\n")
    options = ("--names", "id, pri\x1bce,day", "--decimal", ",", "--day-first", "--text", "ID")
    made = run(
        "pump", "in", str(tmp_path / "t.data"), str(tmp_path / "set"), *options, "--separator", ";"
    )
    assert [line.split() for line in made.out.splitlines()[-3:]] == [
        ["'id'", "string"],
        [r"'pri\x1bce'", "double"],
        ["'day'", "date32[day]"],
    ]
