"""The guide's section about PyTorch, followed word for word on a testnet of real processes."""

import json
import os
import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest

ROOT = Path(__file__).parents[2]
GUIDE = (ROOT / "docs/guide.md").read_text()
NETWORK = ".torchnet"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(500),
    pytest.mark.skipif(find_spec("torch") is None, reason="PyTorch is not installed"),
]


def commands_of(title: str) -> list[str]:
    """The shell commands of a section, one text for each block."""
    section = GUIDE.split(f"\n{title}\n")[1]
    return re.findall(r"```sh\n(.*?)```", re.split(r"\n##+ ", section)[0], re.DOTALL)


def follow(folder: Path, *blocks: str) -> str:
    """Run blocks of the guide in one shell, as a reader does. Returns the output."""
    programs = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    done = subprocess.run(
        ["bash", "-e", "-c", "\n".join(blocks)],
        cwd=folder,
        env=os.environ | programs | {"AIOS_HOME": str(folder / "home")},
        capture_output=True,
        text=True,
        timeout=400,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def last_json(text: str) -> Any:
    return json.loads(text.splitlines()[-1])


def test_a_reader_of_the_guide_trains_a_pytorch_module(tmp_path: Path) -> None:
    first_files, *_ = commands_of("## Train a model")
    use = f'eval "$(aios testnet env --dir {NETWORK})"'
    try:
        follow(tmp_path, first_files, *commands_of("### Train a PyTorch module"))
        (task,) = last_json(follow(tmp_path, use, "aios --json learn list"))
        assert task["is_finished"]
        assert task["score"]["correct"] / task["score"]["rows"] > 0.8
        rounds = last_json(follow(tmp_path, use, f"aios --json learn rounds {task['id']}"))
        assert {each["phase"] for each in rounds} == {"settled"}
    finally:
        follow(tmp_path, f"aios testnet down --dir {NETWORK}")
