"""`aios db` on the data folder of a node that does not run."""

import json
import os
from pathlib import Path

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.errors import Invalid
from p2p_aios.store.chain import GAP_VERSION, KIND, VERSION
from p2p_aios.store.lmdb import open_environment
from p2p_aios.store.snapshot import BLOCKS, CERTIFICATES, OUTCOMES, STATE, TABLES, height_key
from p2p_aios.types.activation import Edition
from p2p_aios.units import AIOS
from tests.cli.conftest import Run
from tests.node.founders import Founders, key
from tests.releases.freezing.frozen import thaw
from tests.releases.freezing.validators import adopt
from tests.toy.greetings import NAME, GreetingParameters
from tests.toy.program import BOOK

CONFIG = """
[node]
genesis = "genesis.json"
data = "data"
peer_key = "peer.pem"
[network]
listen = "/ip4/127.0.0.1/tcp/0"
"""
FOUNDERS = Founders(1)


@pytest.fixture
async def config(tmp_path: Path) -> str:
    """A stopped node with a few blocks."""
    folder = tmp_path / "node"
    folder.mkdir()
    (folder / "node.toml").write_text(CONFIG)
    (folder / "genesis.json").write_text(json.dumps(schema.to_json(FOUNDERS.genesis)))
    save_keystore(folder / "peer.pem", key("peer 0"), None)
    async with FOUNDERS.open_chain(folder / "data" / "chain") as chain:
        await FOUNDERS.history(chain, 5)
    return str(folder / "node.toml")


async def test_a_sound_chain_is_told_and_compacted(run: Run, config: str) -> None:
    told = run("db", "check", "--config", config, "--json").json
    assert (told["verdict"], told["height"], told["blocks"]) == ("sound", 5, 6)
    assert "sound" in run("db", "check", "--config", config).out
    done = run("db", "compact", "--config", config, "--json").json
    assert 0 < done["after_bytes"] <= done["before_bytes"]
    assert run("db", "check", "--config", config, "--json").json == told


async def test_damage_ends_with_status_4_and_is_listed(run: Run, config: str) -> None:
    folder = Path(config).parent / "data" / "chain"
    with open_environment(folder, KIND, VERSION, TABLES) as environment:
        environment.write(lambda writer: writer.put(STATE, b"zz", b"forged"))
    ran = run("db", "check", "--config", config)
    assert ran.code == 4
    assert f"error [chain_unsound]: {folder} is damaged; move it away" in ran.err
    assert "keep the journal" in ran.err
    assert "- the trie lacks 7a7a\n" in ran.out
    fault = run("--json", "db", "check", "--config", config).json["error"]
    assert fault["code"] == "chain_unsound"
    assert fault["problems"][0] == "the trie lacks 7a7a"


async def test_no_chain_and_a_chain_in_use(run: Run, config: str) -> None:
    folder = Path(config).parent / "data" / "chain"
    with open_environment(folder, KIND, VERSION, TABLES):
        for command in ("check", "compact"):
            ran = run("db", command, "--config", config)
            assert (ran.code, "[store_locked]" in ran.err) == (3, True)
    for file in folder.iterdir():
        file.unlink()
    for command in ("check", "replay", "compact"):
        ran = run("db", command, "--config", config)
        assert (ran.code, "[chain_missing]" in ran.err) == (1, True)
        assert list(folder.iterdir()) == []
    assert run("db", "check", "--config", "nowhere.toml").code == 1


def replay_fault(run: Run, config: Path | str, *more: str) -> dict:
    ran = run("db", "replay", "--config", str(config), "--json", *more)
    assert ran.code == 4, ran
    return ran.json["error"]


async def test_a_replay_changes_nothing(run: Run, config: str, tmp_path: Path) -> None:
    data, scratch = Path(config).parent / "data" / "chain" / "data.mdb", tmp_path / "scratch"
    before, command = data.read_bytes(), ("db", "replay", "--config", config)
    assert "[folder_unwritable]" in run(*command, "--scratch", str(scratch)).err
    scratch.mkdir()
    told = run(*command, "--scratch", str(scratch), "--json").json
    assert (told["verdict"], told["height"], told["transactions"]) == ("same", 5, 0)
    assert told["block"] in run(*command).out
    assert (data.read_bytes() == before, list(scratch.iterdir())) == (True, [])


def test_a_replay_finds_a_changed_error_code(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def renamed(code: str, *more: object) -> Invalid:
        return Invalid(code.replace("funds_insufficient", "too_poor"), *more)

    monkeypatch.setattr("p2p_aios.ledger.money.accounts.Invalid", renamed)
    config = thaw(tmp_path / "frozen").config
    fault = replay_fault(run, config)
    assert (fault["code"], fault["height"]) == ("replay_differs", 2)
    told = (fault["field"], fault["stored"], fault["replayed"])
    assert told == ("receipts[0].code", "funds_insufficient", "too_poor")
    assert (
        "block 2, receipts[0].code: the chain" in run("db", "replay", "--config", str(config)).err
    )


@pytest.mark.parametrize(
    ("constant", "value", "field", "record"),
    [
        ("learning.submission.WAIT_BLOCKS_MAX", 7, "header.state_root", "LearningTask"),
        ("compute.audits.AUDIT_BLOCKS", 121, "events[0].", "AuditIndex"),
        ("datasets.chapter.RECORD_BYTES", 10**6, "block", None),
    ],
)
def test_a_replay_finds_a_changed_constant(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, constant, value, field, record
) -> None:
    """One that shows only in the state, one in an event, and one that makes a block invalid."""
    monkeypatch.setattr(f"p2p_aios.ledger.{constant}", value)
    fault = replay_fault(run, thaw(tmp_path / "frozen").config)
    assert fault["field"].startswith(field)
    assert (fault["record"] and fault["record"].split()[0]) == record


@pytest.mark.parametrize(
    ("table", "source", "field"),
    [(BLOCKS, None, "block"), (OUTCOMES, None, "outcome"), (CERTIFICATES, 2, "certificate")],
)
async def test_a_replay_names_what_is_damaged(run: Run, config: str, table, source, field) -> None:
    def damage(writer) -> None:
        other = b"no" if source is None else writer.get(table, height_key(source))
        writer.put(table, height_key(3), other)

    folder = Path(config).parent / "data" / "chain"
    with open_environment(folder, KIND, VERSION, TABLES) as environment:
        environment.write(damage)
    fault = replay_fault(run, config)
    assert (fault["code"], fault["height"], fault["field"]) == ("replay_differs", 3, field)


async def test_a_replay_refuses_another_genesis_and_a_cut_file(run: Run, config: str) -> None:
    genesis = Path(config).parent / "genesis.json"
    genesis.write_text(json.dumps(schema.to_json(Founders(2).genesis)))
    assert replay_fault(run, config)["code"] == "store_other_chain"
    os.truncate(genesis.parent / "data" / "chain" / "data.mdb", 4 * 4096)
    assert replay_fault(run, config)["code"] == "store_damaged"


@pytest.mark.slow
async def test_a_replay_takes_the_rules_of_another_program(run: Run, tmp_path: Path) -> None:
    frozen = thaw(tmp_path / "frozen")
    async with frozen.scripted(BOOK) as stage:
        await adopt(stage, Edition(NAME, 1, schema.encode(GreetingParameters(AIOS))))
        await stage.block()
    assert replay_fault(run, frozen.config)["code"] == "chapter_unknown"
    command = ("db", "replay", "--config", str(frozen.config), "--json", "--program")
    assert run(*command, "tests.toy.program:PROGRAM").json["height"] == stage.chain.tip.height
    for wrong in ("tests.toy.program:BOOK", "tests.toy.program:NONE", "no.such:PROGRAM", "a b"):
        assert run(*command, wrong).json["error"]["code"] == "program_unusable"


async def test_a_chain_that_is_too_new_is_not_called_damaged(run: Run, config: str) -> None:
    folder = Path(config).parent / "data" / "chain"
    steps = dict.fromkeys((VERSION, GAP_VERSION), lambda _: None)
    open_environment(folder, KIND, GAP_VERSION + 1, TABLES, upgrades=steps).close()
    for command in ("check", "replay", "compact"):
        ran = run("db", command, "--config", config)
        assert (ran.code, "[store_too_new]" in ran.err, "damaged" in ran.err) == (4, True, False)
