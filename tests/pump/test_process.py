"""The command itself: killed again and again while others write, and silent about its password."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import psycopg
import pytest

from p2p_aios.cli.main import main
from p2p_aios.tables.dataset import Consistency
from tests.pump.datasets import PASSWORD, rows_of, verify
from tests.pump.test_postgres import busy_bank
from tests.secrecy import leak_in, spellings_of_text

ROWS = 10_000
KILLS = 3


def start(*words: str) -> "subprocess.Popen[str]":
    return subprocess.Popen(
        [sys.executable, "-m", "p2p_aios.cli.main", "pump", *words, "--json"],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


@pytest.mark.slow
def test_a_killed_command_goes_on(postgres: str, tmp_path: Path) -> None:
    """Others write to the same database, so its state is another one after each kill."""
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE TABLE steady (id int PRIMARY KEY, word text)")
        database.execute(f"INSERT INTO steady SELECT i, 'w' || i FROM generate_series(1, {ROWS}) i")
        database.execute(
            "CREATE TABLE bank AS SELECT i AS id, 0 AS money FROM generate_series(0, 4999) i"
        )
    out, told = tmp_path / "out", ""
    words = ["in", postgres, str(out), "--include", "steady", "--part-rows", "200"]
    with busy_bank(postgres):
        for kill in range(KILLS):
            process, before = start(*words), journal_size(out)
            told += Path("/proc", str(process.pid), "cmdline").read_text()
            while journal_size(out) <= before + 400 * kill:
                assert process.poll() is None
                time.sleep(0.01)
            process.kill()
            told += process.communicate()[0]
            words = ["resume", str(out)]
        process = start(*words)
        told += process.communicate()[0]
    assert process.returncode == 0, told[-2000:]
    made = verify(out)
    assert sorted(rows_of(out, made)) == [(number, f"w{number}") for number in range(1, ROWS + 1)]
    assert made.consistency is Consistency.SEVERAL_STATES
    files = [path for path in out.rglob("*") if path.is_file()]
    told += "".join(path.read_bytes().decode("latin-1") for path in files)
    assert leak_in(told, spellings_of_text(PASSWORD)) is None


def journal_size(folder: Path) -> int:
    try:
        return (folder / "journal.jsonl").stat().st_size
    except FileNotFoundError:
        return 0


@pytest.mark.parametrize(
    "address",
    [f"postgresql://me:{PASSWORD}@h/d", f"mysql://h/d?password={PASSWORD}", f"x://{PASSWORD}@h"],
)
def test_an_address_with_a_password_is_refused_in_silence(
    address: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for command in (["in", address, str(tmp_path / "out")], ["out", str(tmp_path), address]):
        assert main(["pump", *command, "--json"]) == 1
        told = capsys.readouterr()
        assert json.loads(told.out)["error"]["code"] in (
            "password_in_address",
            "data_address_wrong",
        )
        assert leak_in(told.out + told.err, spellings_of_text(PASSWORD)) is None
    assert not os.path.exists(tmp_path / "out")
