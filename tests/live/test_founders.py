"""Four founders with three commands each, and a newcomer whom they admit."""

import os
import subprocess
import sys
import time
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from p2p_aios.node import founding
from testnet.folder.ports import choose_ports
from tests.live.aios_here import AiosHere

pytestmark = pytest.mark.slow
NAMES = ("north", "east", "south", "west")
WAIT_S_MAX = 150
DAY_NS = 86_400 * 10**9


@pytest.fixture
def start(tmp_path):
    """Runs a node until the end of the test."""
    with ExitStack() as stack:

        def run_node(name, **variables):
            log = stack.enter_context(open(tmp_path / f"{name}.log", "w"))
            words = ("-m", "p2p_aios.cli.main", "node", "run", "--config", f"{name}/node.toml")
            process = subprocess.Popen(
                [sys.executable, *words],
                stderr=log,
                cwd=tmp_path,
                env=os.environ | variables,
                start_new_session=True,  # Linux shares the processors between sessions
            )
            stack.callback(process.wait, 60)
            stack.callback(process.terminate)

        yield run_node


def test_founders_make_blocks_and_admit_a_validator(tmp_path, start, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ports = iter(choose_ports(2 * len(NAMES)))
    urls = {name: f"127.0.0.1:{next(ports)}" for name in NAMES}
    home = {"AIOS_HOME": str(tmp_path / "home"), "AIOS_PASSPHRASE": "correct horse"}
    at = {name: AiosHere({**home, "AIOS_RPC": url}) for name, url in urls.items()}
    (tmp_path / "passphrase").write_text("correct horse")

    def until(name, holds, *words):
        deadline = time.monotonic() + WAIT_S_MAX
        while at[name].run(*words)[0] or not holds(at[name](*words)):
            assert time.monotonic() < deadline, (tmp_path / f"{name}.log").read_text()[-3000:]
            time.sleep(0.3)

    made = {}
    for days, name in enumerate(NAMES, 2):
        with monkeypatch.context() as patch:
            ago = time.time_ns() - days * DAY_NS
            patch.setattr(founding, "time", SimpleNamespace(time_ns=lambda ago=ago: ago))
            made[name] = at[name](
                *("network", "found", name, "--name", "clinics", "--closed", "--preset", "fast"),
                *("--announce", "localhost" if name in NAMES[:2] else "127.0.0.1"),
                *("--listen", f"/ip4/127.0.0.1/tcp/{next(ports)}", "--rpc-listen", urls[name]),
                *(["--encrypt"] if name == "north" else []),
            )
    entries = [each["entry"] for each in made.values()]
    (chain,) = {at[name]("network", "join", name, *entries)["chain_id"] for name in NAMES}

    start("north", CREDENTIALS_DIRECTORY=str(tmp_path))
    start("east")
    start("south")
    for name in NAMES[:3]:
        until(name, lambda status: status["height"] >= 1, "node", "status")
    start("west")  # a founder that is late

    north = at["north"]
    new = north(
        "node", "init", "new", "--genesis", "north/founding.json", "--validator", "--encrypt"
    )
    assert new["chain_id"] == chain
    north("tx", "send", new["validator"], 501, "--key", "north/owner.pem", "--timeout", WAIT_S_MAX)
    register = ("validator", "register", "--config", "new/node.toml", "--owner", new["validator"])
    status, _, refusal = north.run(*register)
    assert (status, f"aios network admit {new['validator']}" in refusal) == (1, True)

    votes = [
        at[name](
            *("network", "admit", new["validator"]),
            *("--key", f"{name}/validator.pem", "--timeout", WAIT_S_MAX),
        )["accounts"][0]
        for name in reversed(NAMES[:3])
    ]
    assert [(each["is_member"], each["votes"]) for each in votes] == [(0, 1), (0, 2), (1, 0)]
    north(*register, "--timeout", WAIT_S_MAX)
    until("west", lambda listed: len(listed) == 5, "validator", "list")
    until("west", lambda status: status["seat"] == "voting", "node", "status")
