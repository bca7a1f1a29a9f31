"""`aios testnet train --ray`: the manual's private training, with its contributors on Ray."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from tests.live.manual import steps_of
from tests.live.test_first_training import follow_counting_raylets

pytestmark = [pytest.mark.slow, pytest.mark.large]


def test_each_contributor_is_a_machine_of_the_cluster(tmp_path: Path) -> None:
    steps = [
        replace(step, commands=step.commands.replace("testnet train", "testnet train --ray"))
        for step in steps_of("concepts/privacy.md")
    ]
    printed, raylets = follow_counting_raylets(tmp_path, *steps)
    assert raylets >= 1 + 3, "the head and the contributors"
    assert re.findall(r"^round (\d+): accuracy", printed, re.M) == ["0", "1", "2"]
    assert "ε = 1" in (tmp_path / "model" / "README.md").read_text()
