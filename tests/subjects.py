"""Chooses the tests that a change needs, by the table `.ci/subjects.toml`.

`.ci/run` calls this before there is a virtual environment, so it uses only the standard library:

    choose CHECKOUT SINCE COMMIT    prints the subjects for the changes in between, or `all`
    installs SUBJECTS               prints what they need
    skips SUBJECTS                  prints the skips that must not be, of pytest's report on stdin

SUBJECTS are names with commas between them, or `all`.
"""

import ast
import re
import subprocess
import sys
import tomllib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
ALL = "all"
ALWAYS = ("quick", "gate")
PASSED = ".ci/passed"
"""Names the last commit with which all tests passed."""
SKIP = re.compile(r"^SKIPPED \[\d+\] ([^:]+):.*", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Subject:
    tests: Sequence[str]
    sources: Sequence[str] = ()
    """Names of the code and the pages that its tests exercise."""
    installs: Sequence[str] = ()
    """Arguments of `.ci/install`."""

    def has_file(self, file: str) -> bool:
        """Whether at least one test of the file belongs to it."""
        return is_among(file, (entry.partition("::")[0] for entry in self.tests))

    def has_test(self, file: str, name: str) -> bool:
        return is_among(file, self.tests) or f"{file}::{name}" in self.tests


TABLE = tomllib.loads((ROOT / ".ci/subjects.toml").read_text())
SUBJECTS = {name: Subject(**fields) for name, fields in TABLE["subjects"].items()}


def choose(checkout: str, since: str, commit: str) -> dict[str, str]:
    """The subjects to run, each with its reason."""
    diff = ("diff", "--name-only", "--no-renames", "-z", "--end-of-options", since, commit, "--")
    done = subprocess.run(["git", "-C", checkout, *diff], capture_output=True, text=True)
    if done.returncode:
        return {ALL: f"the history has no commit '{since}'"}
    reasons = dict.fromkeys(ALWAYS, "always")
    for path in done.stdout.split("\0")[:-1]:
        names = selected_by(path)
        if ALL in names:
            return {ALL: f"no subject lists {path}"}
        for name in names:
            reasons.setdefault(name, path)
    return reasons


def selected_by(path: str) -> list[str]:
    if path == PASSED:
        return []
    sources = {name for name, entries in TABLE["sources"].items() if is_among(path, entries)}
    names = [name for name, subject in SUBJECTS.items() if sources.intersection(subject.sources)]
    is_test = is_test_file(path) and any(subject.has_file(path) for subject in SUBJECTS.values())
    if not names and not is_test:
        return [ALL]
    if path.startswith("tests/"):
        files = importers_of(path)
        names += [name for name, subject in SUBJECTS.items() if any(map(subject.has_file, files))]
    return names


def is_among(path: str, entries: Iterable[str]) -> bool:
    return any(path.startswith(f"{entry}/") or fnmatchcase(path, entry) for entry in entries)


def is_test_file(path: str) -> bool:
    return path.startswith("tests/") and fnmatchcase(path.rpartition("/")[2], "test_*.py")


def importers_of(path: str) -> set[str]:
    """The files of tests that import it, also through other files of tests/. It may be one."""
    reached, waiting = {path}, [path]
    while waiting:
        further = read_importers()[waiting.pop()] - reached
        reached |= further
        waiting += further
    return set(filter(is_test_file, reached))


@cache
def read_importers() -> dict[str, set[str]]:
    """For the path of each module, the files of tests/ that import it."""
    importers = defaultdict(set)
    for file in (ROOT / "tests").rglob("*.py"):
        name = file.relative_to(ROOT).as_posix()
        for module in imports_of(file):
            importers[module.replace(".", "/") + ".py"].add(name)
        for folder in Path(name).parents:  # pytest imports these for it
            importers[f"{folder}/conftest.py"].add(name)
    return importers


def imports_of(file: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(file.read_bytes(), file)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def subjects_named(names: str) -> list[Subject]:
    return [SUBJECTS[name] for name in (SUBJECTS if names == ALL else names.split(","))]


def installs_of(subjects: Iterable[Subject]) -> set[str]:
    return {thing for subject in subjects for thing in subject.installs}


def wrong_skips(report: str, installed: set[str]) -> Iterator[str]:
    """A test may only lack what one of its subjects installs, and only if that was not selected."""
    for skip in SKIP.finditer(report):
        lacking = {thing for thing, words in TABLE["missing"].items() if re.search(words, skip[0])}
        own = installs_of(subject for subject in SUBJECTS.values() if subject.has_file(skip[1]))
        if lacking - (own - installed):
            yield skip[0]


def main() -> None:
    match sys.argv[1:]:
        case ["choose", checkout, since, commit]:
            reasons = choose(checkout, since, commit)
            for name, reason in reasons.items():
                print(f".ci/run: selected {name}: {reason}", file=sys.stderr)
            print(",".join(reasons))
        case ["installs", names]:
            print(*sorted(installs_of(subjects_named(names))))
        case ["skips", names]:
            report = sys.stdin.buffer.read().decode(errors="replace")
            print(*wrong_skips(report, installs_of(subjects_named(names))), sep="\n")
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
