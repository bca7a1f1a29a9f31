"""Provides what tests need beside Python's packages, and finds the tests that have lacked it."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.ci.subjects import ROOT, TABLE, installs_of, subjects_of

WORK = ROOT.parent
"""The temporary folder around the clean copy."""
INSTALL_S_MAX = 400
TIMED_OUT = 124
"""The exit status of `timeout`."""
VARIABLES = {
    "asc": "AIOS_ASSEMBLYSCRIPT",
    "conda": "AIOS_CONDA_PYTHON",
    "helia": "AIOS_HELIA",
    "js-clients": "AIOS_JS_CLIENTS",
    "mcp": "AIOS_MCP_KIT",
    "models": "AIOS_PRETRAINED",
    "py-clients": "AIOS_PYTHON_CLIENTS",
    "python": "PATH",
    "s3": "AIOS_SEAWEEDFS",
    "wheel": "AIOS_WHEEL",
}
"""Each of these tools is installed into a folder, which the tests find by this variable."""
SKIP = re.compile(r"^SKIPPED \[\d+\] ([^:]+):.*", re.MULTILINE)


class CannotRun(Exception):
    """The tests cannot run at all."""


def say(text: str) -> None:
    print(f".ci/run: {text}", file=sys.stderr, flush=True)


def install(tool: str, deadline: float) -> bool:
    """Install a tool, unless the time runs out. Registries fail now and then, so try twice."""
    folder = WORK / tool
    command = [".ci/install", tool, folder] if tool in VARIABLES else [".ci/install", tool]
    for attempt in ("first", "second"):
        seconds = max(1, min(INSTALL_S_MAX, deadline - time.time()))
        status = subprocess.call(["timeout", str(seconds), *command], stdout=sys.stderr)
        if status == 0:
            break
        if status == TIMED_OUT and seconds < INSTALL_S_MAX:
            return False
        say(f"the {attempt} try to install {tool} failed")
    else:
        raise CannotRun("something that the tests need is not installed")
    if tool in VARIABLES:
        endings = {"python": f":{os.environ['PATH']}", "conda": "/bin/python"}
        os.environ[VARIABLES[tool]] = f"{folder}{endings.get(tool, '')}"
    return True


def unpack_releases(checkout: Path) -> None:
    """Give the tests the program of each release that has a file tests/releases/…-COMMIT.txt."""
    os.environ["AIOS_RELEASES"] = str(WORK / "releases")
    for lock in ROOT.glob("tests/releases/*-*.txt"):
        release = lock.stem.rpartition("-")[2]
        archive = subprocess.run(["git", "-C", checkout, "archive", release], capture_output=True)
        if archive.returncode:
            raise CannotRun(f"the history has no release {release}; is this a shallow clone?")
        folder = WORK / "releases" / release
        folder.mkdir(parents=True)
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)


def skips_for_tools(report: str, subjects: Sequence[str]) -> Iterator[str]:
    """The tests that have lacked a tool, unless another subject runs them with it."""
    for skip in SKIP.finditer(report):
        lacking = {tool for tool, words in TABLE["missing"].items() if re.search(words, skip[0])}
        elsewhere = installs_of(subjects_of(skip[1])) - installs_of(subjects)
        if lacking - elsewhere:
            yield skip[0]
