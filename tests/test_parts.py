"""The parts that `.ci/run` runs one after the other lose no test, and repeat none."""

import subprocess
import sys

import pytest

from tests.schedule import PARTS
from tests.sources import ROOT
from tests.subjects import SUBJECTS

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


def test_a_subject_has_its_files_and_its_single_tests() -> None:
    tests = collected("--subjects=gate", "--part", "rest", "tests/live")
    single = {entry for entry in SUBJECTS["gate"].tests if "::" in entry}
    others = {test.partition("[")[0] for test in tests} - single
    assert all(any(test.startswith(entry) for test in tests) for entry in single)
    assert {test.partition("::")[0] for test in others} == {
        "tests/live/test_testnet_contributors.py"
    }


def test_the_gate_has_a_test_that_runs_alone() -> None:
    """pytest fails if a part is empty."""
    assert collected("--subjects=gate", "--part", "alone", "tests/live")
