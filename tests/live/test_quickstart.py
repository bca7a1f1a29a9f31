"""The manual's quickstart, followed word for word on a testnet of real processes."""

import re
from pathlib import Path

import pytest

from tests.live.manual import follow, run, steps_of

pytestmark = [pytest.mark.slow, pytest.mark.timeout(500)]


def test_a_reader_starts_a_network_sends_coins_and_trains_a_model(tmp_path: Path) -> None:
    try:
        printed = follow(tmp_path, *steps_of("start/quickstart.md"))
    except BaseException:
        run(tmp_path, "aios testnet down || true")
        raise
    assert re.search(r"^balance +25 AIOS$", printed, re.M)
    correct = re.findall(r"round \d: (\d+) of 900 correct", printed)
    assert len(correct) == 3
    assert int(correct[-1]) / 900 > 0.8
    assert "its 3 settled rounds give the same results again" in printed
