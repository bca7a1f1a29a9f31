"""`aios bench start --idle-s`: what the default testnet takes while nobody uses it.

It is measured when it is ready, when it has settled, and again after the README's jobs and a pause.
An invited worker takes part in those jobs, as in the README, and does not count.
"""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import httpx2

from compute.cluster.parent_watch import descendants_of
from p2p_aios.errors import Unavailable, require
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.terminal import join_lines
from testnet.ensemble.state import read_state
from testnet.folder.layout import layout_at
from testnet.lab.bench import Measured
from testnet.lab.bench.usage import family_usage, watch_family

ENCODER: Final = "sentence-transformers/all-MiniLM-L6-v2"
JOBS: Final = (
    f"embed texts.csv --text text --model {ENCODER} -o vectors.parquet",
    "train site-a.csv --label income -o model",
    "predict new.csv --model model/model.onnx -o out.csv",
)
SETTLING_S: Final = 60
"""When a testnet is ready, its validators still load kernels, and then drop them again."""
WATCHED_SHARE: Final = 1 / 3
"""Processor time is that of the end of the pause, when all is unloaded."""
JOIN_S_MAX: Final = 900
CALL_S_MAX: Final = 60


@dataclass(slots=True)
class _Shell:
    """Runs the commands of one version of AIOS in a folder of their own."""

    source: Path
    folder: Path
    variables: dict[str, str] = field(default_factory=dict)

    @property
    def environment(self) -> dict[str, str]:
        own = {"PYTHONPATH": str(self.source), "AIOS_HOME": str(self.folder / "home")}
        return child_environment() | own | self.variables

    def run(self, words: str) -> str:
        """Raises Unavailable(`testnet_failed`)."""
        command = python_command("p2p_aios.cli.main", *words.split())
        ended = subprocess.run(
            command, cwd=self.folder, env=self.environment, capture_output=True, text=True
        )
        if ended.returncode:
            raise self.failure(words, ended.stderr)
        return ended.stdout

    def failure(self, words: str, output: str) -> Unavailable:
        why = f"`aios {words}` failed in {self.source}:"
        return Unavailable("testnet_failed", join_lines(why, *output.splitlines()[-5:]))


def compare_idle(
    source: Path, other: Path | None, idle_s: int, report: Callable[[str], None]
) -> Measured:
    """Measure one version after the other. Raises Unavailable(`testnet_failed`)."""
    # The other goes first: if it does not run here, nobody has waited in vain.
    theirs = {} if other is None else _measure_source(other.absolute(), idle_s, report)
    ours = _measure_source(source, idle_s, report)
    return ours, {f"other_{name}": value for name, value in theirs.items()}


def _measure_source(source: Path, idle_s: int, report: Callable[[str], None]) -> dict[str, float]:
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        shell = _Shell(source, Path(folder))
        try:
            report(f"starting the testnet of {source}")
            shell.run("testnet up --detach")
            state = require(read_state(layout_at(shell.folder / ".testnet")), "it is ready")
            pid = state.supervisor.pid
            ready = family_usage(pid)
            report(f"ready with {ready.memory_mb:.0f} MiB; it settles for {SETTLING_S} s")
            time.sleep(SETTLING_S)
            settled, processes = family_usage(pid), 1 + len(descendants_of(pid))
            report(f"settled at {settled.memory_mb:.0f} MiB; running the README's jobs")
            _run_jobs(shell)
            used = family_usage(pid)
            report(f"{used.memory_mb:.0f} MiB after the jobs; idle for {idle_s} s")
            time.sleep((1 - WATCHED_SHARE) * idle_s)
            with watch_family(pid) as cpu_s:
                before_s = cpu_s()
                time.sleep(WATCHED_SHARE * idle_s)
                cores = (cpu_s() - before_s) / (WATCHED_SHARE * idle_s)
            idle = family_usage(pid)
            report(f"idle with {idle.memory_mb:.0f} MiB and {cores:.2f} of a core")
        finally:
            shell.run("testnet down")
    return {
        "ready_mib": round(ready.memory_mb),
        "settled_mib": round(settled.memory_mb),
        "settled_processes": processes,
        "after_jobs_mib": round(used.memory_mb),
        "idle_mib": round(idle.memory_mb),
        "idle_to_settled_ratio": round(idle.memory_mb / settled.memory_mb, 3),
        "idle_cores": round(cores, 3),
    }


def _run_jobs(shell: _Shell) -> None:
    shell.variables = json.loads(shell.run("testnet env --json"))
    shell.run("testnet samples")
    with _invited_worker(shell):
        _embed_by_rpc(shell)
        for job in JOBS:
            shell.run(f"job run {job} --yes")


@contextmanager
def _invited_worker(shell: _Shell) -> Iterator[None]:
    shell.run("testnet invite -o box.invite")
    words, log = "worker join --invite box.invite --brought-mib 256", shell.folder / "worker.log"
    command = python_command("p2p_aios.cli.main", *words.split())
    with (
        log.open("wb") as output,
        subprocess.Popen(
            command, cwd=shell.folder, env=shell.environment, stdout=output, stderr=output
        ) as worker,
    ):
        try:
            deadline_s = time.monotonic() + JOIN_S_MAX
            while "waiting for work" not in log.read_text():
                if worker.poll() is not None or time.monotonic() > deadline_s:
                    raise shell.failure(words, log.read_text())
                time.sleep(1)
            yield
        finally:
            worker.terminate()


def _embed_by_rpc(shell: _Shell) -> None:
    headers = {"Authorization": f"Bearer {shell.variables['AIOS_TOKEN']}"}
    with httpx2.Client(headers=headers, timeout=CALL_S_MAX, trust_env=False) as client:

        def call(method: str, **params: object) -> dict[str, str]:
            body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
            answer = client.post(shell.variables["AIOS_RPC"], json=body).json()
            if "error" in answer or answer["result"].get("state") == "failed":
                raise shell.failure(method, json.dumps(answer))
            return dict(answer["result"])

        id = call("job.run", task="embed", model=ENCODER, rows=["a text"])["id"]
        while call("job.results", id=id, timeout_ms=25_000)["state"] != "done":
            pass
