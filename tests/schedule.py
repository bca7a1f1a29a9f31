"""Which tests run when, where workers of xdist run them side by side.

Each test belongs to one of three parts, which `.ci/run` runs one after the other:

    quick   the subject `quick` of `.ci/subjects.toml`
    alone   tests with the marker `alone`. They have close deadlines, so a single worker runs them
    rest    all others

A live test mostly waits for blocks, and needs the processors in bursts. Other tests can use what it
leaves idle, but two Ray clusters that start at once make each other miss their deadlines. So there
are more workers than processors, and they begin with different work:

    the first     the group `large`: live tests with the marker `large`, one after the other
    the others    the other live tests, then the slow files, then the rest

A worker takes a whole file at a time, so that the fixtures of a module are built once.
"""

import fcntl
import os
from pathlib import Path

import pytest
from xdist.scheduler import LoadGroupScheduling

from tests.ci.subjects import ROOT, SUBJECTS, files_of, may_run_alone, subjects_of

PARTS = ("quick", "rest", "alone")
WAITING_WORKERS = 2
"""Beyond one worker for each processor."""


def name_of(file: Path) -> str:
    return os.path.relpath(file.resolve(), ROOT)


def wanted_files(config: pytest.Config) -> set[str] | None:
    """The files that `--files` or `--subjects` asks for, or None for all."""
    if files := config.getoption("files"):
        return set(files.split(","))
    names = config.getoption("subjects").split(",")
    if names == ["all"]:
        return None
    if unknown := set(names) - SUBJECTS.keys():
        raise pytest.UsageError(f"{min(unknown)} is none of: {', '.join(SUBJECTS)}")
    return {file for name in names for file in files_of(name)}


def part_of(file: str, item: pytest.Item) -> str:
    if "quick" in subjects_of(file):
        return "quick"
    return "alone" if item.get_closest_marker("alone") and may_run_alone(file) else "rest"


def group_of(file: str, markers: set[str]) -> str | None:
    """One worker runs all tests of a group, one after the other."""
    if file.startswith("tests/live/plain/"):  # they share a testnet
        return "plain"
    if file.startswith("tests/live/") and markers & {"large", "alone"}:
        return "large"
    return "databases" if file.startswith("tests/pump/") else None


def turn_of(file: str, markers: set[str]) -> tuple[int, ...]:
    """If all parts run at once, the groups begin with the close deadlines, before Ray starts."""
    group = group_of(file, markers)
    if group in ("large", "plain"):
        return 0, group == "plain", "large" in markers or "alone" not in markers
    return 1, not file.startswith("tests/live/"), "slow" not in markers


class FilesAndGroups(LoadGroupScheduling):
    def _split_scope(self, nodeid: str) -> str:
        return super()._split_scope(nodeid).partition("::")[0]


class Schedule:
    """A plugin of pytest."""

    def __init__(self, config: pytest.Config) -> None:
        self._part = config.getoption("part")
        self._files = wanted_files(config)
        self._is_worker = hasattr(config, "workerinput")
        if self._is_worker:
            # Linux shares the processors between sessions first, and each service of a testnet has
            # one. Together, the workers would get as much as a single node.
            os.setsid()

    def pytest_xdist_make_scheduler(self, config: pytest.Config, log) -> FilesAndGroups | None:
        return FilesAndGroups(config, log) if config.getoption("dist") == "loadgroup" else None

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        """Files without a wanted test are not even imported."""
        file = name_of(collection_path)
        if self._files and not any(f"{wanted}/".startswith(f"{file}/") for wanted in self._files):
            return True
        if not collection_path.is_file():
            return None
        if self._part and (self._part == "quick") != ("quick" in subjects_of(file)):
            return True
        if self._part == "alone" and not may_run_alone(file):
            return True
        return None

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector):
        """Workers import a file in turns, so that only the first compiles it and its imports."""
        if not (self._is_worker and isinstance(collector, pytest.Module)):
            return (yield)
        with collector.path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            return (yield)

    @pytest.hookimpl(tryfirst=True)  # before xdist reads the groups
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        files = {path: name_of(path) for path in {item.path for item in items}}
        items[:] = [item for item in items if self._is_wanted(files[item.path], item)]
        markers: dict[Path, set[str]] = {path: set() for path in files}
        for item in items:
            markers[item.path].update(marker.name for marker in item.iter_markers())
        items.sort(key=lambda item: turn_of(files[item.path], markers[item.path]))
        for item in items:
            if group := group_of(files[item.path], markers[item.path]):
                item.add_marker(pytest.mark.xdist_group(group))

    def _is_wanted(self, file: str, item: pytest.Item) -> bool:
        if self._part and part_of(file, item) != self._part:
            return False
        return not self._files or file in self._files
