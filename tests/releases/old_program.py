"""A released program, run from its source with today's interpreter and libraries.

`python -m tests.releases.old_program COMMIT MODULE [ARGUMENT ...]` runs a module with it.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.sources import PACKAGES, ROOT

RUN_S_MAX = 300
PARTS = (*PACKAGES, "docs", "README.md", "pyproject.toml")
"""What is taken of a release. Its tests would hide today's, which have the same names."""
RARE_COLLECTIONS = "import atexit, gc; gc.set_threshold(20_000); atexit.register(gc.freeze)"
"""As `collect_rarely`, which the releases lack. It saves up to a third of each start."""
PORTS = (
    ("p2p_aios/system/support.py", r"PYTHONS = .*", f"PYTHONS = ({sys.version_info[:2]},)"),
    # Since Python 3.14, threads have their own attribute of that name.
    ("p2p_aios/system/background.py", r"self\._context\b", "self._variables"),
    # Typer now prefers the annotations of a function to those of its signature.
    (
        "p2p_aios/cli/bench/commands.py",
        r"(run.__signature__ = .*)",
        r"\1\n    run.__annotations__ = {}",
    ),
    # Not every build of Python has these functions.
    ("testnet/ensemble/processes.py", r"os.pidfd_open\(process.pid\)", "os.open(os.devnull, 0)"),
    ("testnet/ensemble/processes.py", r"signal.pidfd_send_signal\(handle", "os.kill(process.pid"),
    (
        "compute/contributor/data_origin.py",
        r'os.memfd_create\("rows"\)',
        '__import__("ctypes").CDLL(None).memfd_create(b"rows", 1)',
    ),
    # Since version 51, cryptography does not write a result over its input.
    (
        "p2p_aios/storage/objects/keys.py",
        r"crypt_into\(_NONCE, (.*), None",
        r"crypt_into(_NONCE, bytes(\1), None",
    ),
)
"""Files, patterns and replacements that let a release run here. None changes a result."""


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
    source = unpack_release(commit, scratch)
    _declare_commands(source)
    _port(source)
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


def _declare_commands(source: Path) -> None:
    """As an installation does. The entry points of today's program name modules that it lacks."""
    project = tomllib.loads((source / "pyproject.toml").read_text())["project"]
    commands = project.get("entry-points", {}).get("aios.commands", {})
    folder = source / f"p2p_aios-{project['version']}.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text(f"Name: {project['name']}\nVersion: {project['version']}\n")
    lines = "".join(f"{name} = {target}\n" for name, target in commands.items())
    (folder / "entry_points.txt").write_text(f"[aios.commands]\n{lines}")


def _port(source: Path) -> None:
    for name, old, new in PORTS:
        if (path := source / name).exists():
            path.write_text(re.sub(old, new, path.read_text()))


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
