"""The manual's task for a PyTorch module, followed word for word on a testnet of real processes."""

from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.live.manual import aios_at, follow, run, steps_of

NETWORK = ".torchnet"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.large,
    pytest.mark.skipif(find_spec("torch") is None, reason="PyTorch is not installed"),
]


def test_a_reader_of_the_manual_trains_a_pytorch_module(tmp_path: Path) -> None:
    first_files = steps_of("reference/tasks.md", "Rows that are numbers already")
    try:
        follow(tmp_path, *first_files, *steps_of("reference/tasks.md", "A module without a recipe"))
        aios = aios_at(tmp_path, NETWORK)
        (task,) = aios("learn", "list")
        assert task["is_finished"]
        assert task["score"]["correct"] / task["score"]["rows"] > 0.8
        rounds = aios("learn", "rounds", task["id"])
        assert {each["phase"] for each in rounds} == {"settled"}
    finally:
        run(tmp_path, f"aios testnet down --dir {NETWORK}")
