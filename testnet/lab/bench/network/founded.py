"""A network on free loopback ports, made with the commands of the manual.

Each organisation has a working folder and an AIOS_HOME of its own.
"""

import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment
from p2p_aios.system.files import make_parents
from testnet.ensemble.roster import AIOS
from testnet.folder.ports import choose_ports

WAIT_S_MAX: Final = 180
APART: Final = ("setsid", "setpriv", "--pdeathsig", "TERM")
"""Each process has its own session, as in a testnet, and still ends with this one. In a shared
session, the RPC would give way to all sites, and not only to its node."""


class FoundedNetwork(ExitStack):
    """Its processes end with the context."""

    def __init__(self, folder: Path, *, is_private: bool = True) -> None:
        super().__init__()
        self.folder, self._is_private = folder.absolute(), is_private
        self.urls: dict[str, str] = {}
        """By founder."""
        self.pids: list[int] = []
        """Of its nodes and sites."""

    def found(self, *founders: str) -> None:
        """Found the network, and start the nodes. One founder may invite."""
        free = iter(choose_ports(2 * len(founders)))
        ports = {name: next(free) for name in founders}
        scheme, rules = ("https", "--private --one-invites") if self._is_private else ("http", "")
        for name, port in ports.items():
            self.urls[name] = f"{scheme}://127.0.0.1:{port}"
            line = f"network found node --name clinics {rules} "
            line += f"--announce 127.0.0.1 --listen /ip4/127.0.0.1/tcp/{next(free)}"
            self.run(name, *line.split(), "--rpc-listen", f"127.0.0.1:{port}", "--founder", name)
        entries = [self.folder / name / "node" / "entry.json" for name in founders]
        for name in founders:
            self.run(name, "network", "join", "node", *entries)
            self.serve(name, "node", "run", "--config", "node/node.toml")
        for name in founders:
            self.until_logged(name, "node", "block height=")

    def certificate(self, founder: str) -> Path | None:
        return self.folder / founder / "node" / "rpc.crt" if self._is_private else None

    def invite(self, guest: str, role: str) -> Path:
        file = self.folder / f"{guest}.{role}.invite"
        self.run(next(iter(self.urls)), "network", "invite", guest, "--role", role, "-o", file)
        return file

    def start_site(self, name: str, data: Path, *options: object) -> None:
        self.serve(name, "worker", "join", "--data", data.absolute(), "--rows-min=1", *options)

    def run(self, who: str, *words: object) -> str:
        """The output of `aios WORDS`. Raises Unavailable(`qa_command_failed`)."""
        process = self._start(who, words, subprocess.PIPE)
        output, errors = process.communicate(timeout=WAIT_S_MAX)
        if process.returncode:
            raise Unavailable("qa_command_failed", f"{who}: {errors or output}")
        return output

    def serve(self, who: str, *words: object) -> None:
        """Start a command in the background. Its first word names its log."""
        make_parents(path := self.folder / who / f"{words[0]}.log")
        with path.open("a") as log:
            self.pids.append(self._start(who, words, log.fileno()).pid)

    def read_log(self, who: str, log: str) -> str:
        return (self.folder / who / f"{log}.log").read_text(errors="replace")

    def until_logged(self, who: str, log: str, words: str) -> None:
        """Raises Unavailable(`testnet_slow`)."""
        deadline_s = time.monotonic() + WAIT_S_MAX
        while words not in (said := self.read_log(who, log)):
            if time.monotonic() > deadline_s or "error [" in said:
                raise Unavailable("testnet_slow", f"{who} does not log {words!r}: {said[-400:]}")
            time.sleep(0.2)

    def _start(self, who: str, words: tuple[object, ...], out: int) -> subprocess.Popen[str]:
        (place := self.folder / who).mkdir(parents=True, exist_ok=True)
        kept = {name: text for name, text in os.environ.items() if not name.startswith("AIOS_")}
        env = child_environment(kept | {"AIOS_HOME": str(place / "home")})
        line = [*APART, *AIOS, *map(str, words)]
        process = subprocess.Popen(
            line, cwd=place, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=out, text=True
        )
        self.callback(self.enter_context(process).terminate)
        return process
