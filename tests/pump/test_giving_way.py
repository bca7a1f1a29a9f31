"""`aios pump in` holds up nobody, and takes no table for whole that was replaced under it."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from p2p_aios.cli.main import main
from p2p_aios.errors import Unavailable
from p2p_aios.pump.reading import lookout, mysql, postgres
from p2p_aios.tables.dataset import Consistency
from tests.pump.datasets import PASSWORD, pump, resume, rows_of
from tests.pump.sources import address_of, before_part, execute, session

pytestmark = pytest.mark.slow
ROWS = [(number,) for number in range(30)]
VALUES = ", ".join(f"({number})" for (number,) in ROWS)
SERVERS = pytest.mark.parametrize("server", ["postgres", "mariadb"], indirect=True)


@pytest.fixture
def server(request, tmp_path, monkeypatch):
    """A database with the tables `a`, which has a key, and `z`, which has none."""
    monkeypatch.setattr(lookout, "POLL_S", 0.05)
    address = address_of(request.param, request, tmp_path)
    execute(address, "CREATE TABLE a (id int PRIMARY KEY)", "CREATE TABLE z (id int)")
    execute(address, *(f"INSERT INTO {name} VALUES {VALUES}" for name in "az"))
    return address


def as_reader(address):
    """The address for a user who may only read, and so sees little of other sessions."""
    if address.startswith("mysql"):
        create = f"CREATE OR REPLACE USER plain@localhost IDENTIFIED BY '{PASSWORD}'"
        execute(address, create, "GRANT SELECT ON test.* TO plain@localhost")
        return address.replace("root@", "plain@")
    create = f"CREATE ROLE plain LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_read_all_data"
    execute(address, "DROP ROLE IF EXISTS plain", create)
    return address.replace("aios@", "plain@")


@SERVERS
@pytest.mark.parametrize("change", ["ALTER TABLE z ADD CHECK (id >= 0)", "TRUNCATE z"])
def test_it_gives_way_to_whoever_waits(server, change, tmp_path, monkeypatch):
    """The change ends while the pump stands still, so it cannot be the pump's end that frees it."""
    with monkeypatch.context() as patch:
        before_part(patch, 2, lambda: execute(server, change, f"INSERT INTO z VALUES {VALUES}"))
        with pytest.raises(Unavailable, match=r"database_busy.*waited for table 'z'"):
            pump(as_reader(server), tmp_path / "out", part_rows=10)
    made = resume(tmp_path / "out")
    assert sorted(rows_of(tmp_path / "out", made, 0)) == ROWS
    assert made.tables[1].rows == int(execute(server, "SELECT count(*) FROM z")[0][0])
    assert made.consistency is Consistency.SEVERAL_STATES


@SERVERS
def test_it_gives_way_in_the_middle_of_a_statement(server, tmp_path):
    is_mysql = server.startswith("mysql")
    query = f"SELECT id, {'sleep(600)' if is_mysql else 'pg_sleep(600)::text'} AS pause FROM z"
    sleeping = (
        "SELECT 1 FROM information_schema.processlist WHERE state = 'User sleep'"
        if is_mysql
        else "SELECT 1 FROM pg_stat_activity, pg_sleep(0.02) WHERE wait_event = 'PgSleep' "
        "AND application_name LIKE 'aios pump%'"
    )
    with ThreadPoolExecutor(1) as threads:
        pumping = threads.submit(pump, as_reader(server), tmp_path / "out", query=query)
        while not pumping.done() and not execute(server, *["DO sleep(0.02)"] * is_mysql, sleeping):
            pass
        execute(server, "ALTER TABLE z ADD COLUMN more int")
        with pytest.raises(Unavailable, match="database_busy"):
            pumping.result()


@SERVERS
def test_it_does_not_wait_for_a_locked_table(server, tmp_path, capsys):
    with closing(session(server)) as other:
        lock = "LOCK TABLES z WRITE" if server.startswith("mysql") else "BEGIN; LOCK TABLE z"
        other.cursor().execute(lock)
        assert main(["pump", "in", server, str(tmp_path / "out")]) != 0
        told = capsys.readouterr().err
        assert "z': another session has locked" in told
        assert "resume" not in told, "there is nothing to resume"
        assert pump(server, tmp_path / "out", exclude=("z",)).rows == len(ROWS)


@SERVERS
def test_a_table_that_is_emptied_before_its_lock_is_not_taken_for_empty(
    server, tmp_path, monkeypatch
):
    link = mysql.MysqlLink if server.startswith("mysql") else postgres.PostgresLink
    open_tables = link.open_tables

    def late(*given):
        execute(server, "TRUNCATE z", f"INSERT INTO z VALUES {VALUES}")
        return open_tables(*given)

    monkeypatch.setattr(link, "open_tables", late)
    with pytest.raises(Unavailable, match=r"database_busy.*z'.*was replaced"):
        pump(server, tmp_path / "out")


@pytest.mark.parametrize("server", ["postgres"], indirect=True)
def test_time_limits_of_the_user_do_not_end_it(server, tmp_path):
    reader = as_reader(server)
    limits = ("statement_timeout", "idle_in_transaction_session_timeout")
    execute(server, *(f"ALTER ROLE plain SET {limit} = '1min'" for limit in limits))
    query = "SELECT " + ", ".join(f"current_setting('{limit}') AS {limit}" for limit in limits)
    assert rows_of(tmp_path / "out", pump(reader, tmp_path / "out", query=query)) == [("0", "0")]


def write_elsewhere(file, statement):
    """In another process, as locks of files need it. It fails at once if it would have to wait."""
    program = "import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=0)"
    program += ".executescript(sys.argv[2])"
    subprocess.run([sys.executable, "-S", "-c", program, file, statement], check=True)


@pytest.mark.parametrize("server", ["sqlite"], indirect=True)
def test_a_writer_of_sqlite_is_neither_held_up_nor_overlooked(server, tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        before_part(patch, 2, lambda: write_elsewhere(server, "UPDATE z SET id = id + 100"))
        with pytest.raises(Unavailable, match=r"database_busy.*WAL"):
            pump(server, tmp_path / "out", part_rows=10)
    made = resume(tmp_path / "out")
    assert rows_of(tmp_path / "out", made, 1) == [(number + 100,) for (number,) in ROWS]
    assert made.consistency is Consistency.SEVERAL_STATES


@pytest.mark.parametrize("server", ["sqlite"], indirect=True)
def test_sqlite_with_a_log_keeps_its_state_when_the_last_writer_leaves(
    server, tmp_path, monkeypatch
):
    """That writer would move its changes into the file, if the pump had lost its lock."""
    execute(server, "PRAGMA journal_mode = wal")
    before_part(monkeypatch, 1, lambda: write_elsewhere(server, "UPDATE z SET id = id + 100"))
    made = pump(server, tmp_path / "out", part_rows=10)
    assert (rows_of(tmp_path / "out", made, 1), made.consistency) == (ROWS, Consistency.ONE_STATE)
