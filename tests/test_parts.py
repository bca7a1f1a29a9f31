"""The parts that `.ci/run` runs one after the other lose no test, and repeat none."""

import subprocess
import sys

import pytest

from tests.schedule import PARTS
from tests.sources import ROOT

pytestmark = pytest.mark.slow
FOLDERS = ("tests/crypto", "tests/live/plain")


def collected(*options: str) -> list[str]:
    command = [sys.executable, "-m", "pytest", "--collect-only", "--verbosity=-1", *options]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.partition("\n\n")[0].splitlines()


def test_the_parts_are_a_partition_of_the_tests() -> None:
    """Each file is judged by itself, and these folders have files of every kind."""
    parts = [collected("--part", part, *FOLDERS) for part in PARTS]
    assert all(parts)
    assert sorted(test for part in parts for test in part) == sorted(collected(*FOLDERS))


def test_a_subject_has_only_its_files() -> None:
    files = {test.partition("::")[0] for test in collected("--subjects=gate", *FOLDERS)}
    assert files == {"tests/live/plain/test_chain.py"}


def test_files_are_found_in_their_folders() -> None:
    files = {"tests/test_waiting.py", "tests/crypto/test_keystore.py"}
    assert {test.partition("::")[0] for test in collected(f"--files={','.join(files)}")} == files
