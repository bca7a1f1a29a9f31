"""Flower's own deployment on this machine: a SuperLink, and a SuperNode for each site."""

import json
import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from compute.flower.child import QUIET, InstalledApp
from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from testnet.lab.bench.environments import RUN_S_MAX

PACKAGES: Final = ("flwr==1.42.0",)
_LOOPBACK: Final = ("--insecure", "--host=127.0.0.1")


@dataclass(frozen=True, slots=True)
class Deployment:
    """The methods raise Unavailable(`peer_failed`)."""

    start: Callable[..., "subprocess.Popen[bytes]"]
    log: Path

    def run(self, app: Path) -> None:
        following = self.submit(app)
        self.wait_for(lambda: following.poll() is not None)

    def submit(self, app: Path) -> "subprocess.Popen[bytes]":
        """Returns a process that ends with the run."""
        return self.start("flwr", "run", app, "bench", "--stream")

    def wait_for(self, is_done: Callable[[], bool]) -> None:
        gives_up_s = time.monotonic() + RUN_S_MAX
        while not is_done():
            if time.monotonic() > gives_up_s:
                raise self.explain_failure()
            time.sleep(0.2)

    def explain_failure(self) -> Unavailable:
        return Unavailable("peer_failed", self.log.read_text(errors="replace")[-400:])


@contextmanager
def open_deployment(
    apps: Sequence[InstalledApp], scratch: Path, route: Callable[[int], int] | None = None
) -> Iterator[Deployment]:
    """route: gets the SuperLink's port, and gives the one that a SuperNode uses in its place."""
    tools, log = apps[0].python.parent, scratch / "flower.log"
    link, *ports = _find_ports(1 + len(apps))
    connection = f'[superlink.bench]\naddress = "127.0.0.1:{link}"\ninsecure = true\n'
    (scratch / "config.toml").write_text(connection)
    variables = child_environment() | QUIET
    variables |= dict.fromkeys(ONE_THREAD, str(apps[0].threads))
    variables["PATH"] = os.pathsep.join([str(tools), variables.get("PATH", os.defpath)])
    with ExitStack() as stack:
        output = stack.enter_context(log.open("ab"))

        def start(program: str, *words: object, home: Path = scratch) -> "subprocess.Popen[bytes]":
            command = python_command(
                "compute.cluster.parent_watch", "", "--", tools / program, *words
            )
            streams: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": output, "stderr": output}
            own = variables | {"FLWR_HOME": str(home)}
            # Linux divides a busy processor among sessions, and each site of a study has its own.
            process = subprocess.Popen(
                command, env=own, cwd=scratch, start_new_session=True, **streams
            )
            return stack.enter_context(process)

        deployment = Deployment(start, log)
        offline = "--disable-runtime-dependency-installation"
        start("flower-superlink", *_LOOPBACK, f"--port={link}", offline)
        deployment.wait_for(lambda: _listens(link))
        for app, port in zip(apps, ports, strict=True):
            pairs = (f"{name}={json.dumps(value)}" for name, value in app.node_config.items())
            words = f"--port={port}", f"--node-config={' '.join(pairs)}"
            address = f"--superlink=127.0.0.1:{route(link) if route else link}"
            start("flower-supernode", *_LOOPBACK, *words, address, home=scratch / f"node-{port}")
        yield deployment


def _find_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        servers = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [server.getsockname()[1] for server in servers]


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
