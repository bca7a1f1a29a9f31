"""Commands sign in to read a private network, with the key that they can find."""

from dataclasses import replace
from functools import partial

import pytest

from p2p_aios.cli.shell.keyring import add_key
from tests.cli import conftest
from tests.cli.test_cli_doctor import NODE
from tests.rpc.private_world import serving_members
from tests.rpc.serving import DEFAULT
from tests.rpc.world import ALICE

TOKEN = "the token of the operator"
pytestmark = pytest.mark.usefixtures("keys", "node")


@pytest.fixture(autouse=True)
def private(monkeypatch):
    monkeypatch.setattr(
        conftest, "serving", partial(serving_members, replace(DEFAULT, token=TOKEN))
    )


def test_a_command_without_a_key_says_what_to_do(run, monkeypatch):
    for line in (("node", "status"), ("block", "follow"), ("explorer", "--port", "0")):
        assert "set AIOS_KEY" in run(*line).err
    add_key("default", ALICE, None)
    assert run("node", "status").code == 0
    monkeypatch.setenv("AIOS_KEY", "bob")
    assert "ask a founder for an invitation" in run("node", "status").err


def test_a_command_that_reads_before_it_signs_uses_its_key_and_passphrase(run, tmp_path):
    add_key("locked", ALICE, "a passphrase")
    (file := tmp_path / "passphrase").touch(0o600)
    file.write_text("a passphrase")
    ran = run("agent", "retire", "7", "--key", "locked", "--passphrase-file", str(file))
    assert "unknown_agent" in ran.err


def test_the_doctor_uses_the_token_of_the_configuration(run, node, tmp_path):
    file, text = tmp_path / "node.toml", NODE.format(network=0, rpc=node.url.rpartition(":")[2])
    file.write_text(text)
    assert "you cannot read" in run("doctor", "--config", str(file), "--json").out
    file.write_text(text.replace("[rpc]", f'[rpc]\ntoken = "{TOKEN}"'))
    assert "the node keeps models" in run("doctor", "--config", str(file), "--json").out
