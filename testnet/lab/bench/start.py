"""`aios bench start`: how long a user waits for a training, and for the network of the demo.

Each command runs in a process of its own, as from a shell, in turn with the same command of another
version of AIOS. Both use the installed libraries, and have their bytecode compiled.
"""

import compileall
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np
from pyarrow import csv

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.terminal import join_lines
from testnet.data.census import LABEL, Census, invent_census, load_adult
from testnet.lab.bench import Measured
from testnet.lab.bench.idle_testnet import compare_idle
from testnet.lab.bench.usage import watch_family

SOURCE: Final = Path(__file__).parents[3]
PACKAGES: Final = ("p2p_aios", "compute", "testnet")
RELEASE: Final = "804c6e3"
"""The commit of 0.15.0."""
SITES: Final = ("a.csv", "b.csv", "c.csv")
SHORT_ROWS: Final = 1000
READY: Final = "the network was ready after"
_TRAIN: Final = ("train", *SITES, "--label", LABEL, "--test", "test.csv", "-o", "model")
WORKS: Final = {
    "train": ((*_TRAIN, "--patience", "10"), None),  # or chance would decide the rounds
    "three_rounds": ((*_TRAIN, "--masked", "--epsilon", "1", "--rounds", "3"), SHORT_ROWS),
    "demo_ready": (("demo",), 0),
}
"""The arguments of `aios testnet`, and the most rows of each file."""


def measure(
    data: Path | None = None,
    beside: Path | None = None,
    runs: int = 3,
    report: Callable[[str], None] = lambda _: None,
    idle_s: int | None = None,
) -> Measured:
    """Raises Unavailable(`testnet_failed`), and as `load_adult`."""
    if idle_s is not None:
        return compare_idle(SOURCE, beside, idle_s, report)
    census = invent_census() if data is None else load_adult(data / "adult")
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        if (other := beside or _unpack_release(Path(folder))) is None:
            report("this is no clone with the source of 0.15.0: name a source with --beside")
        timer = partial(time_work, census=census)
        figures, theirs = compare_versions([*WORKS] * runs, timer, other, report)
    peer = "other" if beside else "0.15.0"
    return figures, {f"{peer}_{key}": value for key, value in theirs.items()}


def compare_versions(
    works: Sequence[str],
    timer: Callable[[str, Path], tuple[float, float]],
    other: Path | None,
    report: Callable[[str], None],
) -> Measured:
    """Time each work with both sources in turn. Returns our medians with ratios, and theirs."""
    sources = {"this": SOURCE}
    if other is not None:
        sources["other"] = other.absolute()
    for package in (source / name for source in sources.values() for name in PACKAGES):
        compileall.compile_dir(package, quiet=2)
    taken: dict[str, dict[str, list[float]]] = {"this": {}, "other": {}}
    for work in works:
        for name, source in sources.items():
            wall_s, cpu_s = timer(work, source)
            report(f"{work}, {name} version: {wall_s:.1f} s, {cpu_s:.1f} processor seconds")
            taken[name].setdefault(f"{work}_wall_s", []).append(wall_s)
            taken[name].setdefault(f"{work}_cpu_s", []).append(cpu_s)
    ours, theirs = ({k: round(median(v), 2) for k, v in each.items()} for each in taken.values())
    ratios = {f"{k.removesuffix('_s')}_ratio": round(ours[k] / v, 3) for k, v in theirs.items()}
    return ours | ratios, theirs


def time_work(work: str, source: Path, census: Census) -> tuple[float, float]:
    arguments, rows = WORKS[work]
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        for number, name in enumerate(SITES):
            part = census.given.take(np.arange(number, len(census.given), len(SITES)))
            csv.write_csv(part.slice(0, rows), Path(folder, name))
        csv.write_csv(census.unseen.slice(0, rows), Path(folder, "test.csv"))
        return time_command(("testnet", *arguments), source, folder)


def time_command(words: Sequence[str], source: Path, folder: str) -> tuple[float, float]:
    """Wall and processor seconds, until the command has ended or the demo is ready."""
    variables = {"PYTHONPATH": str(source), "PYTHONUNBUFFERED": "1", "AIOS_HOME": folder}
    begun_s, lines = time.monotonic(), []
    command = subprocess.Popen(
        python_command("p2p_aios.cli.main", *words),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        cwd=folder,
        env=child_environment() | variables,
    )
    with command, watch_family(command.pid) as cpu_s:
        for line in command.stdout or ():
            lines.append(line.rstrip())
            if READY in line:
                break
        taken = time.monotonic() - begun_s, cpu_s()
        if is_ready := any(READY in line for line in lines):
            command.send_signal(signal.SIGINT)
        command.communicate()
    if command.returncode and not is_ready:
        why = f"`aios {words[0]} {words[1]}` failed in {source}:"
        raise Unavailable("testnet_failed", join_lines(why, *lines[-5:]))
    return taken


def _unpack_release(folder: Path) -> Path | None:
    archive = folder / "source.tar"
    steps = (("git", "-C", SOURCE, "archive", "-o", archive, RELEASE), ("tar", "-xf", archive))
    with suppress(OSError, subprocess.CalledProcessError):
        for step in steps:
            subprocess.run(
                step, cwd=folder, env=child_environment(), capture_output=True, check=True
            )
        return folder
    return None
