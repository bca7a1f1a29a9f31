"""The part of `aios bench learning` that runs in a Ray cluster."""

from pathlib import Path

import pytest

from p2p_aios.system.children import python_command
from testnet.lab.bench.environments import run_program
from testnet.lab.bench.learning.rounds import write_lesson

pytestmark = pytest.mark.large


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["batched", "single"])
def test_clients_learn_in_a_ray_cluster(tmp_path: Path, mode: str) -> None:
    lesson = write_lesson(tmp_path / "lesson.npz", 4)
    command = (*python_command("testnet.lab.bench.learning.classroom", mode), str(lesson), "12")
    accuracies = run_program(command, {"PYTHONUNBUFFERED": ""}, tmp_path).printed["accuracies"]
    assert len(accuracies) == 12
    assert accuracies[-1] > 0.6
