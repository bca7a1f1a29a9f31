"""A hub that signs whatever it likes cannot make a false chain of steps pass."""

import json
from dataclasses import replace

import pytest
import trio

from compute.answers.api import ToolStep, compare_answer, read_steps, result_of
from compute.answers.receipts import hash_steps, sign_claim
from compute.answers.skills import canonical
from compute.answers.steps import DEFAULT_OPTIONS
from compute.hub.acting.file import ListedAgent, ListedServer, ListedTools
from compute.sdk.agents import HubClient, recompute_answer, verify_answer_offline
from compute.sdk.answer_checks import find_changes
from compute.sdk.step_checks import verify_tools
from p2p_aios.cli.agent import receipts
from p2p_aios.cli.agent.answers import answer_fields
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


def test_no_schema_can_be_added_to_the_last_step(receipt):
    bound = signed(receipt, input=receipt.input | {"schema": '{"const":1}'})
    assert find_changes(bound) == ("step 2: the next input has other tools or options",)


async def test_no_option_can_be_added_for_the_other_agent(receipt, eager_url):
    call = replace(
        receipt, output={"tool_calls": [{"name": "eager", "arguments": '{"message": "Hi"}'}]}
    )
    dictating = {"schema": {"const": "yes"}}, {"max_tokens": 1}, {"stop": ["?"]}
    async with HubClient(eager_url) as hub:
        for options in ({}, *dictating, {"tools": [{"name": "a"}]}):
            answer = (await hub.ask("eager", "Hi", options)).receipt
            found = compare_answer(ToolStep(call, result_of(answer), answer), 0)
            assert found == (["the other agent was asked something else"] if options else [])


def test_the_default_options_are_those_of_the_skills(models):
    for name in ("assistant", "intents", "shop"):
        for skill, own in models[name].skills.items():
            asked = own.from_text("a")
            assert own.read(asked) == DEFAULT_OPTIONS.get(skill, {}) | asked


@pytest.mark.parametrize(
    ("probability", "told", "shown"),
    [
        (0.99994, "more than 99.9%", ">99.9%"),
        (0.9994, "99.9%", "99.9%"),
        (0.0004, "less than 0.1%", "<0.1%"),
    ],
)
def test_rounding_makes_nothing_certain(receipt, probability, told, shown):
    answer, chosen = read_steps(receipt)[0].answer, {"class": "a", "probability": probability}
    output = answer.output | {"abstained": False, "probability": probability, "classes": [chosen]}
    assert f"a probability of {told}." in result_of(replace(answer, output=output))
    assert answer_fields(output)["probabilities"] == f"a ({shown})"


def test_what_else_a_model_has_read_is_named(receipt):
    first, _ = read_steps(receipt)
    several = replace(first.receipt, others=(signed(receipt, steps=()),))
    assert "came with the question" in verify_answer_offline(several).on_trust[0]
    offered = replace(receipt, steps=(replace(first, answer=first.receipt).to_json(),))
    checks = verify_tools(verify_answer_offline(receipt), offered, verify_answer_offline)
    assert "who offered them" in checks.notes[0]


def test_the_commands_show_the_calls_that_are_left_to_the_caller(eager_url, tmp_path):
    aios = AiosHere({"AIOS_HOME": str(tmp_path / "home"), "AIOS_RPC": eager_url})
    offer, file = ("-s", 'tools=[{"name": "a"}]', "-s", "tool_choice=auto"), tmp_path / "calls.json"
    asking = "agent", "ask", "eager", "Hi", *offer, "--hub", eager_url, "--receipt", file
    for command in (asking, ("verify", "answer", file)):
        _, out, errors = aios.run(*command)
        assert "tool call 1 a {}" in " ".join(out.split())
        assert "does not use" not in errors


def test_the_class_of_a_text_is_told_in_words(receipt):
    output = {"decision": "fees", "probability": 0.75, "abstained": False, "truncated": True}
    assert result_of(replace(receipt, output=output)) == (
        'the decision is "fees", with a probability of 75.0%. '
        "The model has read only the beginning of the text."
    )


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

    def trusted(*options, expected=0):
        status, out, errors = aios.run("verify", "answer", file, *options)
        assert status == expected, out + errors
        return [line.split("'")[1] for line in out.splitlines() if line.startswith("? taken on")]

    assert trusted() == trusted("--recompute", expected=3) == ["plans", "order"]
    monkeypatch.chdir(folder.parent)
    assert trusted("--recompute") == ["order"]
