"""Task files and key files that were written for release 0.1.0a1."""

import pytest

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.crypto.publichalf import encode_public_pem
from tests.cli.command_lines import BASE, SHARD
from tests.rpc.world import ALICE

TASK = """\
rounds = 2
budget = "10"
{blobs}
rule = "mean"
model = {{ kind = "mlp", layers = [6, 8, 3], activation = "relu" }}
plan = {{ epochs = 4, batch = 16, learning_rate = 0.05 }}
"""
FILES = 'base_file = "base.bin"\ntest_shard_file = "test.bin"'
CIDS = f'base = "{format_cid(cid_of(BASE))}"\ntest_shard = "{format_cid(cid_of(SHARD))}"'


@pytest.mark.usefixtures("keys", "node")
@pytest.mark.parametrize("blobs", [FILES, CIDS], ids=["files", "CIDs"])
def test_a_task_file_with_a_rule_is_submitted_once_it_has_a_protection(
    blobs, run, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "base.bin").write_bytes(BASE)
    (tmp_path / "test.bin").write_bytes(SHARD)
    (tmp_path / "task.toml").write_text(TASK.format(blobs=blobs))
    assert run("blob", "put", "base.bin", "test.bin").code == 0
    refused = run("learn", "submit", "task.toml", "--key", "alice", "--json").json["error"]
    assert (refused["code"], run("learn", "list", "--json").json) == ("protection_malformed", [])
    (tmp_path / "task.toml").write_text(f'protection = "default"\n{TASK.format(blobs=blobs)}')
    id = run("learn", "submit", "task.toml", "--key", "alice", "--json").json["id"]
    task = run("learn", "show", id, "--json").json["specification"]
    assert (task["aggregation"]["rule"], task["aggregation"]["preparations"]) == ("mean", [])
    assert "rule" not in task


@pytest.mark.usefixtures("keys")
def test_a_task_file_has_a_rule_or_an_aggregation(run, tmp_path):
    (tmp_path / "task.toml").write_text(TASK.format(blobs=CIDS) + '[aggregation]\nrule = "median"')
    refused = run("learn", "submit", str(tmp_path / "task.toml"), "--key", "alice")
    assert "[task_malformed]: use either rule or [aggregation]" in refused.err


@pytest.mark.usefixtures("node")
def test_an_encrypted_key_is_listed_shown_and_used(run, home, monkeypatch):
    """Its .pub file has only the public key."""
    save_keystore(home / "keys" / "old.pem", ALICE, "a passphrase")
    (home / "keys" / "old.pub").write_text(encode_public_pem(ALICE.public_key))
    address = format_address(ALICE.address)
    assert [key["address"] for key in run("key", "list", "--json").json] == [address]
    assert run("key", "show", "old", "--json").json["address"] == address
    monkeypatch.setenv("AIOS_PASSPHRASE", "a passphrase")
    sent = run("tx", "send", "old", "1", "--key", "old")
    assert (sent.code, "public_key" in sent.err) == (0, False)
