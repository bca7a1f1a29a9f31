"""Shows how a long run goes while it lasts, and keeps that if the run is ended from outside.

If AIOS_TEST_TIMES names a file, each test appends a line of JSON to it:

    test, worker    its name, and the worker of xdist that ran it
    start           seconds since 1970
    wall_s          with the fixtures that it has set up or torn down
    processor_s     of the worker
    children_s      processor time of the children that ended meanwhile; a testnet that outlives
                    its command, as that of `aios testnet up`, is nobody's child
    idle_s          what all processors of the machine have left unused meanwhile
    closest         the deadline of `trio.fail_after` that was met most narrowly: the share of it
                    that was used, its seconds, and its place. Near 1, the test may fail by chance
"""

import json
import os
import sys
import time
from contextlib import contextmanager
from unittest.mock import patch

import psutil
import pytest
import trio


class Stopwatch:
    """A plugin of pytest, for the processes that run tests."""

    def __init__(self, file: str) -> None:
        self._file = os.path.abspath(file)
        self._worker = os.environ.get("PYTEST_XDIST_WORKER")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item):
        start, before = time.time(), read_clocks()
        deadlines = []
        try:
            with patch("trio.fail_after", watched(trio.fail_after, deadlines)):
                return (yield)
        finally:
            line = {"test": item.nodeid, "worker": self._worker, "start": round(start, 3)}
            line |= {name: round(now - before[name], 3) for name, now in read_clocks().items()}
            line["closest"] = max(deadlines, default=None)
            with open(self._file, "a") as file:
                file.write(json.dumps(line) + "\n")


class PromptFailures:
    """A plugin of pytest that prints each failure at once. The summary has it again."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            terminal = self._config.get_terminal_writer()
            terminal.line(f"\nFAILING {report.nodeid} ({report.when}, {time.strftime('%X')})")
            report.toterminal(terminal)
            for title, text in report.sections:
                terminal.sep("-", title)
                terminal.line(text)
            terminal.flush()


def watched(fail_after, deadlines: list):
    @contextmanager
    def watch(seconds: float, **options):
        caller, start = sys._getframe(2), trio.current_time()
        place = f"{caller.f_globals.get('__name__')}:{caller.f_lineno}"
        del caller
        with fail_after(seconds, **options) as scope:
            yield scope
        if seconds and place.startswith("test"):  # A node tries again after a deadline of its own.
            deadlines.append((round((trio.current_time() - start) / seconds, 2), seconds, place))

    return watch


def read_clocks() -> dict[str, float]:
    own, machine = os.times(), psutil.cpu_times()
    return {
        "wall_s": time.monotonic(),
        "processor_s": time.process_time(),
        "children_s": own.children_user + own.children_system,
        "idle_s": machine.idle + getattr(machine, "iowait", 0),
    }
