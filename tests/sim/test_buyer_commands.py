"""The commands of the buyer's simulator run as the manual has them, with fewer worlds."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def run_documented(option: str) -> str:
    page = (ROOT / "docs/developers/experiments.md").read_text()
    (line,) = re.findall(rf"^python (-m tests\.sim\.buyer {option} [^#]*)", page, re.MULTILINE)
    words = re.sub(r"--worlds \d+", "--worlds 20", line).split()
    ran = subprocess.run(
        [sys.executable, *words], cwd=ROOT, capture_output=True, text=True, timeout=300, check=False
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def test_many_worlds_run_in_other_processes():
    assert re.search(r"^20 worlds in .*; 0 failed$", run_documented("--first"), re.MULTILINE)


def test_one_world_is_shown_step_by_step():
    conditions, *steps = run_documented("--seed").splitlines()
    assert "1000" in conditions
    assert steps
