"""The manual's guide to agents, word for word, with a real validator, hub and Ray."""

import json
import os
import re
import shlex
import subprocess
from contextlib import contextmanager
from dataclasses import replace

import pytest
import trio

from compute.answers.receipts import sign_claim
from compute.answers.skills import canonical
from compute.sdk import agents
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.sdk import Client
from p2p_aios.system.children import python_command
from testnet.ensemble.control import take_down
from testnet.folder.layout import layout_at, read_plan, variables
from tests.hub.onnx_files import write_onnx_files
from tests.live.manual import Step, aios_at, follow, run, steps_in, steps_of, text_of
from tests.sdk.test_learning import run_example

pytestmark = [pytest.mark.slow, pytest.mark.large]
GUIDE, REGISTERED = text_of("services/agents.md").split("\n## Agents on the chain\n")
FREE = GUIDE[GUIDE.index("## Serve your own model") : GUIDE.index("## JSON and tool calls")]


@contextmanager
def serving(folder, own, *options):
    """The URL of `aios agent serve loans`. It must end well, and log no question and no failure."""
    command = ("--json", "agent", "serve", "loans", "--listen", "127.0.0.1:0", *options)
    env = {name: value for name, value in os.environ.items() if name[:5] != "AIOS_"}
    with subprocess.Popen(
        python_command("p2p_aios.cli.main", *command),
        cwd=folder,
        env=env | own | {"AIOS_HOME": str(folder / "home")},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as hub:
        try:
            yield json.loads(hub.stdout.readline())["url"]
        finally:
            hub.terminate()
        assert not re.search("income|Ray cannot", hub.communicate()[1])
        assert hub.returncode == 0


async def wait_for_bond(url, name):
    """It counts only after the validator has fetched and loaded the model."""
    async with Client(url) as client:
        while (record := (await agents.find_agent(client, name)).record).trial:
            await trio.sleep(0.5)
    assert record.bond == record.spec.bond > 0


def examples(text):
    return re.findall(r"^```python\n(.*?)^```$", text, re.M | re.S)


def exporting(own):
    return Step(shlex.join(["export", *map("=".join, own.items())]))


def test_the_pages(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    training, registering, listing, paying, closing, retiring = steps_in(REGISTERED)
    asking, bonding = examples(REGISTERED)
    layout = layout_at(tmp_path / "net")
    try:
        follow(tmp_path, steps_of("researchers/fairness.md")[0], training, registering)
        own = variables(layout, read_plan(layout))
        joining = exporting(own)

        async def use(example):
            bob = load_keystore(layout.wallet("bob"), None)
            async with Client(own["AIOS_RPC"]) as plain:
                checkpoint = await plain.checkpoint()
            async with Client(own["AIOS_RPC"], checked=checkpoint) as client:
                await run_example(example, {"agents": agents, "client": client, "bob": bob})

        with serving(tmp_path, own, "--ray", own["AIOS_RAY_ADDRESS"], "--replicas", "2") as url:
            waiting = Step(f"until aios agent list | grep -F {url}; do sleep 1; done")
            follow(tmp_path, joining, waiting, listing, paying, closing)
            trio.run(use, asking)
            assert capsys.readouterr().out == "ALIVE 1\n()\n"
        dispute(tmp_path, joining, retiring, load_keystore(layout.wallet("alice"), None))
        write_onnx_files(tmp_path)
        (tmp_path / "claims/model.onnx").rename("claims.onnx")
        trio.run(use, bonding)
        trio.run(wait_for_bond, own["AIOS_RPC"], "claims")
    finally:
        trio.run(take_down, layout)
    with serving(tmp_path, {"AIOS_RPC": own["AIOS_RPC"]}) as url:
        follow(tmp_path, exporting({"AIOS_RPC": own["AIOS_RPC"], "AIOS_HUB": url}), *steps_in(FREE))
        trio.run(run_example, "\n".join(examples(FREE)).replace("http://127.0.0.1:8700", url), {})
    assert capsys.readouterr().out == "yes\n()\n()\n()\n"
    shown = "".join(examples(FREE) + examples(REGISTERED))
    assert [name for name in agents.__all__ if f"agents.{name}(" not in shown] == []


def dispute(folder, joining, retiring, owner):
    """A true receipt is dismissed, and a false one costs the bond, also after the retirement."""
    true = agents.read_receipt(folder / "answer.json")
    output = true.output | {"decision": "no"}
    claim = replace(true.claim, output=sha256(canonical(output)))
    false = replace(true, output=output, signed=sign_claim(owner, true.signed.chain, claim))
    (folder / "false.json").write_text(json.dumps(false.to_json()))
    aios = aios_at(folder, "net")

    def check(line, words, succeeds=True):
        status, *told = aios.run(*line.split())
        assert (status == 0, words in "".join(told)) == (succeeds, True), told
        return "".join(told)

    assert "public, for good" in check("agent dispute false.json", "dispute_unconfirmed", False)
    check("agent dispute answer.json --yes", "dismissed", succeeds=False)
    # As late as this, because the bond is free a minute later.
    run(folder, joining.commands, retiring.commands)
    check("agent dispute false.json --yes", "upheld")
    check("verify answer false.json --recompute", "another answer", succeeds=False)
    check("agent show 1", "slashed")
