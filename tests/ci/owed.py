"""Which subjects are owed, because they have not passed on today's source.

`.ci/passed` has a line for each subject: its name, the last commit on which it passed, and the
seconds that it took.
"""

import ast
import math
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from tests.ci.subjects import GATE, ROOT, SUBJECTS, files_of, is_among, subjects_of

PASSED = ".ci/passed"
RECORD = re.compile(r"^(\S+) +(\S+) +(\d+)$", re.MULTILINE)
FAILED = "failed"
"""Stands in place of the commit, until the subject passes again."""
SUBJECT_S = 8 * 60
"""About the longest that a subject should take, and what is assumed of a new one."""


@dataclass(frozen=True, slots=True)
class Record:
    commit: str = FAILED
    seconds: int = SUBJECT_S


@dataclass(frozen=True, slots=True)
class Owed:
    subject: str
    reason: str
    is_touched: bool
    """Whether its own code, pages or tests have changed."""
    commits_waited: float
    changed_tests: tuple[str, ...] = ()


def read_records(checkout: Path) -> dict[str, Record]:
    """Read `.ci/passed`. A damaged line, as from a merge, at worst makes its subject owed."""
    file = checkout / PASSED
    lines = RECORD.findall(file.read_text()) if file.exists() else []
    known = {name: Record(commit, int(seconds)) for name, commit, seconds in lines}
    return {name: known.get(name, Record()) for name in SUBJECTS}


def write_record(checkout: Path, subject: str, record: Record) -> None:
    records = read_records(checkout) | {subject: record}
    lines = [f"{name:<12} {it.commit:<40} {it.seconds:>4}\n" for name, it in records.items()]
    (checkout / PASSED).write_text("".join(lines))


def list_owed(checkout: Path, commit: str) -> list[Owed]:
    """The owed subjects: the gate, the touched ones, the others, each by their time of waiting."""
    records = read_records(checkout)
    owed = [find_owed(checkout, name, records[name].commit, commit) for name in SUBJECTS]
    return sorted(
        filter(None, owed),
        key=lambda it: (it.subject not in GATE, not it.is_touched, -it.commits_waited),
    )


def find_owed(checkout: Path, subject: str, passed: str, commit: str) -> Owed | None:
    """Why a subject must run again after the commit on which it `passed`, if it must."""
    try:
        between = ("--end-of-options", f"{passed}..{commit}", "--")
        waited = int(git(checkout, "rev-list", "--count", *between))
        paths = git(checkout, "diff", "--name-only", "--no-renames", "-z", *between)
    except subprocess.CalledProcessError:
        return Owed(subject, "no pass is on record", True, math.inf)
    changed = [path for path in paths.split("\0") if path not in ("", PASSED)]
    own = [path for path in changed if subject in GATE or subject in owners_of(path)]
    if own:
        tests = tuple(file for file in files_of(subject) if file in own)
        return Owed(subject, f"{own[0]} has changed", True, waited, tests)
    if any(map(concerns_all, changed)):
        return Owed(subject, f"commits since it passed: {waited}", False, waited)
    return None


@cache
def git(checkout: Path, *arguments: str) -> str:
    command = ["git", "-C", checkout, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


@cache
def owners_of(path: str) -> set[str]:
    """The subjects that own a path by the table, or whose tests use it."""
    owners = {name for name, subject in SUBJECTS.items() if is_among(path, subject.owns)}
    return owners.union(*map(subjects_of, users_of(path)))


def concerns_all(path: str) -> bool:
    """Whether a change may break any test. Only of pages and tests do we know who uses them."""
    is_page = path.startswith("docs/") or (path.endswith(".md") and "/" not in path)
    return not (is_page or (path.startswith("tests/") and owners_of(path)))


def users_of(path: str) -> set[str]:
    """The files of tests that name a page of docs/ or import a module of tests/, also indirectly.
    A file of tests uses itself."""
    if not is_among(path, ["docs", "tests/*.py"]):
        return set()
    start = Path(path).name if path.startswith("docs/") else path
    reached, waiting = {start}, [start]
    while waiting:
        further = read_users()[waiting.pop()] - reached
        reached |= further
        waiting += further
    return {file for file in reached if Path(file).name.startswith("test_")}


@cache
def read_users() -> dict[str, set[str]]:
    """For the path of each module and the name of each page, the files of tests/ that use it."""
    users = defaultdict(set)
    for file in (ROOT / "tests").rglob("*.py"):
        name = file.relative_to(ROOT).as_posix()
        for word in words_of(file):
            if word.startswith("tests."):
                users[word.replace(".", "/") + ".py"].add(name)
            elif word.startswith("docs/") or word.endswith(".md"):
                users[Path(word).name].add(name)
        for folder in Path(name).parents:  # pytest imports these for it
            users[f"{folder}/conftest.py"].add(name)
    return users


def words_of(file: Path) -> Iterator[str]:
    """What a module imports, and its strings, which may name a page or a module for `python -m`."""
    for node in ast.walk(ast.parse(file.read_bytes(), file)):
        match node:
            case ast.Import():
                yield from (alias.name for alias in node.names)
            case ast.ImportFrom(module=str(module)):
                yield module
                yield from (f"{module}.{alias.name}" for alias in node.names)
            case ast.Constant(value=str(text)):
                yield text
