"""A node in a thread beside the command line under test, and a home folder of its own."""

import json
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import trio

from p2p_aios.cli.main import main
from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.cli.shell.plugins import make_command
from p2p_aios.cli.shell.session import open_session
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.solo.chain import Solo
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB

ROOT = Path(__file__).parent.parent.parent


@dataclass
class Ran:
    code: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        """The only line of output."""
        (line,) = self.out.splitlines()
        return json.loads(line)


Run = Callable[..., Ran]
_kept_command = cache(make_command)


def _make_once(app: Any, name: str) -> Any:
    """To build the parser of a group takes longer than most commands. That of `study` is not kept,
    because it would remember the kinds that a test adds."""
    return (make_command if name == "study" else _kept_command)(app, name)


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty home; no key, no node."""
    kept = ("AIOS_SHARED", "AIOS_WARM_UP")
    for name in [name for name in os.environ if name.startswith("AIOS_") and name not in kept]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("COLUMNS", "200")
    monkeypatch.setenv("TERM", "dumb")
    return tmp_path / "home"


@pytest.fixture
def run(home: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Run:
    """Run one command line in this process."""
    assert home.parent.is_dir()
    monkeypatch.setattr("p2p_aios.cli.shell.plugins.make_command", _make_once)

    def run_once(*arguments: str) -> Ran:
        code = main(list(arguments))
        captured = capsys.readouterr()
        return Ran(code, captured.out, captured.err)

    return run_once


@pytest.fixture
def keys(home: Path) -> dict[str, KeyPair]:
    """Keys `alice` (who has funds) and `bob`, unencrypted."""
    assert not home.exists()
    open_session(None, False)
    named = {"alice": ALICE, "bob": BOB}
    for name, key in named.items():
        add_key(name, key, None)
    return named


@dataclass
class Node:
    """Its chain runs in a thread of its own, and makes a block whenever something waits."""

    url: str
    backend: Solo
    token: trio.lowlevel.TrioToken
    nursery: trio.Nursery
    making: trio.CancelScope = field(default_factory=trio.CancelScope)
    busy: trio.Lock = field(default_factory=trio.Lock)

    def call(self, act: Callable[..., Awaitable[Any]], *arguments: Any) -> Any:
        """Run `act` in the node's thread."""
        return trio.from_thread.run(act, *arguments, trio_token=self.token)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Blocks are made on demand only."""
        self.call(self.stop)
        yield
        self.call(self.begin)

    async def begin(self) -> None:
        """Make blocks from now on."""
        self.making = trio.CancelScope()
        self.nursery.start_soon(self._make)

    async def _make(self) -> None:
        with self.making:
            async with self.busy:
                await self.backend.run()

    async def stop(self) -> None:
        """Make no more blocks. Waits for one that is being written."""
        self.making.cancel()
        async with self.busy:
            pass

    async def start(self, act: Callable[[], Awaitable[object]]) -> None:
        """Run `act` in the background."""
        self.nursery.start_soon(act)


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch, home: Path) -> Iterator[Node]:
    """A chain in memory, served to the commands under test."""
    assert home
    opened: list[Node] = []
    started = threading.Event()
    stop = trio.Event()

    async def serve() -> None:
        async with serving() as served, trio.open_nursery() as nursery:
            token = trio.lowlevel.current_trio_token()
            opened.append(Node(served.url, served.backend, token, nursery))
            await opened[0].begin()
            while not await served.backend.height():  # nothing can be proven before the first block
                await trio.sleep(0.001)
            started.set()
            await stop.wait()
            nursery.cancel_scope.cancel()

    thread = threading.Thread(target=trio.run, args=(serve,))
    thread.start()
    assert started.wait(60)
    monkeypatch.setenv("AIOS_RPC", opened[0].url)
    yield opened[0]
    opened[0].token.run_sync_soon(stop.set)
    thread.join(60)
    assert not thread.is_alive()
