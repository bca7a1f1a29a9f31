"""Hidden values are nowhere in a dataset, and hashes are equal where values are."""

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.intake import start_intake
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.redaction import mark_of
from p2p_aios.tables.dataset import read_manifest
from tests.pump.datasets import pump, rows_of, silent

KEY = "a-long-key-for-hashes"
SECRETS = ("anna@example.org", "Anna", "471108154711")


@pytest.fixture
def people(tmp_path: Path) -> Path:
    file = tmp_path / "people.db"
    with closing(sqlite3.connect(file)) as database, database:
        database.execute(
            "CREATE TABLE people (id INTEGER PRIMARY KEY, mail TEXT, name TEXT, pin INT)"
        )
        rows = [(1, "anna@example.org", "Anna Ö-7", 471108154711), (2, None, None, None)]
        database.executemany("INSERT INTO people VALUES (?, ?, ?, ?)", rows)
        database.execute("CREATE TABLE orders AS SELECT 9 AS id, 'anna@example.org' AS buyer")
    return file


def redacted(people: Path, out: Path, **more: Any) -> Any:
    order = PumpOrder(
        str(people), hashed=("mail", "buyer"), masked=("people.name",), drop=("pin",), **more
    )
    return start_intake(parse_place(str(people)), order, out, 2, silent, KEY)


def test_hidden_values_are_nowhere(people: Path, tmp_path: Path) -> None:
    out = tmp_path / "out"
    made = redacted(people, out, hash_mark=mark_of(KEY))
    ((_, buyer),) = rows_of(out, made, 0)
    (_, mail, name), (_, *nothing) = rows_of(out, made, 1)
    assert (buyer, len(mail), name, nothing) == (mail, 32, "xxxx x-0", [None, None])
    assert [column.name for column in made.tables[1].columns] == ["id", "mail", "name"]
    whole = b"".join(path.read_bytes() for path in out.rglob("*") if path.is_file())
    assert not [secret for secret in (*SECRETS, KEY) if secret.encode() in whole]


def test_a_hash_needs_the_same_good_key(people: Path, tmp_path: Path) -> None:
    with pytest.raises(Invalid, match="hash_key_wrong"):
        redacted(people, tmp_path / "out", hash_mark=mark_of("another-long-key-for-it"))
    with pytest.raises(Invalid, match="hash_key_wrong"):
        mark_of("short")
    with pytest.raises(Invalid, match=r"unknown_column.*'male'"):
        pump(people, tmp_path / "out2", drop=("male",))


def test_some_rows_or_none(tmp_path: Path) -> None:
    file = tmp_path / "many.db"
    with closing(sqlite3.connect(file)) as database, database:
        database.execute("CREATE TABLE many (id INTEGER PRIMARY KEY)")
        database.executemany("INSERT INTO many VALUES (?)", ((i,) for i in range(10_000)))
    command = ["pump", "in", str(file)]
    assert main([*command, str(tmp_path / "some"), "--sample", "10"]) == 0
    assert 800 < read_manifest(tmp_path / "some").rows < 1200
    assert main([*command, str(tmp_path / "none"), "--content", "metadata"]) == 0
    bare = read_manifest(tmp_path / "none")
    assert (bare.rows, bare.tables[0].key) == (0, ("id",))
