"""The README, the first steps and the rest of a testnet's life, word for word."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.compute.pretrained.tiny import real_cache
from tests.live.manual import Step, aios_at, follow, run, steps_of

pytestmark = [pytest.mark.slow, pytest.mark.large]


@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
def test_the_examples_of_the_readme_and_the_quickstart_run_as_typed(tmp_path, monkeypatch) -> None:
    steps = steps_of("start/quickstart.md")
    _demo, _tests, *examples = steps_of("../README.md")
    assert [step.commands for step in examples] == [step.commands for step in steps]
    monkeypatch.setenv("HF_HUB_CACHE", real_cache())
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    monkeypatch.delenv("AIOS_WARM_UP")
    start, join, ask, batch, stop, study = steps
    # What the pages tell a reader to wait for.
    joined = Step(
        "echo $! > pid; until grep -q 'waiting for work' worker.log; do kill -0 $!; sleep 1; done"
    )
    again = ask.commands[ask.commands.rindex("curl") :].strip()
    done = Step(f"until {again} > rows.json; grep -qE 'done.,|failed' rows.json; do sleep 1; done")
    try:
        printed = follow(
            tmp_path, start, join, joined, ask, ask, done, batch, stop, Step("wait"), study
        )
    finally:
        run(tmp_path, "kill $(cat pid) || true", "aios testnet down")
    (row,) = json.loads((tmp_path / "rows.json").read_text())["result"]["rows"]
    assert len(row["embedding"]) == 384
    assert re.search(r"^process +running$", printed, re.M)
    assert len(set(re.findall(r'"result": ?{"id": ?"(\w{64})"', printed))) == 1, "one job is paid"
    assert "the warm-up has ended after" in (tmp_path / "worker.log").read_text()
    assert "no other machine can join" in (tmp_path / "worker.log").read_text()


def test_a_reader_starts_a_network_sends_coins_and_trains_a_model(tmp_path: Path) -> None:
    again, fresh = steps_of("start/testnet.md", "Start it again")
    *using, stopping = steps_of("researchers/tasks.md", "A first task")

    def ask(command: str) -> Any:
        return aios_at(tmp_path)(*command.split())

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
