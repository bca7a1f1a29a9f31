"""A released program, run from its source with today's interpreter and libraries.

`python -m tests.releases.old_program COMMIT MODULE [ARGUMENT ...]` runs a module with it.
"""

import json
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
RARE_COLLECTIONS = "import atexit, gc; gc.set_threshold(20_000); atexit.register(gc.freeze)"
"""As `collect_rarely`, which the releases lack. It saves up to a third of each start."""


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

    def ask(self, errand: str, testnet: Path, url: str, **named: object):
        """What `old_client.py` finds out at a node, if it runs with this program."""
        arguments = (errand, testnet, url, *(f"{name}={named[name]}" for name in named))
        home = testnet / "home"
        return json.loads(self.run("-m", "tests.releases.old_client", *arguments, AIOS_HOME=home))


TODAY = Program(ROOT)


def unpack_release(commit: str, scratch: Path) -> Path:
    """The source of a release: in $AIOS_RELEASES, or else from the history of the checkout."""
    source = scratch / commit
    source.mkdir()
    subprocess.run(["tar", "-x", "-C", source], input=_archive(commit), check=True)
    return source


def find_release(commit: str, scratch: Path) -> Program:
    # Imported here, since releases import this module too, and their `testnet` lacks it.
    from testnet.lab.porting import port_in_place

    source = unpack_release(commit, scratch)
    port_in_place(source)
    (source / "sitecustomize.py").write_text(RARE_COLLECTIONS)
    program = Program(source)
    asked = f"import {', '.join(PACKAGES)}; print({', '.join(f'{p}.__file__' for p in PACKAGES)})"
    expected = " ".join(str(source / package / "__init__.py") for package in PACKAGES)
    assert program.run("-c", asked).strip() == expected, "the release is not what Python imports"
    return program


def share_release(commit: str, temporaries: pytest.TempPathFactory) -> Program:
    """The one copy of this run of the tests, so that it is compiled once. Do not change it."""
    run = temporaries.getbasetemp()
    if run.name.startswith("popen-gw"):  # Each worker of xdist has a folder in that of the run.
        run = run.parent
    if not (source := run / f"release-{commit}").is_dir():
        own = find_release(commit, temporaries.mktemp("unpacked")).source
        try:
            own.rename(source)
        except OSError:
            assert source.is_dir(), "only another worker can have been faster"
    return Program(source)


def refusals(answers: dict) -> dict[str, dict]:
    """The queries that the errand `read` asked in vain. All must have been for absent things."""
    refused = {name: answer for name, answer in answers.items() if "refused" in answer}
    assert all(answer["is_absent"] for answer in refused.values()), refused
    return refused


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
