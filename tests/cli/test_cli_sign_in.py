"""Commands at a node of another organisation: its certificate, and no token."""

import json
import os
import threading
from dataclasses import replace

import pytest
import trio

from p2p_aios.cli.shell import arguments
from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.cli.shell.session import open_session
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from tests.rpc.serving import serving
from tests.rpc.test_rpc_sign_in import public
from tests.rpc.world import ALICE, BOB, GENESIS


@pytest.fixture
def url(run, node, tmp_path):
    """The chain of `node` at a second port, with a certificate of `aios node certificate`."""
    assert run("node", "certificate", "LocalHost", "127.0.0.1", "-o", str(tmp_path)).code == 0
    files = {"tls_certificate": str(tmp_path / "rpc.crt"), "tls_key": str(tmp_path / "rpc.key")}
    urls, started = [], threading.Event()

    async def serve():
        async with serving(replace(public(), **files), node.backend) as served:
            urls.append(served.url)
            started.set()
            await trio.sleep_forever()

    node.call(node.start, serve)
    assert started.wait(60)
    return urls[0]


def test_a_command_signs_in_with_its_key_and_asks_once(run, url, tmp_path, monkeypatch):
    open_session(None, False)
    add_key("alice", ALICE, "a passphrase")
    asked = []
    monkeypatch.setattr(arguments, "ask_secret", lambda *_, **__: asked.append(1) or "a passphrase")
    monkeypatch.setenv("AIOS_RPC", url)
    assert "certificate_untrusted" in run("node", "status").err
    made = run("init", "--key", "alice", "--ca-file", str(tmp_path / "rpc.crt"), "--json")
    assert made.json["network"] == "memory"
    assert run("node", "status").code == 0
    assert not asked
    sent = run("tx", "send", format_address(BOB.address), "1")
    assert (sent.code, asked) == (0, [1]), sent.err


@pytest.mark.usefixtures("keys")
def test_a_new_validator_signs_in_with_the_key_of_its_node(run, url, tmp_path, monkeypatch):
    genesis, folder = tmp_path / "genesis.json", tmp_path / "node"
    genesis.write_text(json.dumps(schema.to_json(GENESIS)))
    made = run("node", "init", str(folder), "--genesis", str(genesis), "--validator")
    assert made.code == 0, made.err
    assert run("tx", "send", str(folder / "validator.pem"), "600", "--key", "alice").code == 0
    monkeypatch.setenv("AIOS_RPC", url)
    monkeypatch.setenv("AIOS_CA_FILE", str(tmp_path / "rpc.crt"))
    ran = run("validator", "register", "--config", str(folder / "node.toml"), "--owner", "alice")
    assert ran.code == 0, ran.err


def test_a_certificate_is_private_and_not_replaced_by_mistake(run, tmp_path):
    line = ("node", "certificate", "bücher.test", "[::1]", "-o", str(tmp_path / "tls"), "--json")
    assert run(*line).json["names"] == "xn--bcher-kva.test, ::1"
    assert os.stat(tmp_path / "tls/rpc.key").st_mode & 0o077 == 0
    first = (tmp_path / "tls/rpc.crt").read_bytes()
    assert run(*line).code != 0
    assert (tmp_path / "tls/rpc.crt").read_bytes() == first
    assert run(*line, "--force").code == 0
    assert (tmp_path / "tls/rpc.crt").read_bytes() != first
    for name in ("https://node.test", "node.test:8645", "", "a b"):
        assert "no host name" in run("node", "certificate", name, "-o", str(tmp_path)).err
