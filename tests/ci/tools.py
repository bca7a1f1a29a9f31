"""Provides what tests need beside Python's packages, and finds the tests that have lacked it."""

import os
import re
import shlex
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.ci.shell import run_shell, say
from tests.ci.subjects import ROOT, TABLE, installs_of, subjects_of

WORK = ROOT.parent
"""The temporary folder around the clean copy."""
INSTALL_S_MAX = 400
VARIABLES = {
    "asc": "AIOS_ASSEMBLYSCRIPT",
    "conda": "AIOS_CONDA_PYTHON",
    "helia": "AIOS_HELIA",
    "js-clients": "AIOS_JS_CLIENTS",
    "mcp": "AIOS_MCP_KIT",
    "models": "AIOS_PRETRAINED",
    "py-clients": "AIOS_PYTHON_CLIENTS",
    "s3": "AIOS_SEAWEEDFS",
    "wheel": "AIOS_WHEEL",
}
"""Each of these tools is installed into a folder, which the tests find by this variable."""
SKIP = re.compile(r"^SKIPPED \[\d+\] ([^:]+):.*", re.MULTILINE)


class CannotRun(Exception):
    """The tests cannot run at all."""


def install(tool: str, deadline: float) -> bool:
    """Install a tool, and say whether that has worked. Registries fail at times, so try twice."""
    folder = WORK / tool
    command = [".ci/install", tool, str(folder)] if tool in VARIABLES else [".ci/install", tool]
    for attempt in ("first", "second"):
        status, _ = run_shell(shlex.join(command), min(deadline, time.time() + INSTALL_S_MAX))
        if status == 0:
            break
        say(f"the {attempt} try to install {tool} failed")
    else:
        return False
    if tool in VARIABLES:
        os.environ[VARIABLES[tool]] = str(folder / "bin" / "python" if tool == "conda" else folder)
    return True


def unpack_releases(checkout: Path) -> None:
    """Give the tests the source of the release that tests/releases/lock-COMMIT.txt names."""
    os.environ["AIOS_RELEASES"] = str(WORK / "releases")
    for lock in ROOT.glob("tests/releases/lock-*.txt"):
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
        sharing = subjects_of(skip[1])
        if sharing.intersection(subjects):  # Else a module of another folder has skipped it.
            lacking -= installs_of(sharing) - installs_of(subjects)
        if lacking:
            yield skip[0]
