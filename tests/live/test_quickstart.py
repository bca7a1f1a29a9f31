"""The manual's quickstart and the rest of a testnet's life, word for word, with real processes."""

import re
from pathlib import Path
from typing import Any

import pytest

from tests.live.manual import follow, last_json, run, steps_of

pytestmark = [pytest.mark.slow, pytest.mark.large]


def test_a_reader_starts_a_network_sends_coins_and_trains_a_model(tmp_path: Path) -> None:
    again, fresh = steps_of("how-to/testnet.md", "Start it again")
    *using, stopping = steps_of("start/quickstart.md")

    def ask(command: str) -> Any:
        return last_json(run(tmp_path, 'eval "$(aios testnet env)"', f"aios {command} --json"))

    try:
        printed = follow(tmp_path, *using)
        before = ask("node status")
        block = ask(f"block show {before['height']}")
        run(tmp_path, "aios testnet logs node-0", "aios testnet kill node-0")
        follow(tmp_path, stopping, again)
        assert ask(f"block show {before['height']}") == block
        ask("block follow --count 1")
        assert (tmp_path / ".testnet/home").is_dir(), "the workers have left their budgets"
        follow(tmp_path, fresh)
        assert ask("node status")["chain_id"] != before["chain_id"]
    finally:
        run(tmp_path, "aios testnet down || true")
    assert re.search(r"^balance +25 AIOS$", printed, re.M)
    correct = re.findall(r"round \d: (\d+) of 900 correct", printed)
    assert len(correct) == 3
    assert int(correct[-1]) / 900 > 0.8
    assert "its 3 settled rounds give the same results again" in printed
