"""One Flower app with three uneven sites: in a study, and on a SuperLink with SuperNodes."""

import json
import os
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import safetensors.numpy
import trio

import testnet.lab.bench.peers
from compute.flower.child import QUIET, InstalledApp
from compute.flower.project import AppConfig
from compute.sdk.studies import order_study
from compute.sdk.study_folder import SavedStudy
from compute.studies.kinds.flower.report import WEIGHTS_FILE
from p2p_aios.errors import Unavailable, invariant
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from testnet.lab.bench import Measured
from testnet.lab.bench.environments import RUN_S_MAX, make_environment
from testnet.lab.mnist import load_mnist
from testnet.trials.flower import install_apps, name_app_sites
from testnet.trials.study import open_sites
from testnet.trials.study_network import LocalSites

PACKAGES: Final = ("flwr==1.42.0",)
SITE_ROWS: Final = (3000, 6000, 9000)
ROUNDS: Final = 5
MASKED_ROUNDS: Final = 3
"""Of SecAgg+. The first one is not timed, because it waits for the SuperNodes."""
_PROJECT: Final = """
[project]
name = "digits"
version = "1.0.0"
[tool.flwr.app]
publisher = "aios"
components = {{ serverapp = "digits:server", clientapp = "digits:client" }}
[tool.flwr.app.config]
sites = {sites}
num-server-rounds = {rounds}
lr = 0.05
masked = {masked}
out = {out}
"""
_MASKED_CLIENT: Final = """
from flwr.client.mod import secaggplus_mod
client = ClientApp(client_fn=make_client, mods=[secaggplus_mod])
"""


def measure(
    report: Callable[[str], None], data: Path, environments: Path | None = None
) -> Measured:
    """Raises Unavailable: `peer_not_installed`, `peer_failed`; and as `load_mnist`."""
    with TemporaryDirectory(prefix="aios-bench-") as name:
        scratch = Path(name)
        sites = _write_sites(data / "mnist", scratch)
        configs: list[AppConfig] = [{"rows": str(path)} for path in sites]
        python = make_environment((environments or scratch).absolute() / "flower-app", PACKAGES)
        plain, masked = (
            write_app(scratch / name, name == "masked") for name in ("plain", "masked")
        )
        apps = install_apps(plain, python, configs)
        first, last, round_s = trio.run(_study, apps, scratch)
        report(f"study: {round_s:.2f} s a round")
        with _deploying(apps, scratch) as run:
            plain_s, accuracy = run(plain)
            report(f"Flower: {plain_s:.2f} s a round")
            masked_s, _ = run(masked)
            report(f"Flower with SecAgg+: {masked_s:.2f} s a round")
        own = safetensors.numpy.load_file(first.folder / WEIGHTS_FILE)
        exact, rounded = (_flatten(np.load(app / "first.npz")) for app in (plain, masked))
    own_error, masked_error = (float(np.abs(it - exact).max()) for it in (_flatten(own), rounded))
    rows = last.result.tables["metrics"].records()
    reached = [row["value"] for row in rows if row["metric"] == "accuracy"][-1]
    figures = {
        "weight_error_millionths": 1e6 * own_error,
        "accuracy_percent": 100 * float(reached or 0),
    }
    figures["accuracy_gap_points"] = abs(figures["accuracy_percent"] - 100 * accuracy)
    figures |= {"round_s": round_s, "round_ratio": round_s / masked_s}
    peers = {"flower_accuracy_percent": 100 * accuracy, "unmasked_flower_round_s": plain_s}
    peers |= {"flower_round_s": masked_s, "flower_weight_error_millionths": 1e6 * masked_error}
    return figures, peers


def write_app(folder: Path, is_masked: bool) -> Path:
    folder.mkdir()
    code = (Path(*testnet.lab.bench.peers.__path__) / "flower_app.py").read_text()
    (folder / "digits.py").write_text(code + (_MASKED_CLIENT if is_masked else ""))
    given = {"masked": is_masked, "out": str(folder), "sites": len(SITE_ROWS)}
    given["rounds"] = MASKED_ROUNDS if is_masked else ROUNDS
    project = _PROJECT.format(**{name: json.dumps(value) for name, value in given.items()})
    (folder / "pyproject.toml").write_text(project)
    return folder


def _flatten(arrays: Any) -> Any:
    return np.concatenate([arrays[name].ravel() for name in sorted(arrays)])


def _write_sites(mnist: Path, scratch: Path) -> Iterator[Path]:
    train, test = load_mnist(mnist)
    for site, ends in enumerate(pairwise(np.cumsum([0, *SITE_ROWS]))):
        own, held = slice(*ends), slice(site, None, len(SITE_ROWS))
        path = scratch / f"site-{site}.npz"
        np.savez(path, x=train.x[own], y=train.y[own], test_x=test.x[held], test_y=test.y[held])
        yield path


async def _study(apps: Sequence[InstalledApp], out: Path) -> tuple[SavedStudy, SavedStudy, float]:
    """The time of a round includes its share of submitting, joining, signing and saving."""
    one, all_ = (order_study("flower", app=apps[0], rounds=count) for count in (1, ROUNDS))
    async with open_sites(LocalSites(name_app_sites(apps), has_processes=True), [one]) as network:
        first = await network.run(one, out / "one")
        began_s = time.monotonic()
        last = await network.run(all_, out / "all")
        return first, last, (time.monotonic() - began_s) / ROUNDS


@contextmanager
def _deploying(
    apps: Sequence[InstalledApp], scratch: Path
) -> Iterator[Callable[[Path], tuple[float, float]]]:
    """Yields what runs an app, and gives the median seconds of a round and the last accuracy."""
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
            return stack.enter_context(subprocess.Popen(command, env=own, cwd=scratch, **streams))

        def run(app: Path) -> tuple[float, float]:
            following = start("flwr", "run", app, "bench", "--stream")
            _wait_for(lambda: following.poll() is not None, log)
            if not (app / "rounds.json").exists():
                raise _failed(log)
            accuracies, ends, replies = zip(
                *json.loads((app / "rounds.json").read_text()), strict=True
            )
            invariant(set(replies) == {len(apps)}, "all SuperNodes have taken part")
            return statistics.median(b - a for a, b in pairwise(ends)), accuracies[-1]

        loopback = "--insecure", "--host=127.0.0.1"
        start(
            "flower-superlink",
            *loopback,
            f"--port={link}",
            "--disable-runtime-dependency-installation",
        )
        _wait_for(lambda: _listens(link), log)
        for app, port in zip(apps, ports, strict=True):
            rows = f"--node-config=rows={json.dumps(app.node_config['rows'])}"
            words = f"--port={port}", f"--superlink=127.0.0.1:{link}", rows
            start("flower-supernode", *loopback, *words, home=scratch / f"node-{port}")
        yield run


def _find_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        servers = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [server.getsockname()[1] for server in servers]


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _wait_for(is_done: Callable[[], bool], log: Path) -> None:
    gives_up_s = time.monotonic() + RUN_S_MAX
    while not is_done():
        if time.monotonic() > gives_up_s:
            raise _failed(log)
        time.sleep(0.5)


def _failed(log: Path) -> Unavailable:
    return Unavailable("peer_failed", log.read_text(errors="replace")[-400:])
