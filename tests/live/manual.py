"""Follows the pages of the manual word for word, as a reader does in a shell."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from testnet.folder.layout import layout_at, read_plan, variables
from tests.live.aios_here import AiosHere
from tests.sources import ROOT

SHELL_S_MAX = 900
END_OF_STEP = "=== end of the step ==="
STEP = re.compile(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", re.M | re.S)


@dataclass(frozen=True)
class Step:
    commands: str
    """A block of shell."""
    shown: str = ""
    """The block of text right after it, if there is one: what the commands print."""


def text_of(page: str, heading: str | None = None) -> str:
    """A page of `docs/`, or its section with this heading."""
    text = (ROOT / "docs" / page).read_text()
    return text if heading is None else text.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def steps_of(page: str, heading: str | None = None) -> list[Step]:
    return steps_in(text_of(page, heading))


def steps_in(text: str) -> list[Step]:
    return [Step(*blocks) for blocks in STEP.findall(text)]


def follow(folder: Path, *steps: Step) -> str:
    """Run the steps in one shell. Each must succeed, and print what the page shows. Returns all
    that they have printed."""
    printed = run(folder, *(f"{step.commands}\necho '{END_OF_STEP}'" for step in steps))
    for step, output in zip(steps, printed.split(END_OF_STEP)[:-1], strict=True):
        assert first_missing(step.shown, output) is None, f"{step.commands}\n{output}"
    return printed


def run(folder: Path, *commands: str) -> str:
    """What the commands print, for somebody who has set none of the variables of AIOS."""
    environment = {name: value for name, value in os.environ.items() if name[:5] != "AIOS_"}
    environment["AIOS_WARM_UP"] = os.environ.get("AIOS_WARM_UP", "")  # See `cold_workers`.
    environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-e", "-o", "pipefail", "-c", "\n".join(commands)],
        cwd=folder,
        env=environment | {"AIOS_HOME": str(folder / "home")},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=SHELL_S_MAX,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


def aios_at(folder: Path, testnet: str = ".testnet") -> AiosHere:
    """For a test's own questions to the testnet that a reader has started in this folder."""
    layout = layout_at(folder / testnet)
    return AiosHere(variables(layout, read_plan(layout)) | {"AIOS_HOME": str(folder / "home")})


def first_missing(shown: str, printed: str) -> str | None:
    """The first line of `shown` that is not printed, in this order.

    A word with a digit stands for any word, because ids and figures differ from run to run.
    `…` stands for anything.
    """
    lines = (" ".join(line.split()) for line in printed.splitlines())
    for wanted in shown.splitlines():
        if wanted.strip() in ("", "…"):
            continue
        pattern = " ".join(map(_pattern_of, wanted.split()))
        if not any(re.fullmatch(pattern, line) for line in lines):
            return wanted
    return None


def _pattern_of(word: str) -> str:
    if re.search(r"\d", word):
        return r"\S+"
    return ".*".join(map(re.escape, word.split("…")))
