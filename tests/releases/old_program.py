"""The last release, run from its source with today's interpreter and libraries.

`python -m tests.releases.old_program COMMIT MODULE [ARGUMENT ...]` runs a module with it.
"""

import os
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.sources import PACKAGES, ROOT

RUN_S_MAX = 300
PARTS = (*PACKAGES, "docs", "README.md", "pyproject.toml")
"""What is taken of a release. Its tests would hide today's, which have the same names."""


@dataclass(frozen=True)
class Program:
    source: Path

    @property
    def variables(self) -> dict[str, str]:
        """They make a process and its children import this program, and then today's tests."""
        return {"PYTHONPATH": os.pathsep.join(map(str, dict.fromkeys((self.source, ROOT))))}

    def run(self, *arguments: object, **variables: object) -> str:
        """What Python prints with these arguments."""
        done = subprocess.run(
            [sys.executable, "-P", *map(str, arguments)],
            env=os.environ | self.variables | {name: str(variables[name]) for name in variables},
            capture_output=True,
            text=True,
            timeout=RUN_S_MAX,
        )
        assert done.returncode == 0, f"{self.source}: {arguments}\n{done.stdout}\n{done.stderr}"
        return done.stdout


def unpack_release(commit: str, scratch: Path) -> Path:
    """The source of a release: in $AIOS_RELEASES, or else from the history of the checkout."""
    source = scratch / commit
    source.mkdir()
    subprocess.run(["tar", "-x", "-C", source], input=_archive(commit), check=True)
    return source


def find_release(commit: str, scratch: Path) -> Program:
    source = unpack_release(commit, scratch)
    program = Program(source)
    asked = f"import {', '.join(PACKAGES)}; print({', '.join(f'{p}.__file__' for p in PACKAGES)})"
    expected = " ".join(str(source / package / "__init__.py") for package in PACKAGES)
    assert program.run("-c", asked).strip() == expected, "the release is not what Python imports"
    return program


def _archive(commit: str) -> bytes:
    if named := os.environ.get("AIOS_RELEASES"):
        if not Path(named, commit, "p2p_aios").is_dir():
            pytest.fail(f"AIOS_RELEASES is {named!r}, where there is no source in {commit!r}")
        return subprocess.check_output(["tar", "-c", "-C", Path(named, commit), *PARTS])
    try:
        return subprocess.check_output(["git", "-C", ROOT, "archive", commit, *PARTS])
    except OSError, subprocess.CalledProcessError:
        pytest.skip(f"git has no commit {commit}: set AIOS_RELEASES to a folder that holds it")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        variables = os.environ | find_release(sys.argv[1], Path(scratch)).variables
        sys.exit(subprocess.call([sys.executable, "-P", "-m", *sys.argv[2:]], env=variables))
