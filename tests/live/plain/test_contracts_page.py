"""The manual's page about contracts, word for word, with four validators."""

import re
import shlex

import pytest
import trio

from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.sdk import contracts
from tests.live.manual import Step, follow, steps_of, text_of
from tests.sdk.test_learning import run_example

pytestmark = pytest.mark.slow
PAGE = "services/contracts.md"


def example(language):
    (code,) = re.findall(rf"^```{language}\n(.*?)^```$", text_of(PAGE), re.M | re.S)
    return code


def test_a_reader_builds_tests_deploys_and_calls_a_contract(testnet, tmp_path, monkeypatch, capsys):
    variables = testnet.aios(tmp_path / "home").variables
    joining = Step(shlex.join(["export", *map("=".join, variables.items())]))
    (tmp_path / ".testnet").mkdir()
    (tmp_path / ".testnet" / "keys").symlink_to(testnet.layout.wallet("bob").parent)
    monkeypatch.setenv("PYTEST_ADDOPTS", "")
    _, *steps, _ = steps_of(PAGE)
    follow(tmp_path, joining, *steps)

    functions = [name for name in contracts.__all__ if name.islower()]
    assert [name for name in functions if f"contracts.{name}(" not in example("python")] == []
    monkeypatch.chdir(tmp_path)

    async def run():
        async with testnet.client() as client:
            alice = load_keystore(testnet.layout.wallet("alice"), None)
            await run_example(example("python"), {"client": client, "alice": alice})
            contracts.create_contract("bank")
            (tmp_path / "bank/contract.c").write_text('#include "aios.h"\n' + example("c"))
            abi = re.findall(r"// (?:in contract.abi: )?((?:event )?\w+\(.*)", example("c"))
            (tmp_path / "bank/contract.abi").write_text("\n".join(abi))
            bank = await contracts.deploy_contract(client, alice, contracts.build_contract("bank"))
            assert (await bank.call(alice, "deposit", 1, value=5)).output == 5
        await testnet.catch_up()

    trio.run(run)
    assert capsys.readouterr().out.endswith("10 990\n['Transfer']\n")
