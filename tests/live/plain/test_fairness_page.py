"""The manual's pages about fairness and the DAO, word for word, with real validators."""

import re
import shlex
from pathlib import Path

import pytest
import trio

from compute.sdk import fairness
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.sdk import governance
from tests.live.manual import Step, follow, steps_of, text_of
from tests.live.standing_testnet import Standing
from tests.sdk.test_learning import run_example

pytestmark = pytest.mark.slow
PAGE, NEXT_PAGE = "researchers/fairness.md", "services/governance.md"


def test_the_gate_refuses_a_plain_model_and_the_dao_promotes_a_mitigated_one(
    testnet: Standing, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    variables = testnet.aios(tmp_path / "home").variables
    joining = Step(shlex.join(["export", *map("=".join, variables.items())]))
    (tmp_path / ".testnet").symlink_to(testnet.layout.root)
    monkeypatch.chdir(tmp_path)

    async def run(example: str) -> None:
        async with testnet.client() as client:
            alice = load_keystore(testnet.layout.wallet("alice"), None)
            await run_example(example, {"client": client, "alice": alice})

    for page, module, ending in (
        (PAGE, fairness, r"\nREFUSED \(Objection.*\n\(\)\n$"),
        (NEXT_PAGE, governance, r"ModelRolledBack.*\nNone\n$"),
    ):
        steps = [joining if "aios testnet up" in step.commands else step for step in steps_of(page)]
        follow(tmp_path, *steps)
        (example,) = re.findall(r"^```python\n(.*?)^```$", text_of(page), re.M | re.S)
        assert [name for name in module.__all__ if f".{name}(" not in example] == []
        trio.run(run, example)
        assert re.search(ending, capsys.readouterr().out)
