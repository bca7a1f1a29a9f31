"""`aios pump out` either completes or leaves the target as it was, in each kind of database."""

import hashlib
import json
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import replace

import pytest

from p2p_aios.cli.pump.options import open_place
from p2p_aios.codec import schema
from p2p_aios.codec.cbor import encode
from p2p_aios.errors import Invalid
from p2p_aios.pump.outlet import IfExists, OutletOrder, write_out
from p2p_aios.pump.writing.renaming import NewNames
from p2p_aios.tables.dataset import Dataset, read_manifest
from tests.pump.datasets import pump
from tests.pump.targets import KINDS, dataset_of, left_out, open_database

SHOP = """CREATE TABLE audit (id int PRIMARY KEY);
CREATE TABLE customer (id int PRIMARY KEY);
CREATE TABLE basket (id int PRIMARY KEY, customer int,
  FOREIGN KEY (customer) REFERENCES customer (id))"""
ROWS = """INSERT INTO audit VALUES ({0}), ({0} + 1);
INSERT INTO customer VALUES ({0});
INSERT INTO basket VALUES ({0}, {0})"""
NEW = {"audit": [(1,), (2,)], "customer": [(1,)], "basket": [(1, 1)]}
KILLED = """
import os, sys
from pathlib import Path
from p2p_aios.cli.pump.options import open_place
from p2p_aios.pump.outlet import IfExists, OutletOrder, write_out

def report(done, expected):
    if done == expected:
        os.kill(os.getpid(), 9)

place = open_place(sys.argv[2], None, False)
write_out(Path(sys.argv[1]), place, OutletOrder(if_exists=IfExists.REPLACE), report)
"""


@pytest.fixture(params=KINDS)
def target(request):
    yield from open_database(request.param, request)


@pytest.fixture
def shop(target):
    """A dataset with `NEW`. The target has the same tables with other rows."""
    target.run(f"{SHOP};\n{ROWS.format(1)}")
    dataset = target.read()
    target.run("DELETE FROM basket;\nDELETE FROM customer;\nDELETE FROM audit")
    target.run(ROWS.format(7))
    return dataset


def test_an_interruption_changes_nothing(target, shop):
    def interrupt(done, expected):
        if done == expected:
            raise KeyboardInterrupt

    place = open_place(target.address, None, False)
    target.run("DROP TABLE audit")
    before = target.contents()
    for if_exists in (IfExists.APPEND, IfExists.REPLACE, IfExists.SKIP):
        with pytest.raises(KeyboardInterrupt):
            write_out(shop, place, OutletOrder(if_exists=if_exists), interrupt, is_own=True)
        assert target.contents() == before
    with pytest.raises(Invalid, match=r"table_exists.*basket.*customer"):
        target.write(shop)
    assert target.contents() == before
    target.write(shop, "replace")
    assert target.contents() == NEW


@pytest.mark.slow
def test_a_kill_changes_nothing(target, shop):
    before = target.contents()
    killed = subprocess.run([sys.executable, "-c", KILLED, shop, target.address], check=False)
    assert killed.returncode == -signal.SIGKILL
    after = target.contents()
    staging = {name for name in after if name.startswith("aios_pump_")}
    assert {name: rows for name, rows in after.items() if name not in staging} == before
    assert len(staging) == (3 if target.kind == "mariadb" else 0)
    for name in staging:  # Until the server has noticed the end of the connection.
        target.run(f"DO get_lock('{name[:26]}', 60), release_lock('{name[:26]}')")
    target.write(shop, "replace")
    assert target.contents() == NEW


def test_append_loads_parents_first_and_all_or_nothing(target, shop):
    target.run("INSERT INTO basket VALUES (1, 7)")
    before = target.contents()
    with pytest.raises(Invalid, match=r"database_refused.*basket'.*(same key|UNIQUE)"):
        target.write(shop, "append")
    assert target.contents() == before
    target.run("DELETE FROM basket WHERE id = 1")
    target.write(shop, "append")
    assert target.contents()["basket"] == [(1, 1), (7, 7)]


def test_append_takes_rows_that_refer_to_later_ones(target):
    target.run(
        "CREATE TABLE t (id int PRIMARY KEY, boss int, FOREIGN KEY (boss) REFERENCES t (id))"
    )
    target.write(dataset_of(target.folder, id=[1, 2, 3], boss=[3, 3, None]), "append")
    assert target.contents() == {"t": [(1, 3), (2, 3), (3, None)]}
    if target.kind != "sqlite":  # There, foreign keys count only for connections that want it.
        with pytest.raises(Invalid, match="a row would belong to one that is not there"):
            target.write(dataset_of(target.folder, id=[4], boss=[9]), "append")
        assert len(target.contents()["t"]) == 3


def test_what_depends_on_a_table_keeps_it_from_being_replaced(target, shop):
    before = target.contents()
    with pytest.raises(Invalid, match=r"table_in_use.*basket.*--rename-table"):
        target.write(shop, "replace", exclude=["basket"])
    assert target.contents() == before


def test_rows_that_the_target_swallows_are_missed(target):
    swallowing = {
        "sqlite": "CREATE TABLE t (id int UNIQUE ON CONFLICT IGNORE)",
        "mariadb": "CREATE TABLE base (id int);\nCREATE VIEW t AS SELECT id FROM base WHERE id > 1",
        "postgres": "CREATE TABLE t (id int);\n"
        "CREATE FUNCTION eat() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';\n"
        "CREATE TRIGGER eat BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION eat()",
    }
    target.run(swallowing[target.kind])
    with pytest.raises(Invalid, match=r"rows_miscounted.*'t'.*instead of 3"):
        target.write(dataset_of(target.folder, id=[1, 1, 2]), "append")
    assert not any(target.contents().values())


def test_equal_names_are_refused(target, shop):
    before = target.contents()
    twins = {"sqlite": ("t", "T"), "mariadb": ("a.t", "b.t"), "postgres": ("t" * 64, "t" * 65)}
    names = NewNames(tables=dict(zip(("audit", "customer"), twins[target.kind], strict=True)))
    with pytest.raises(Invalid, match=r"name_unfit.*audit.*customer.*--rename-table"):
        target.write(shop, "replace", names=names)
    columns = twins["postgres" if target.kind == "postgres" else "sqlite"]
    names = NewNames(columns=dict(zip(("id", "customer"), columns, strict=True)))
    with pytest.raises(Invalid, match=r"name_unfit.*basket.*--rename-column"):
        target.write(shop, "replace", names=names)
    with pytest.raises(Invalid, match=r"unknown_column.*'other'.*--rename-column"):
        target.write(shop, "append", names=NewNames(columns={"audit.id": "other"}))
    assert target.contents() == before


def test_a_point_in_a_name_makes_no_schema_and_a_column_gets_a_name(target):
    dataset = dataset_of(target.folder, "sales.v2", a=[1], b=[2])
    # So AIOS 0.1 stored the index of a file of pandas.
    manifest = json.loads((dataset / "manifest.json").read_text())
    manifest["tables"][0]["columns"][0]["name"] = ""
    (dataset / "manifest.json").write_text(json.dumps(manifest))
    target.write(dataset)
    assert target.contents() == {"sales.v2": [(1, 2)]}


def test_a_grown_dataset_gives_the_newest_row_of_each_key(target, tmp_path):
    with closing(sqlite3.connect(tmp_path / "o.db", isolation_level=None)) as source:
        source.execute("CREATE TABLE o (id int, part text, at int, PRIMARY KEY (id, part))")
        for change in (
            "INSERT INTO o VALUES (1, 'a', 1), (1, 'b', 2), (2, 'a', 3)",
            "UPDATE o SET at = at + 10 WHERE part = 'a'",
            "UPDATE o SET at = 20 WHERE id = 2",
        ):
            source.execute(change)
            pump(tmp_path / "o.db", tmp_path / "grown", since="at", part_rows=2)
    written = target.write(tmp_path / "grown")
    assert target.contents() == {"o": [(1, "a", 11), (1, "b", 2), (2, "a", 20)]}
    assert (written.rows, left_out(written)) == (3, {("rows", "o")})
    file = replace(target, address=str(tmp_path / "o.csv"))
    assert file.write(tmp_path / "grown") == written
    assert len((tmp_path / "o.csv").read_text().splitlines()) == 1 + 3


@pytest.mark.parametrize("is_made", [True, False])
def test_what_the_first_release_left_half_written_goes_on(target, tmp_path, is_made):
    with closing(sqlite3.connect(tmp_path / "o.db", isolation_level=None)) as source:
        source.executescript("CREATE TABLE o (id int); INSERT INTO o VALUES (1), (2), (3), (4)")
    pump(tmp_path / "o.db", tmp_path / "set", part_rows=2)
    plain = schema.converter(Dataset).to_plain(read_manifest(tmp_path / "set"))
    name, table = (hashlib.sha256(text).hexdigest() for text in (encode(plain), b"o"))
    target.run(
        "CREATE TABLE aios_pump (dataset varchar(64), place varchar(64));\n"
        "CREATE TABLE o (id int);\nINSERT INTO o VALUES (1), (2)"
    )
    for mark in ("begun", "0", *(["made"] if is_made else [])):
        target.run(f"INSERT INTO aios_pump VALUES ('{name}', '{table[:32]}-{mark}')")
    target.write(tmp_path / "set", "refuse" if is_made else "append")
    assert target.contents() == {"o": [(1,), (2,), (3,), (4,)]}
