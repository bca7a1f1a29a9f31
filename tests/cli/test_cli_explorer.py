"""`aios explorer`, against a real server."""

import json
import signal
import socket
import subprocess
import sys
import time
from base64 import urlsafe_b64decode
from pathlib import Path

import httpx
import pytest

from p2p_aios.codec import schema
from p2p_aios.sdk.explorer import page_path
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from tests.cli.conftest import Node, Run
from tests.rpc.world import GENESIS

INTERRUPTED = 130
PROGRAM = "import sys; from p2p_aios.cli.main import main; sys.exit(main())"


def test_the_address_carries_the_checkpoint() -> None:
    trusted = trust_genesis(GENESIS)
    path, _, text = page_path(trusted).partition("?trust=")
    assert path == "/#/"
    carried = json.loads(urlsafe_b64decode(text + "=" * (-len(text) % 4)))
    assert schema.from_json(Trusted, carried) == trusted


def test_the_command_serves_until_it_is_interrupted(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened = tmp_path / "opened"
    monkeypatch.setenv("BROWSER", f"sh -c 'echo $0 > {opened}' %s")
    command = [sys.executable, "-c", PROGRAM, "--json", "explorer", "--rpc", node.url]
    with subprocess.Popen([*command, "--port", "0", "--open"], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            told = json.loads(process.stdout.readline())
            assert told["node"] == node.url
            while not (opened.exists() and opened.read_text()):
                assert process.poll() is None
                time.sleep(0.05)
            assert opened.read_text().strip() == told["page"]
            assert httpx.get(told["page"], trust_env=False).status_code == 200
        finally:
            process.send_signal(signal.SIGINT)
        assert process.wait(20) == INTERRUPTED


@pytest.mark.usefixtures("node")
def test_the_command_says_what_is_wrong(run: Run, tmp_path: Path) -> None:
    elsewhere = run("explorer", "--rpc", "http://127.0.0.1:1")
    assert (elsewhere.code, "[node_unreachable]" in elsewhere.err) == (3, True)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        assert "[port_unavailable]" in run("explorer", "--port", port).err
    other = tmp_path / "checkpoint.json"
    trusted = schema.to_json(trust_genesis(GENESIS))
    other.write_text(json.dumps({**trusted, "chain_id": "00" * 32}))
    assert "[genesis_wrong]" in run("explorer", "--checkpoint", str(other)).err
