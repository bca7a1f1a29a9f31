"""A hub that signs whatever it likes cannot make a false chain of steps pass."""

import json
from dataclasses import replace

import pytest
import trio

from compute.answers.api import read_steps
from compute.answers.receipts import hash_steps, sign_claim
from compute.answers.skills import canonical
from compute.hub.acting.file import ListedAgent, ListedServer, ListedTools
from compute.sdk.agents import recompute_answer, verify_answer_offline
from compute.sdk.answer_checks import find_changes
from compute.sdk.step_checks import verify_tools
from p2p_aios.cli.agent import receipts
from p2p_aios.crypto.hashing import sha256
from tests.hub.acting.acted import dictate, open_acting, open_shop
from tests.hub.serving import agents_of, open_hub
from tests.live.aios_here import AiosHere
from tests.rpc.world import ALICE, BOB


@pytest.fixture(scope="module")
def receipt(chat, models):
    """Its steps ask an agent of another hub, and an MCP server."""

    async def ask():
        async with open_shop([]) as shop, open_hub(agents_of(models, "plans")) as hub:
            listed = ListedTools((ListedAgent("plans", url=hub),), (ListedServer(shop),))
            async with open_acting(chat, listed) as client:
                return replace((await client.ask("chat", "plans order")).receipt, envelope=None)

    with pytest.MonkeyPatch.context() as patch:
        dictate(patch)
        return trio.run(ask)


def signed(receipt, key=ALICE, claim=None, **changes):
    own = replace(receipt, **changes)
    hashes = {name: sha256(canonical(getattr(own, name))) for name in ("input", "output")}
    claim = replace(own.claim, steps=hash_steps(own.steps), **hashes, **claim or {})
    return replace(own, signed=sign_claim(key, own.signed.chain, claim))


def test_nothing_can_be_dropped_or_swapped(receipt):
    first, second = read_steps(receipt)
    call, answer = first.receipt, first.answer

    def changed(**changes):
        return [replace(first, **changes), second]

    assert find_changes(receipt) == ()
    for words, steps in (
        ("a step is missing", [second]),
        ("the next input is not", [first]),
        ("the next input is not", [second, first]),
        ("the next input is not", [first, replace(second, result="other")]),
        ("another agent, model", changed(receipt=signed(call, BOB))),
        ("or seed", changed(receipt=signed(call, claim={"seed": 1}))),
        ("tools or options", changed(receipt=signed(call, input=call.input | {"top_p": 0}))),
        ("something else", changed(answer=signed(answer, input=answer.input | {"age": 1}))),
        ("another result", changed(answer=signed(answer, output={"decision": 1}))),
        ("than was called", changed(answer=signed(answer, claim={"name": "other"}))),
        ("that was signed", changed(answer=replace(answer, output={}))),
        ("malformed", changed(receipt=answer)),
    ):
        false = signed(receipt, steps=tuple(step.to_json() for step in steps))
        assert words in "".join(find_changes(false))
    assert "came with the question" in verify_answer_offline(signed(receipt, steps=())).on_trust[0]


def test_a_false_step_is_found(receipt):
    checks = verify_answer_offline(receipt)
    assert (checks.differences, len(checks.on_trust)) == ((), 2)
    assert recompute_answer(checks, receipt).differences[0].startswith("step 1: the model")
    inner = replace(checks, differences=("false",))
    found = verify_tools(checks, receipt, lambda _: inner)
    assert found.differences == ("step 1, in the other agent: false",)


def test_the_command_says_what_it_takes_on_trust(receipt, folder, tmp_path, monkeypatch):
    dictate(monkeypatch)
    monkeypatch.setattr(receipts, "probe_chain", lambda: None)
    monkeypatch.chdir(tmp_path)
    (file := tmp_path / "answer.json").write_text(json.dumps(receipt.to_json()))
    aios = AiosHere({"AIOS_HOME": str(tmp_path / "home")})

    def trusted(*options):
        status, out, errors = aios.run("verify", "answer", file, *options)
        assert status == 0, out + errors
        return [line.split("'")[1] for line in out.splitlines() if line.startswith("? taken on")]

    assert trusted() == trusted("--recompute") == ["plans", "order"]
    monkeypatch.chdir(folder.parent)
    assert trusted("--recompute") == ["order"]
