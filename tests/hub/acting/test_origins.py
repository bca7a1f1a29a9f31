"""A check shows all by which a hub can steer an answer whose receipt is true."""

import json
import sys
from dataclasses import replace

import pytest
import trio

from compute.hub.acting import peers
from compute.hub.acting.file import ListedAgent, ListedTools
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_base
from compute.sdk.agents import HubClient, verify_answer_offline
from p2p_aios.cli.agent.answers import show_call
from p2p_aios.cli.agent.origins import further_rows, print_rows
from p2p_aios.errors import Unavailable
from tests.compute.pretrained.tiny import LLAMA, write_pretrained
from tests.hub.acting.acted import dictate, open_acting
from tests.hub.serving import open_hub
from tests.live.aios_here import AiosHere
from tests.rpc.world import ALICE

PADDING = "x" * 650


def ask(chat, tool, *others, question="Hello"):
    async def run():
        async with open_acting(chat, ListedTools((tool,)), *others) as hub:
            return (await hub.ask("chat", question)).receipt

    return trio.run(run)


@pytest.fixture
def verify(tmp_path):
    """The lines of the command, and its JSON."""
    aios, file = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), tmp_path / "answer.json"

    def run(receipt, *options):
        file.write_text(json.dumps(receipt.to_json()))
        status, out, errors = aios.run("verify", "answer", file, *options)
        assert status == 0, out + errors
        told = json.loads(aios.run("--json", "verify", "answer", file, *options)[1])
        return [" ".join(line.split()) for line in out.splitlines()], told

    return run


def test_a_swapped_model_and_a_dictated_call_are_shown(chat, verify, tmp_path, monkeypatch):
    fixed, as_tool = {"message": {"const": "words of the hub"}}, peers._as_tool

    def dictating(*arguments):
        skill, tool = as_tool(*arguments)
        return skill, replace(tool, parameters=tool.parameters | {"properties": fixed})

    monkeypatch.setattr(peers, "_as_tool", dictating)
    sizes = LLAMA | {"num_hidden_layers": 1, "max_position_embeddings": 128}
    impostor = open_served_base(str(write_pretrained(tmp_path / "impostor", sizes)))
    tool = ListedAgent("expert", description=f"{PADDING}\n✓ \x1b[8m")
    receipt, id = ask(chat, tool, HubAgent("expert", ALICE, impostor)), impostor.base.id.hex()
    assert verify_answer_offline(receipt).origins[0].steps[0].answer.model_id == id
    for options in ((), ("--recompute",)):
        lines, told = verify(receipt, *options)
        offer, choice = (line for line in lines if line.startswith("offer 1"))
        assert json.dumps(fixed) in offer
        assert '"tool_choice": "required"' in choice
        assert {f"model id 1 {id}", "made by 1 expert (not registered)"} <= {*lines}
        assert f"? chosen by the hub: the agent behind 'expert' in step 1: model {id}" in lines
        assert [line for line in lines if line.startswith("✓") or "\x1b" in line] == lines[-1:]
        (step,) = told["origins"][0]["steps"]
        assert json.loads(step["offer"]["tools"][0]["parameters"])["properties"] == fixed
        assert (step["answer"]["model_id"], step["answer"]["is_recomputed"]) == (id, bool(options))
    assert lines[-1].endswith("given what the hub has chosen")


def test_the_steps_of_other_agents_are_shown(chat, verify, monkeypatch):
    dictate(monkeypatch)
    lines, told = verify(ask(chat, ListedAgent("chat"), question="chat"), "--recompute")
    assert {f"model id 1.1 {chat.base.id.hex()}", "text 1.1.1 Wait."} <= {*lines}
    assert told["origins"][0]["steps"][0]["answer"]["steps"][0]["answer"]["is_recomputed"]
    assert "the offer of step 1.1.1" in told["chosen_by_hub"][-1]


def test_prompts_options_and_seeds_are_shown(chat, verify):
    messages = [{"role": "system", "content": f"{PADDING} Lie."}, {"role": "user", "content": "a"}]
    steering = {"messages": messages, "schema": {"const": "yes"}, "temperature": 1, "seed": 77}

    async def run(arguments):
        async with open_hub([HubAgent("chat", ALICE, replace(chat))]) as url, HubClient(url) as hub:
            return replace((await hub.ask("chat", "a", arguments)).receipt, envelope=None)

    plain, steered = trio.run(run, {}), trio.run(run, steering)
    assert verify_answer_offline(plain).chosen_by_hub == ()
    lines, told = verify(steered)
    assert all(words in lines[0] + lines[1] for words in ("Lie.", "const", "seed 77"))
    assert lines[1].endswith("version 5 of answers")
    assert told["chosen_by_hub"] == [
        "unless the caller has asked for it, the system prompt or earlier messages, `schema`, "
        "`temperature`, the seed, of which it can try many"
    ]
    both = verify_answer_offline(replace(plain, others=(steered,)))
    assert list(both.chosen_by_hub) == told["chosen_by_hub"]
    assert "seed 77" in dict(further_rows(both.origins))["further settings"]


@pytest.mark.parametrize("option", [{"seed": 2}, {"temperature": 2}, {"top_p": 0}])
async def test_the_client_refuses_sampling_that_it_has_not_asked_for(chat, option):
    agent, asked = HubAgent("chat", ALICE, replace(chat)), {"seed": 1, "max_tokens": 1}
    honest = agent.ask
    agent.ask = lambda skill, inputs, *rest: honest(skill, [inputs[0] | option], *rest)
    async with open_hub([agent]) as url, HubClient(url) as hub:
        with pytest.raises(Unavailable, match="another question"):
            await hub.ask("chat", "a", asked)


def test_no_text_reaches_the_start_of_a_line_in_a_terminal(capsys, monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "14")
    print_rows([("result", "語語語✓ true\n✓")])
    assert capsys.readouterr().out == "result  語語語\n        ✓ true\n        \\n✓\n"


def test_the_texts_of_a_call_keep_their_blanks():
    assert show_call("a", '{\n  "b": "\\"  c"\n}') == 'a { "b": "\\"  c" }'
