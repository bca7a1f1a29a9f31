"""Runs the gate, the changed tests, and as many owed subjects as fit into 45 minutes.

It runs them with the README's command, and records each subject that has passed in .ci/passed.
With CI=true, it installs the tools that they need, and fails if a test has lacked one.
"""

import argparse
import enum
import math
import os
import re
import shlex
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests.ci.owed import FAILED, SUBJECT_S, Record, list_owed, read_records, write_record
from tests.ci.shell import run_shell, say
from tests.ci.subjects import GATE, NO_TIME, ROOT, SUBJECTS, files_of, installs_of, may_run_alone
from tests.ci.tools import CannotRun, install, skips_for_tools, unpack_releases

LAST_START_S = 39 * 60
"""No test starts later. `tests.deadline` says how the rest of the 45 minutes is used."""
END_S = 45 * 60 - 15
"""What still runs then is killed, and fails. The last seconds are for removing the copy."""
QUICK = "--part quick"
NO_TESTS = 5
"""The exit status of pytest if a part is empty."""


class Outcome(enum.StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    LEFT_OUT = "left out for lack of time"
    INCOMPLETE = "not recorded, as tools were missing or PYTEST_ADDOPTS is set"


def main() -> int:
    checkout, commit, options = Path(sys.argv[1]), sys.argv[2], parse_options(sys.argv[3:])
    run = Run(checkout, commit, is_bounded=not (options.all or options.subjects))
    if options.all or options.subjects:
        for subject in options.subjects or SUBJECTS:
            run.test_subject(subject, "it was asked for")
    elif options.owed:
        for owed in list_owed(checkout, commit):
            run.test_subject(owed.subject, owed.reason)
    else:
        run.test_landing()
    for outcome in Outcome:
        if names := [name for name in run.outcomes if run.outcomes[name] == outcome]:
            say(f"{outcome}: {', '.join(names)}")
    if names := [owed.subject for owed in list_owed(checkout, commit)]:
        say(f"owed: {', '.join(names)}. `CI=true .ci/run --owed` works this off")
    else:
        say("nothing is owed")
    say(f"done after {time.time() - run.start:.0f} s")
    return 1 if Outcome.FAILED in run.outcomes.values() else 0


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(".ci/run", description=__doc__, allow_abbrev=False)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--owed", action="store_true", help="only the owed subjects that fit")
    choice.add_argument("--all", action="store_true", help="all subjects, however long they take")
    choice.add_argument("subjects", nargs="*", default=[], help=f"only of: {', '.join(SUBJECTS)}")
    options = parser.parse_args(arguments)
    for name in options.subjects:
        if name not in SUBJECTS:
            parser.error(f"{name} is none of: {', '.join(SUBJECTS)}")
    return options


class Run:
    def __init__(self, checkout: Path, commit: str, is_bounded: bool) -> None:
        self.start = time.time()
        self.outcomes: dict[str, Outcome] = {}
        self._checkout, self._commit = checkout, commit
        self._last_start = self.start + LAST_START_S if is_bounded else math.inf
        self._end = self.start + END_S if is_bounded else math.inf
        self._line = read_test_line()
        self._is_ci = os.environ.get("CI") == "true"
        self._is_set_up = False
        self._installed: set[str] = set()
        self._passed_files: set[str] = set()

    def test_landing(self) -> None:
        for subject in GATE:
            self.test_subject(subject, "it always runs")
        others = [it for it in list_owed(self._checkout, self._commit) if it.subject not in GATE]
        if files := sorted({file for owed in others for file in owed.changed_tests}):
            self._announce("changed tests", " ".join(files))
            subjects = [owed.subject for owed in others if owed.changed_tests]
            outcome = self._provide(subjects) or self._test(subjects, files)
            self.outcomes["changed tests"] = outcome
            if outcome == Outcome.PASSED:
                self._passed_files.update(files)
            elif outcome == Outcome.FAILED:  # They stay owed: a second try could pass by chance.
                others = [owed for owed in others if not owed.changed_tests]
        for owed in others:
            self.test_subject(owed.subject, owed.reason)

    def test_subject(self, subject: str, reason: str) -> None:
        """Run a subject if it fits, and record at once how it has ended."""
        seconds = read_records(self._checkout)[subject].seconds
        is_due = subject in GATE or not self.outcomes
        fits = time.time() + seconds <= self._last_start
        hindrance = self._provide([subject]) if is_due or fits else Outcome.LEFT_OUT
        if hindrance:
            self.outcomes[subject] = hindrance
            return
        self._announce(subject, reason)
        start = time.time()
        files = [file for file in files_of(subject) if file not in self._passed_files]
        outcome = self._test([subject], files)
        if outcome == Outcome.LEFT_OUT and subject in GATE:
            say("the gate does not fit on this machine: `.ci/run quick gate` has no bound")
            outcome = Outcome.FAILED
        self.outcomes[subject] = outcome
        if outcome == Outcome.FAILED:
            write_record(self._checkout, subject, Record(FAILED, seconds))
        elif outcome == Outcome.PASSED:
            if files == files_of(subject):
                seconds = math.ceil(time.time() - start)
            write_record(self._checkout, subject, Record(self._commit, seconds))
            if seconds > 1.25 * SUBJECT_S:
                say(f"{subject} takes {seconds} s: divide it in .ci/subjects.toml")

    def _announce(self, name: str, reason: str) -> None:
        say(f"after {time.time() - self.start:.0f} s, {name}: {reason}")

    def _provide(self, subjects: Sequence[str]) -> Outcome | None:
        """Install what the subjects need. If that does not work, return their outcome."""
        if not self._is_set_up:
            unpack_releases(self._checkout)
            status, _ = run_shell(self._line.replace(QUICK, "--version"), self._end)
            if status:
                raise CannotRun("the README's command cannot install AIOS")
            self._is_set_up = True
        for tool in sorted(installs_of(subjects) - self._installed):
            if self._is_ci and not install(tool, self._last_start):
                return Outcome.FAILED if time.time() < self._last_start else Outcome.LEFT_OUT
            self._installed.add(tool)
        return None

    def _test(self, subjects: Sequence[str], files: Sequence[str]) -> Outcome:
        commands = [self._line] if subjects == ["quick"] else self._commands(files)
        results = [run_shell(command, self._end) for command in commands]
        statuses = {status for status, _ in results}
        report = "".join(output for _, output in results)
        lacking = list(skips_for_tools(report, subjects))
        for skip in lacking:
            say(f"a tool was missing: {skip}")
        if statuses - {0, NO_TESTS} or (lacking and self._is_ci):
            return Outcome.FAILED
        if statuses == {NO_TESTS}:
            return Outcome.FAILED
        if NO_TIME in report:
            return Outcome.LEFT_OUT
        return Outcome.INCOMPLETE if lacking or os.environ.get("PYTEST_ADDOPTS") else Outcome.PASSED

    def _commands(self, files: Sequence[str]) -> list[str]:
        """The README's last command, for each part that the files have."""
        pytest = self._line.rpartition("&& ")[2]
        options = f"--durations=5 --last-start={self._last_start:.0f}"
        parts = {"rest": files, "alone": list(filter(may_run_alone, files))}
        return [
            pytest.replace(
                QUICK, f"--part {part} {options} --files={shlex.quote(','.join(chosen))}"
            )
            for part, chosen in parts.items()
            if chosen
        ]


def read_test_line() -> str:
    """The first ```sh block under the README's heading "Test it"."""
    section = f"\n{(ROOT / 'README.md').read_text()}".partition("\n## Test it\n")[2]
    block = re.search(r"^```sh\n(.*?)^```$", section.partition("\n## ")[0], re.M | re.S)
    if not block or "pytest" not in block[1] or QUICK not in block[1]:
        raise CannotRun(f"README.md has no ```sh block with `pytest {QUICK}` under '## Test it'")
    return block[1]


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
    except CannotRun as error:
        say(str(error))
        sys.exit(2)
