"""`aios data` on a real chain, with a real dataset."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from xml.etree import ElementTree

import pyarrow.parquet as pq
import pytest

from tests.cli.conftest import Run
from tests.provenance.test_provenance import ROWS, make
from tests.pump.datasets import pump

pytestmark = pytest.mark.usefixtures("keys", "node")


def register(run: Run, folder: Path, *options: str) -> str:
    sent = run("data", "register", str(folder), "--key", "alice", "--json", *options).json
    return str(sent["receipt"]["events"][0]["dataset"])


def test_a_dataset_from_its_registration_to_its_lineage(run: Run, tmp_path: Path) -> None:
    make(tmp_path / "first")
    make(tmp_path / "second", ROWS[:20])
    folder = tmp_path / "first" / "data"
    first = register(run, folder, "--name", "first", "--label", "sex", "--use", "research")
    second = register(run, tmp_path / "second" / "data", "--name", "second", "--source", first)
    shown = run("data", "show", first)
    assert "research" in shown.out
    assert "a     20     50.0 %" in shown.out
    assert json.loads(run("data", "show", first, "--croissant").out)["name"] == "first"
    lineage = run("data", "lineage", second, "--plot", str(tmp_path / "lineage.svg")).out
    assert lineage.splitlines() == [
        f"second  {second[:16]}",
        f"  made from first  {first[:16]}",
    ]
    assert "second" in (tmp_path / "lineage.svg").read_text()

    salt = run("data", "verify", first, str(folder), "--key", "alice", "--json").json["salt"]
    assert "✓" in run("data", "verify", first, str(folder), "--salt", salt).out
    assert "[content_mismatch]" in run("data", "verify", first, str(folder), "--key", "bob").err
    assert "[content_mismatch]" in run("data", "verify", second, str(folder), "--key", "alice").err
    # The same values in other rows: the manifest and the data card are still right.
    chunk = next((folder / "chunks").iterdir())
    rows = pq.read_table(chunk)
    names = rows.schema.names
    pq.write_table(
        rows.set_column(1, names[1], rows.column(1).take([*range(len(rows))][::-1])), chunk
    )
    assert "other rows" in run("data", "verify", first, str(folder), "--salt", salt).err


def test_the_card_of_a_folder_needs_no_node_and_no_checkpoint(run: Run, tmp_path: Path) -> None:
    make(tmp_path / "first")
    folder, checkpoint = tmp_path / "first" / "data", tmp_path / "checkpoint.json"
    checkpoint.write_text("damaged")
    (card,) = run("data", "card", str(folder), "--checkpoint", str(checkpoint), "--json").json
    assert card["rows"] == len(ROWS)


def test_wrong_terms_are_usage_errors(run: Run, tmp_path: Path) -> None:
    make(tmp_path / "first")
    folder = str(tmp_path / "first" / "data")
    assert "unknown_choice" in run("data", "register", folder, "--use", "fun").err
    terms = ("--use", "research", "--use", "no-restriction")
    both = run("data", "register", folder, "--key", "alice", *terms)
    assert "[terms_malformed]" in both.err


def test_no_licence_is_assumed_and_an_open_one_must_fit(
    run: Run, tmp_path: Path, monkeypatch
) -> None:
    make(tmp_path / "first")
    folder, licence = tmp_path / "first" / "data", "https://creativecommons.org/licenses/by/4.0/"
    private = register(run, folder, "--use", "health-research")
    assert "licence: none is given" in run("data", "show", private).out
    assert "creativecommons" not in run("data", "show", private, "--croissant").out

    command = ("data", "register", str(folder), "--key", "alice", "--license", licence)
    before = run("account", "show", "alice", "--json").json["nonce"]
    assert "[licence_contradicts_terms]" in run(*command, "--use", "health-research").err
    assert "or add --use no-restriction" in run(*command).err
    assert run("account", "show", "alice", "--json").json["nonce"] == before
    assert run(*command, "--use", "no-restriction").err == ""
    with monkeypatch.context() as patch:  # Earlier releases have made such records.
        patch.setattr("p2p_aios.sdk.datasets.client.find_contradiction", lambda *_: None)
        shown = run("data", "show", register(run, folder, "--license", licence))
    assert f"licence: {licence}" in shown.out
    assert "no commercial use" in shown.err


def test_names_of_strangers_stay_text(run: Run, tmp_path: Path) -> None:
    name, shown = "[red]a\x1b[2J\u202e\nforged", r"[red]a\x1b[2J\u202e\nforged"
    with closing(sqlite3.connect(tmp_path / "source.db")) as database, database:
        database.execute(f'CREATE TABLE "{name}" ("{name}" TEXT)')
        database.executemany(f'INSERT INTO "{name}" VALUES (?)', [(name,)] * 10)
    folder = tmp_path / "data"
    pump(tmp_path / "source.db", folder)
    id = register(run, folder, "--name", f"{name}$^$", "--label", name, "--license", name)
    for command in (
        ("data", "card", str(folder), "--label", name),
        ("data", "show", id),
        ("data", "lineage", id, "--plot", str(tmp_path / "lineage.svg")),
        ("data", "card", str(tmp_path / name)),
        ("data", "register", str(folder), "--use", name),
    ):
        ran = run(*command)
        lines = (ran.out + ran.err).split("\n")
        assert shown in ran.out + ran.err
        assert all(line.isprintable() and not line.startswith("forged") for line in lines)
        assert run(*command, "--json").out.removesuffix("\n").isprintable()
    assert shown in "".join(ElementTree.parse(tmp_path / "lineage.svg").getroot().itertext())
    assert run("data", "show", id, "--croissant").json["license"] == name
