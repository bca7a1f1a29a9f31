"""Environments with other programs, beside which a benchmark runs. AIOS never imports from them."""

import json
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import PYTHON, child_environment
from p2p_aios.system.process import ONE_THREAD
from testnet.lab.bench.usage import FamilyUsage, family_usage

INSTALL_S_MAX: Final = 900.0
RUN_S_MAX: Final = 900.0
END_S_MAX: Final = 60.0
SAMPLE_S: Final = 0.5
_READY: Final = "installed.txt"
"""A file in a complete environment, with what was installed."""


@dataclass(frozen=True, slots=True)
class Finished:
    """What a program has printed last, and what all its processes together have used."""

    printed: dict[str, Any]
    samples: Sequence[FamilyUsage]
    """Twice per second, while it ran."""


def make_environment(folder: Path, packages: Sequence[str]) -> Path:
    """Install packages into a virtual environment, if they are not there. Returns its Python.

    Raises Unavailable(`peer_not_installed`).
    """
    python, ready = folder / "bin" / "python", folder / _READY
    folder.parent.mkdir(parents=True, exist_ok=True)
    errors = folder.with_suffix(".log")
    wanted = "\n".join(packages)
    if ready.is_file() and ready.read_text() == wanted:
        return python
    for command in (
        (*PYTHON, "-m", "venv", "--clear", folder),
        (python, "-P", "-m", "pip", "install", "--quiet", *packages),
    ):
        with errors.open("w") as log:
            try:
                done = subprocess.run(
                    list(map(str, command)),
                    env=child_environment(),
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=log,
                    timeout=INSTALL_S_MAX,
                )
            except subprocess.TimeoutExpired:
                raise _missing(packages, f"not ready after {INSTALL_S_MAX:.0f} s") from None
        if done.returncode:
            raise _missing(packages, _last_line(errors))
    ready.write_text(wanted)
    return python


def run_program(command: Sequence[str], variables: Mapping[str, str], folder: Path) -> Finished:
    """Run a program whose last line is an object in JSON.

    folder: gets the files `output` and `errors`, with what it prints. Raises
    Unavailable(`peer_failed`).
    """
    output, errors = folder / "output", folder / "errors"
    with output.open("w") as out, errors.open("w") as err:
        process = subprocess.Popen(
            command,
            env=child_environment() | ONE_THREAD | dict(variables),
            stdin=subprocess.PIPE,
            stdout=out,
            stderr=err,
        )
    assert process.stdin is not None
    try:
        samples = _watch(process)
    finally:
        # Under `compute.cluster.parent_watch`, all processes of the program end now.
        process.stdin.close()
        process.wait(END_S_MAX)
    try:
        return Finished(json.loads(_last_line(output)), samples)
    except ValueError:
        raise Unavailable("peer_failed", _last_line(errors)) from None


def _watch(process: "subprocess.Popen[bytes]") -> list[FamilyUsage]:
    """Wait until a process has ended."""
    samples = []
    gives_up_at = time.monotonic() + RUN_S_MAX
    while process.poll() is None:
        if time.monotonic() > gives_up_at:
            raise Unavailable("peer_failed", f"not ready after {RUN_S_MAX:.0f} s")
        samples.append(family_usage(process.pid))
        time.sleep(SAMPLE_S)
    return samples


def _missing(packages: Sequence[str], why: str) -> Unavailable:
    return Unavailable("peer_not_installed", f"cannot install {packages[0]}: {why}")


def _last_line(file: Path) -> str:
    lines = file.read_text(errors="replace").strip().splitlines()
    return lines[-1] if lines else "it printed nothing"
