"""A private network on this machine, made with the commands of the manual.

    with PrivateNetwork(folder) as network:
        network.found("North Clinic")
        network.add_site("East Clinic", table)
        network.run("University", "init", "--invite", network.invite("University", "researcher"))

Each organisation has a working folder and an AIOS_HOME of its own.
"""

import os
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment
from p2p_aios.system.files import make_parents
from testnet.ensemble.roster import AIOS
from testnet.folder.ports import choose_ports

WAIT_S_MAX: Final = 180


class PrivateNetwork(ExitStack):
    """Its processes end with the context."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder.absolute()
        self.urls: dict[str, str] = {}
        """By founder. Its certificate is FOLDER/NAME/node/rpc.crt."""

    def found(self, *founders: str) -> None:
        """Found the network, and start the nodes. One founder may invite."""
        free = iter(choose_ports(2 * len(founders)))
        ports = {name: next(free) for name in founders}
        for name, port in ports.items():
            self.urls[name] = f"https://127.0.0.1:{port}"
            line = "network found node --name clinics --private --one-invites --preset fast "
            line += f"--announce 127.0.0.1 --listen /ip4/127.0.0.1/tcp/{next(free)}"
            self.run(name, *line.split(), "--rpc-listen", f"127.0.0.1:{port}", "--founder", name)
        entries = [self.folder / name / "node" / "entry.json" for name in founders]
        for name in founders:
            self.run(name, "network", "join", "node", *entries)
            self.serve(name, "node", "run", "--config", "node/node.toml")
        logs = [self.folder / name / "node.log" for name in founders]
        self.until("there are blocks", lambda: all(b"height=2" in it.read_bytes() for it in logs))

    def invite(self, guest: str, role: str) -> Path:
        file = self.folder / f"{guest}.{role}.invite"
        self.run(next(iter(self.urls)), "network", "invite", guest, "--role", role, "-o", file)
        return file

    def add_site(self, name: str, data: Path, *more: object, **variables: str) -> None:
        """Returns when it waits for requests. variables: of its environment."""
        words = "worker", "join", "--invite", self.invite(name, "site"), "--data", data.absolute()
        log = self.serve(name, *words, *more, **variables)
        self.until(f"{log} says `ready`", lambda: b"\nready: " in log.read_bytes())

    def run(self, who: str, *words: object) -> str:
        """The output of `aios WORDS`. Raises Unavailable(`qa_command_failed`)."""
        process = self._start(who, words, subprocess.PIPE)
        output, errors = process.communicate(timeout=WAIT_S_MAX)
        if process.returncode:
            raise Unavailable("qa_command_failed", f"{who}: {errors or output}")
        return output

    def serve(self, who: str, *words: object, **variables: str) -> Path:
        """Start a command in the background. Returns its log."""
        make_parents(path := self.folder / who / f"{words[0]}.log")
        with path.open("a") as log:
            self._start(who, words, log.fileno(), **variables)
        return path

    def until(self, what: str, holds: Callable[[], object]) -> None:
        """Raises Unavailable(`testnet_slow`)."""
        deadline_s = time.monotonic() + WAIT_S_MAX
        while not holds():
            if time.monotonic() > deadline_s:
                raise Unavailable("testnet_slow", f"waited in vain until {what}")
            time.sleep(0.2)

    def _start(
        self, who: str, words: tuple[object, ...], out: int, **variables: str
    ) -> subprocess.Popen[str]:
        (place := self.folder / who).mkdir(parents=True, exist_ok=True)
        kept = {name: text for name, text in os.environ.items() if not name.startswith("AIOS_")}
        env = child_environment(kept | {"AIOS_HOME": str(place / "home")} | variables)
        line = [*AIOS, *map(str, words)]
        process = subprocess.Popen(
            line, cwd=place, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=out, text=True
        )
        self.callback(self.enter_context(process).terminate)
        return process
