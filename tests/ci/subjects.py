"""The table `.ci/subjects.toml`, which divides the tests into subjects.

This folder runs before there is a virtual environment, so it uses only the standard library.
"""

import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
GATE = ("quick", "gate")
NO_TIME = "the run has no time left"
"""Why a test is skipped that could end after the deadline."""


@dataclass(frozen=True, slots=True)
class Subject:
    tests: Sequence[str]
    owns: Sequence[str] = ()
    """The folders after whose change it runs before the others."""
    installs: Sequence[str] = ()
    """Arguments of `.ci/install`."""


TABLE = tomllib.loads((ROOT / ".ci/subjects.toml").read_text())
SUBJECTS = {name: Subject(**fields) for name, fields in TABLE["subjects"].items()}


@cache
def subjects_of(file: str) -> set[str]:
    """The subjects of a file of tests: those with the longest entry that matches it."""
    entries = [entry for subject in SUBJECTS.values() for entry in subject.tests]
    longest = max((entry for entry in entries if is_among(file, [entry])), key=len, default=None)
    return {name for name, subject in SUBJECTS.items() if longest in subject.tests}


def files_of(subject: str) -> list[str]:
    return [file for file in list_test_files() if subject in subjects_of(file)]


@cache
def list_test_files() -> list[str]:
    return sorted(file.relative_to(ROOT).as_posix() for file in ROOT.glob("tests/**/test_*.py"))


def installs_of(subjects: Iterable[str]) -> set[str]:
    return {tool for name in subjects for tool in SUBJECTS[name].installs}


def is_among(path: str, entries: Iterable[str]) -> bool:
    return any(path.startswith(f"{entry}/") or fnmatchcase(path, entry) for entry in entries)


def may_run_alone(file: str) -> bool:
    """Whether a file has tests with the marker `alone`. Known without importing it."""
    return b"pytest.mark.alone" in (ROOT / file).read_bytes()
