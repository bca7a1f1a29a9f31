"""Every command in every kind of trouble of the system: a code, a sentence, and an end."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from p2p_aios.cli.shell import session
from p2p_aios.system.settings import Profile, write_profile
from tests.cli.command_lines import DISKLESS, command_lines, fill, is_starter
from tests.cli.conftest import Node, Run
from tests.cli.test_error_catalogue import documented_codes
from tests.cli.troubled import TROUBLES

PROGRAM = Path(__file__).parent / "troubled.py"
ROOT = Path(__file__).parent.parent.parent
ERROR = re.compile(r"^error \[([a-z0-9_]+)\]: .+", re.MULTILINE)
WORKS = 36
"""At least so many commands do what they say where nothing is wrong."""
CLOSED = ("output closed", "all closed", "reader gone")
"""A command sees a write fail, as if the output were full. Only `main` tells them apart."""
FOLLOWERS = ("block follow", "contract events", "learn follow", "testnet logs")
"""Except for these, which end with their reader. They meet all of CLOSED."""
HEAVY = ("job", "storage", "contract", "data", "pump", "db", "network", "node", "doctor", "testnet")
HEAVY += ("worker", "learn", "fairness", "verify", "agent", "study", "model")
"""Groups that load large libraries. They come last, in this order: see `troubled`."""


@pytest.fixture
def folder(tmp_path: Path, keys: dict[str, Any], home: Path) -> Path:
    place = tmp_path / "place"
    place.mkdir()
    fill(place)
    for file in place.glob("contract/test_*.py"):  # The templates have tests of their own.
        file.write_text("def test_nothing(): pass")
    assert keys
    write_profile(home, "local", Profile(key="alice"), is_default=True)
    home.rename(place / "home")
    return place


def run_all(folder: Path, cases: list[tuple[str, list[str]]]) -> list[dict[str, Any]]:
    """What became of each command line in its trouble."""
    done = subprocess.run(
        [sys.executable, str(PROGRAM), str(folder)],
        input=json.dumps(cases),
        capture_output=True,
        text=True,
        cwd=ROOT,
    )
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def fault_in(outcome: dict[str, Any]) -> str | None:
    """What is wrong with how a command ended, if anything."""
    code, text = outcome["code"], outcome["out"] + outcome["err"]
    if code is None:
        return "it does not end"
    if "Traceback" in text or "Exception ignored" in text:
        return text[-1500:]
    if code not in (0, 1, 2, 3, 4, 141):
        return f"undocumented exit status {code}"
    errors = ERROR.findall(outcome["err"])
    unknown = set(errors) - set(documented_codes())
    return f"errors {errors}" if len(errors) > 1 or unknown else None


@pytest.mark.slow
def test_every_command_in_every_trouble(folder: Path, node: Node) -> None:
    assert node.url
    cases = sorted(choose_cases(), key=turn_of)
    found = list(zip(cases, run_all(folder, cases), strict=True))
    faults = [
        f"{trouble}: aios {' '.join(words)}: {fault}"
        for (trouble, words), outcome in found
        if (fault := fault_in(outcome)) is not None
    ]
    assert not faults, "\n".join(faults)
    codes = {
        wanted: [each["code"] for (trouble, _), each in found if trouble == wanted]
        for wanted in ("none", "poor", "output full")
    }
    assert codes["none"].count(0) >= WORKS
    assert codes["none"] == codes["poor"]
    assert codes["output full"].count(3) >= WORKS


@pytest.mark.parametrize("error", [MemoryError(), ExceptionGroup("of Trio", [MemoryError()])])
def test_no_memory_left_has_a_code(run: Run, monkeypatch: pytest.MonkeyPatch, error) -> None:
    monkeypatch.setattr(session, "open_session", Mock(side_effect=error))
    ran = run("key", "list")
    assert (ran.code, ran.err) == (3, "error [memory_exhausted]: there is not enough memory\n")


def choose_cases() -> Iterator[tuple[str, list[str]]]:
    """Every command with every trouble, but with only one of CLOSED, and one of the refusals, which
    are told by the same words. What runs for long meets those that keep it from starting."""
    refusals = [trouble for trouble in TROUBLES if trouble.startswith("refused")]
    lines = command_lines()
    for trouble in TROUBLES:
        for number, (name, words) in enumerate(lines.items()):
            closed = CLOSED if name in FOLLOWERS else [CLOSED[number % len(CLOSED)]]
            if trouble in CLOSED and trouble not in closed:
                continue
            if trouble in refusals:
                if trouble == refusals[number % len(refusals)] and name not in DISKLESS:
                    yield trouble, words
            elif not is_starter(name):
                yield trouble, words


def turn_of(case: tuple[str, list[str]]) -> tuple[bool, int, bool]:
    """The commands of a group stay in their order, because some undo what others do. The lack of
    files comes first, so that it also meets the imports."""
    trouble, words = case
    weight = HEAVY.index(words[0]) if words[0] in HEAVY else -1
    return is_starter(" ".join(words[:2])), weight, trouble != "few files"
