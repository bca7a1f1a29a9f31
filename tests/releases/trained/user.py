"""Runs `aios` as the user does whose files are in the working folder."""

import json
import os
import shlex
import socket
import subprocess
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path

import pytest

from p2p_aios.system.children import python_command
from tests.live.aios_here import AiosHere

RUN_S_MAX = 900
BASES = ("bases/encoder", "bases/decoder")


@contextmanager
def working_in(folder: Path) -> Iterator[None]:
    """With its home and its pretrained models, and without a node or a hub of models."""
    with chdir(folder), pytest.MonkeyPatch.context() as patch, socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        patch.setenv("AIOS_RPC", f"http://127.0.0.1:{deaf.getsockname()[1]}")
        patch.setenv("AIOS_HOME", str(folder / "home"))
        patch.setenv("AIOS_BASES", os.pathsep.join(str(folder / base) for base in BASES))
        patch.setenv("HF_HUB_OFFLINE", "1")
        patch.syspath_prepend(folder)
        yield


def aios(line: str):
    """The last value that a command prints as JSON. It runs in this process, and must succeed."""
    return AiosHere({})(*shlex.split(line))


def aios_apart(line: str) -> None:
    """For a command that starts processes."""
    subprocess.run(_command(line), check=True, timeout=RUN_S_MAX)


@contextmanager
def running(line: str) -> Iterator[dict]:
    """For a command that runs until it is stopped. Gives the first value that it prints."""
    with subprocess.Popen(_command(f"--json {line}"), stdout=subprocess.PIPE) as process:
        try:
            first = process.stdout.readline()
            assert first, f"`aios {line}` has not started"
            yield json.loads(first)
        finally:
            process.terminate()
            process.communicate()


def _command(line: str) -> tuple[str, ...]:
    return python_command("p2p_aios.cli.main", *shlex.split(line))
