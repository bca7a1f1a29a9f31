"""The manual's page about fairness, word for word: real trainings, and real validators."""

import re
import shlex
from pathlib import Path

import pytest
import trio

from compute.sdk import fairness
from p2p_aios.crypto.keystore import load_keystore
from tests.live.manual import Step, follow, steps_of, text_of
from tests.live.standing_testnet import Standing
from tests.sdk.test_learning import run_example

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
PAGE = "how-to/fairness.md"


def test_the_gate_refuses_a_plain_model_and_passes_a_mitigated_one(
    testnet: Standing, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    variables = testnet.aios(tmp_path / "home").variables
    joining = Step(shlex.join(["export", *map("=".join, variables.items())]))
    steps = [joining if "aios testnet up" in step.commands else step for step in steps_of(PAGE)]
    follow(tmp_path, *steps)

    (example,) = re.findall(r"^```python\n(.*?)^```$", text_of(PAGE), re.M | re.S)
    assert [name for name in fairness.__all__ if f"fairness.{name}(" not in example] == []
    monkeypatch.chdir(tmp_path)

    async def run() -> None:
        async with testnet.client() as client:
            alice = load_keystore(testnet.layout.wallet("alice"), None)
            await run_example(example, {"client": client, "alice": alice})

    trio.run(run)
    assert re.search(r"\nREFUSED \(Objection.*\n\(\)\n$", capsys.readouterr().out)
