"""Thoughts and samplers in the protocols of a hub, in its receipts, and in an agent's steps."""

import json
from dataclasses import replace

import httpx
import openai
import pytest

from compute.answers.envelopes import compare_envelope
from compute.answers.receipts import parse_receipt
from compute.exact.parameters import write_parameters
from compute.features.encoding import encode_features
from compute.hub.acting.file import ListedAgent, ListedTools, read_tools
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_base
from compute.pretrained.bases import find_base
from compute.sdk.agents import HubClient, recompute_answer, verify_answer_offline
from compute.verify.answers import repeat_answer
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.types.answers import RepeatAnswer, Skill
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.tuning import chat
from tests.hub.acting.acted import open_acting
from tests.hub.serving import agents_of, hub_in_thread, open_hub
from tests.hub.thinkers import ALWAYS, SWITCHED, write_thinker
from tests.rpc.world import ALICE

ASKED = {"model": "chat", "messages": chat("?")}
SAMPLERS = {"top_k": 5, "min_p": 0.1, "repeat_penalty": 1.1, "presence_penalty": 0.5}
SAMPLERS |= {"frequency_penalty": 0.25, "repeat_last_n": 8, "logit_bias": {"7": False, "ab": 2}}


@pytest.fixture(scope="module")
def thinkers(tmp_path_factory):
    root = tmp_path_factory.mktemp("thinkers")
    templates = {"chat": SWITCHED.replace("tools or []", "[]"), "always": ALWAYS}
    return {n: open_served_base(str(write_thinker(root / n, own))) for n, own in templates.items()}


async def post(url, path, body):
    """The answer, or the events of a stream."""
    async with httpx.AsyncClient(trust_env=False, timeout=None) as client:
        response = await client.post(url + path, json=body)
    if not body.get("stream"):
        return response.json()
    lines = [line for line in response.text.splitlines() if line.startswith("data: {")]
    return [json.loads(line.removeprefix("data: ")) for line in lines]


def differences(answer):
    receipt = parse_receipt(answer)
    return recompute_answer(verify_answer_offline(receipt), receipt).differences


async def test_a_chat_completion_has_its_thought_beside_its_content(thinkers):
    async with open_hub(agents_of(thinkers)) as url:
        for more, thought in (
            ({}, None),
            ({"reasoning_effort": "low"}, "Hm"),
            ({"reasoning_effort": "off"}, None),
            ({"reasoning_effort": "none", "enable_thinking": True}, None),
            ({"reasoning_effort": "high", "enable_thinking": False}, None),
            ({"thinking_budget_tokens": 1}, "H"),
            ({"chat_template_kwargs": {"enable_thinking": True}}, "Hm"),
        ):
            answer = await post(url, "/v1/chat/completions", ASKED | more)
            message = answer["choices"][0]["message"]
            assert (message.get("reasoning_content"), message["content"]) == (thought, "true")
        chunks = await post(url, "/v1/chat/completions", ASKED | more | {"stream": True})
        other = ASKED | {"chat_template_kwargs": {"bos_token": "<|end|>"}}
        refusal = await post(url, "/v1/chat/completions", other)
    assert refusal["error"]["param"] == "chat_template_kwargs"
    assert answer["usage"]["completion_tokens_details"] == {"reasoning_tokens": 5}
    assert (answer["receipt"]["claim"]["version"], differences(answer)) == (6, ())
    message["reasoning_content"] = "Forged"
    assert "reasoning_content" in compare_envelope(parse_receipt(answer), {})[0][0]
    deltas = [chunk["choices"][0]["delta"] for chunk in chunks]
    assert "".join(delta.get("reasoning_content", "") for delta in deltas) == "Hm"
    assert "".join(delta.get("content", "") for delta in deltas) == "true"


async def test_a_response_has_an_item_for_its_thought_and_takes_it_back(thinkers):
    asked = {"model": "chat", "input": "?", "reasoning": {"effort": "low"}, "top_k": 3}
    async with open_hub(agents_of(thinkers)) as url:
        events = await post(url, "/v1/responses", asked | {"stream": True})
        whole = events[-1]["response"]
        again = asked | {"input": [*chat("?"), *whole["output"], *chat("!")]}
        next_turn = await post(url, "/v1/responses", again)
    thought, message = whole["output"]
    assert (thought["content"][0]["text"], message["content"][0]["text"]) == ("Hm", "true")
    assert (differences(whole), whole["receipt"]["input"]["top_k"]) == ((), 3)
    placed = [(own["type"].partition(".")[2], own.get("output_index")) for own in events]
    assert list(dict.fromkeys(placed))[2:-1] == [
        *[(f"{kind}.added", 0) for kind in ("output_item", "content_part")],
        ("reasoning_text.delta", 0),
        *[(f"{kind}.done", 0) for kind in ("reasoning_text", "content_part", "output_item")],
        *[(f"{kind}.added", 1) for kind in ("output_item", "content_part")],
        ("output_text.delta", 1),
        *[(f"{kind}.done", 1) for kind in ("output_text", "content_part", "output_item")],
    ]
    assert [own["item"] for own in events if own["type"].endswith("item.done")] == whole["output"]
    assert next_turn["receipt"]["input"]["messages"][1]["reasoning_content"] == "Hm"
    thought["content"][0]["text"] = "Forged"
    assert compare_envelope(parse_receipt(whole), {})[0]


def test_the_library_of_openai_assembles_streams_with_thoughts(thinkers):
    with hub_in_thread(agents_of(thinkers, "always")) as url:
        direct = httpx.Client(trust_env=False)
        with openai.OpenAI(base_url=f"{url}/v1", api_key="none", http_client=direct) as client:
            with client.responses.stream(model="always", input="?") as stream:
                response = stream.get_final_response()
            with client.chat.completions.stream(model="always", messages=chat("?")) as stream:
                message = stream.get_final_completion().choices[0].message
    assert (message.reasoning_content, message.content, response.output_text) == (
        "Hm",
        "true",
        "true",
    )
    assert differences(response.to_dict()) == ()


async def test_a_caller_gets_the_thought_apart_from_the_text(thinkers):
    history = chat("?", "4", "?")
    history[1] |= {"reasoning_content": "Hm"}
    async with open_hub(agents_of(thinkers)) as url:
        async with HubClient(url) as hub:
            told = {"on_text": (texts := []).append, "on_thought": (thoughts := []).append}
            reply = await hub.ask("always", arguments={"messages": history}, **told)
        bare = await post(url, "/agents/always", {"message": "?", "arguments": {"top_k": 1}})
    assert ("".join(thoughts), "".join(texts), reply.receipt.claim.rules) == ("Hm", "true", 5)
    assert bare["output"]["reasoning_content"] == "Hm"


async def test_samplers_stand_in_the_receipt_and_a_validator_repeats_them(models):
    (agent,), model = agents_of(models, "assistant"), models["assistant"].model
    drawn, honest = {"max_tokens": 12, "temperature": 1, "seed": 1}, agent.ask
    idle = {"top_k": -1, "logit_bias": {}, "repeat_penalty": 1, "enable_thinking": True}
    async with open_hub([agent]) as url, HubClient(url) as hub:
        plain = await hub.ask("assistant", "a", drawn | idle)
        receipt = (await hub.ask("assistant", "a", drawn | SAMPLERS)).receipt
        body = {"model": "assistant", "prompt": "a", "logit_bias": [["z", 100]], "max_tokens": 3}
        completion = await post(url, "/v1/completions", body | {"repetition_penalty": 1.01})
        for wrong in ({"top_k": 1.5}, {"logit_bias": {"258": 1}}, {"logit_bias": {"1": True}}):
            with pytest.raises(Invalid, match="question_malformed"):
                await hub.ask("assistant", "a", wrong)
        for asked, answered in (
            ({}, {"top_k": 1}),
            ({"min_p": 0.5}, {}),
            ({"logit_bias": {"7": False}}, {"logit_bias": {"7": 0}}),
        ):
            inputs = [{"messages": chat("a"), **drawn, **answered}]
            agent.ask = lambda _, __, *rest, inputs=inputs: honest(Skill.CHAT, inputs, *rest)
            with pytest.raises(AiosError, match="another question"):
                await hub.ask("assistant", "a", drawn | asked)
    assert not plain.receipt.input.keys() & idle.keys()
    assert receipt.input.items() >= (SAMPLERS | {"logit_bias": [[7, False], ["ab", 2]]}).items()
    assert receipt.output != plain.output
    assert completion["choices"][0]["text"] == "zzz"
    assert completion["receipt"]["input"]["repeat_penalty"] == 1.01

    blobs = [write_parameters(model.parameters), encode_features(model.features)]
    bases = AllowedBases((str(find_base(model.traits.base).folder),))
    for version, finding in (5, receipt.claim.output), (4, None):
        question = replace(receipt.question, version=version)
        asked = RepeatAnswer(question, model.family.spec, *map(cid_of, blobs), bases, 4)
        sent = schema.decode(RepeatAnswer, schema.encode(asked))
        assert (
            repeat_answer(sent, [*blobs, *model.family.documents]).answer.finding.output == finding
        )


async def test_an_agent_thinks_in_each_step_if_its_file_says_so(thinkers, models, tmp_path):
    file = tmp_path / "tools.toml"
    settings = "[chat]\nsteps = 1\nenable_thinking = true\nreasoning_budget_tokens = 1\n"
    file.write_text(settings + '[[chat.agents]]\nname = "always"\n')
    asked = {"logit_bias": {'"}': 3}, "max_tokens": 80}  # It ends the argument of its call at once.
    other = HubAgent("always", ALICE, replace(thinkers["always"]))
    async with open_acting(thinkers["chat"], read_tools(file)["chat"], other) as hub:
        reply = await hub.ask("chat", "?", asked, on_thought=(thoughts := []).append)
        direct = await hub.ask("chat", "?", asked | {"enable_thinking": False})
    (step,) = reply.receipt.steps
    assert (step["receipt"]["output"]["reasoning_content"], step["result"]) == ("H", "true")
    assert reply.receipt.input["messages"][1]["reasoning_content"] == "H"
    assert (thoughts, differences(reply.receipt.to_json())) == (["H"], ())
    assert "reasoning_content" not in direct.output

    file.write_text(settings.replace("true", "1") + '[[chat.agents]]\nname = "always"\n')
    with pytest.raises(Invalid, match="`enable_thinking` must be true or false"):
        read_tools(file)
    listed = ListedTools((ListedAgent("always"),), enable_thinking=True)
    with pytest.RaisesGroup(pytest.RaisesExc(match="cannot think"), flatten_subgroups=True):
        async with open_acting(models["assistant"], listed, other):
            pass
