"""Agents with ONNX models: a real hub, and a validator that judges in its gateway and sandbox."""

import json
import shutil
from base64 import b64encode
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import httpx
import mcp
import pytest

from compute.answers.api import Engine, agent_model
from compute.answers.receipts import parse_receipt, read_receipt
from compute.answers.skills import TOKENS, canonical
from compute.exact.graph.form import COST_MAX
from compute.formats.onnx.model import OnnxModel
from compute.formats.onnx.skill import TextGraphSkill
from compute.hub.api import HubAgent
from compute.hub.following import open_served_base
from compute.sdk.agents import verify_answer_offline, wait_for_dispute
from compute.sdk.answer_checks import recompute_pretrained
from compute.sdk.brought_agents import check_brought, open_brought
from compute.verify.answers import repeat_brought
from p2p_aios.cli.agent import serving
from p2p_aios.cli.agent.origins import question_rows
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.agents import disputes
from p2p_aios.ledger.agents.records import DISPUTES
from p2p_aios.ledger.state import State
from p2p_aios.node.archivist import Archivist
from p2p_aios.node.work.disputes import REPEAT, RepeatDuty
from p2p_aios.node.work.kinds import make_tools
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import open_solo
from p2p_aios.system.sandbox.dialogue import SandboxDialogue
from p2p_aios.system.sandbox.terms import sandbox_ended
from p2p_aios.types.answers import (
    BROUGHT_WORK_MAX,
    DisputeStatus,
    ModelQuestion,
    RepeatBrought,
    Skill,
)
from p2p_aios.units import ZERO_HASH
from tests.explorer.answering import report
from tests.hub.onnx_files import CASE, write_onnx_files, write_shaping
from tests.hub.serving import hub_in_thread
from tests.hub.test_following import signed_again
from tests.jobs.conftest import aios as aios
from tests.jobs.network import job_network
from tests.ledger.agents.entries import entry
from tests.rpc.serving import serving as serving_rpc
from tests.rpc.world import ALICE, GENESIS, VALIDATOR

BOND = ("--bond", "20", "--yes")
QUESTION = ModelQuestion(Skill.DECIDE, canonical(CASE))


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    write_onnx_files(root := tmp_path_factory.mktemp("agents"))
    return root


@pytest.fixture(scope="module")
def net(root):
    with job_network(root) as network:
        yield network


class Printed(NamedTuple):
    code: int
    out: str
    err: str


@pytest.fixture
def run(aios):
    return lambda *words: Printed(*aios.run(*words))


@pytest.fixture
def serve(run, net):
    """Runs the agent that `aios agent serve` opens. It gives a function that asks it."""

    @contextmanager
    def serving_agent(text):
        opened = []

        async def keep(agents, _):
            opened.extend(agents)

        with patch.object(serving, "_run", keep), patch.object(serving, "log_to_stderr"):
            run("agent", "serve", text)
        with hub_in_thread(opened, client=net.client(), home=Path("hub").absolute()) as url:
            name = str(opened[0].entry.number) if opened[0].entry else opened[0].name
            yield lambda *words: run(
                "agent", "ask", name, *words, "--hub", url, "--receipt", "answer"
            )

    return serving_agent


@pytest.mark.parametrize(
    ("name", "arguments", "decision"),
    [
        ("claims", CASE, "pay"),
        ("moods", {"text": "bad good bad"}, "sad"),
        ("colours", {"image": "photo.png"}, "blue"),
        ("towns.onnx", {"town": "1010"}, True),
    ],
)
async def test_each_protocol_gives_a_true_receipt(root, name, arguments, decision):
    if "image" in arguments:
        arguments = {"image": b64encode((root / "photo.png").read_bytes()).decode()}
    text = json.dumps(arguments) if len(arguments) > 1 else next(iter(arguments.values()))
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"text": text}]}
    calls = {
        "agents/own": {"arguments": arguments},
        "v1/responses": {"model": "own", "input": text},
        "v1/chat/completions": {"model": "own", "messages": [{"role": "user", "content": text}]},
        "a2a/own/": {
            "jsonrpc": "2.0",
            "id": 1,
            "method": "SendMessage",
            "params": {"message": message},
        },
    }
    with hub_in_thread([HubAgent("own", ALICE, open_served_base(str(root / name)))]) as url:
        async with httpx.AsyncClient(
            base_url=url, headers={"A2A-Version": "1.0"}, timeout=None
        ) as http:
            answers = [(await http.post(path, json=body)).json() for path, body in calls.items()]
        async with mcp.Client(f"{url}/mcp") as client:
            assert (
                arguments.keys()
                <= (await client.list_tools()).tools[0].input_schema["properties"].keys()
            )
            answers.append((await client.call_tool("own", arguments)).meta["aios/receipt"])
    for receipt in map(parse_receipt, answers):
        assert receipt.output["decision"] == decision
        checks = recompute_pretrained(verify_answer_offline(receipt), receipt, root / name)
        assert (checks.differences, checks.is_recomputed, checks.chosen_by_hub) == ((), True, ())
        assert (
            "a classifier abstains below 0.6" in dict(question_rows(checks.origins[0]))["settings"]
        )


@pytest.mark.parametrize(
    ("name", "arguments", "outcome"),
    [
        ("claims", {"age": 3, "sums_0": 0, "sums_1": 1, "name": "Ann"}, "check"),
        ("claims", CASE | {"age": 0}, None),
        ("claims", CASE | {"age": None}, "prediction_undefined"),
        ("claims", CASE | {"sums_0": 9}, "question_malformed"),
        ("claims", CASE | {"sums": [1]}, "question_malformed"),
        ("claims", {"age": 3}, "question_malformed"),
        ("moods", {"input_ids": [1]}, "glad"),
        ("moods", {"input_ids": [7]}, "graph_failed"),
        ("moods", {"text": "bad", "input_ids": [1]}, "question_malformed"),
        ("moods", {"text": "a", TOKENS: {"input_ids": [1], "truncated": True}}, "glad"),
        ("moods", {"text": "a", TOKENS: {"input_ids": [1], "truncated": []}}, "question_malformed"),
        ("moods", {"text": "a", TOKENS: {"input_ids": [1], "more": [[]]}}, "question_malformed"),
        ("moods", {"text": [[]], TOKENS: {"input_ids": [1]}}, "question_malformed"),
        ("colours", {"pixels": "AAAAAAAA"}, "question_malformed"),
        ("towns.onnx", {"town": 1010}, True),
        ("ones.onnx", {"count": 5}, 5),
        ("ones.onnx", {"count": 1 << 40}, "row_too_costly"),
        ("ones.onnx", {"count": 1 << 60}, "question_malformed"),
    ],
)
def test_a_question_gets_its_decision_or_its_error(root, name, arguments, outcome):
    question = ModelQuestion(Skill.DECIDE, canonical(arguments), threshold=600_000)
    step = Engine(open_brought(str(root / name))).answer(question)
    assert (step.fault[0] if step.fault else step.output["decision"]) == outcome


def test_an_honest_hub_keeps_its_bond_and_a_lying_one_loses_it(run, serve, net):
    unasked = run("agent", "register", "claims", "--bond", "20")
    assert "public, for good" in unasked.err
    blobs, store = open_brought("claims").cids, net.parts.chain.blob_service.store
    assert not any(map(store.has, blobs))
    assert "20 AIOS" in run("agent", "register", "claims", *BOND, "--price", "0.01").out
    assert "onnx" in run("agent", "list").out
    assert "it takes age, sums" in run("agent", "show", "claims").out
    run("agent", "deposit", "claims", "1")
    answer = OnnxModel.answer
    with serve("claims") as ask:
        assert "[4, 3.5]" in ask(json.dumps(CASE)).out
        assert "to the bit" in run("verify", "answer", "answer", "--recompute").out
        assert "dismissed" in run("agent", "dispute", "answer", "--yes").out
        with patch.object(OnnxModel, "answer", lambda own, _: answer(own, [CASE | {"age": -3}])):
            ask(json.dumps(CASE))
    checked = run("verify", "answer", "answer", "--model", "claims")
    assert (checked.code, "aios agent dispute" in checked.err) == (1, True)
    assert "upheld" in run("agent", "dispute", "answer", "--yes").out
    assert "slashed" in run("agent", "show", "claims").out


def test_callers_are_told_that_no_bond_covers_the_tokenizer(run, serve):
    run("agent", "register", "moods", "--name", "reviews", *BOND)
    false = {"text": "bad", TOKENS: {"input_ids": [1]}}
    with serve("reviews") as ask:
        assert "not that they fit the text" in ask("bad").err
        assert "dismissed" in run("agent", "dispute", "answer", "--yes").out
        with patch.object(TextGraphSkill, "tokenize", return_value=false):
            assert "another question" in ask("worse").err
            ask("bad")
    assert "chosen by the hub: the tokens" in run("verify", "answer", "answer").out
    checked = run("verify", "answer", "answer", "--model", "moods")
    assert (checked.code, "other tokens" in checked.out) == (1, True)
    assert "agent dispute" not in checked.err


def test_small_images_can_be_disputed(run, serve):
    run("agent", "register", "colours", *BOND)
    with serve("colours") as ask:
        assert ask("--image", "photo.png").out.split()[:2] == ["decision", "blue"]
    assert "dismissed" in run("agent", "dispute", "answer", "--yes").out
    write_shaping(large := shutil.copytree("colours", Path("large")), 224)
    assert "without a bond" in run("agent", "register", "large", *BOND).err
    write_shaping(large, 8, crops=False)
    assert "squares" in run("agent", "register", "large").err


def test_without_a_bond_the_model_stays_with_its_owner(run, serve, net):
    run("agent", "register", "ones.onnx")
    assert not any(map(net.parts.chain.blob_service.store.has, open_brought("ones.onnx").cids))
    with serve("ones.onnx") as ask:
        ask("-s", "count=3")
    assert "the agent has registered" in run("verify", "answer", "answer").out
    assert run("verify", "answer", "answer", "--recompute").code == 3
    assert run("verify", "answer", "answer", "--model", "towns.onnx").code == 1
    own, other = read_receipt("answer"), open_served_base("towns.onnx")
    key, cid = load_keystore(net.layout.wallet("alice"), None), other.weights
    swapped = signed_again(own, key, base=other.base, weights=cid, features=cid)
    Path("answer").write_text(json.dumps(swapped.to_json()))
    assert "not the model that the agent" in run("verify", "answer", "answer").out


@pytest.mark.parametrize("fault", ["broken", "misnamed", "withheld"])
def test_a_model_that_validators_cannot_load_gets_no_bond(aios, net, monkeypatch, fault):
    model = open_brought("towns.onnx")
    if fault != "misnamed":
        model = replace(model, blobs=(model.blobs[0], fault.encode()))
    brought = replace(agent_model(model), **({"id": ZERO_HASH} if fault == "misnamed" else {}))
    if is_withheld := fault == "withheld":
        monkeypatch.setattr(disputes, "JURY_BLOCKS", 5)
    for blob in () if is_withheld else model.blobs:
        net.call(net.parts.chain.blob_service.put, blob)
    key = load_keystore(net.layout.wallet("alice"), None)
    id = net.act(key, entry(key, name=fault, model=None, brought=brought))
    if is_withheld:
        net.advance_until(lambda: not net.read(lambda own: State(own).get(DISPUTES, id)).is_open)

    async def wait():
        async with net.client() as client:
            return (await wait_for_dispute(client, id)).status

    assert net.call(wait) is (DisputeStatus.EXPIRED if is_withheld else DisputeStatus.UPHELD)
    shown = aios("agent", "show", fault)
    assert (shown["status"], shown["bond"]) == ("retired", "0")


@pytest.mark.parametrize("failure", [MemoryError(), sandbox_ended("it has crashed")])
@pytest.mark.parametrize("is_loaded", [False, True])
def test_a_failing_sandbox_gives_no_finding(root, monkeypatch, failure, is_loaded):
    model, ask = open_brought(str(root / "claims")), SandboxDialogue.ask

    def fail(dialogue, question, *rest):
        if is_loaded and question in model.blobs:
            return ask(dialogue, question, *rest)
        raise failure

    monkeypatch.setattr(SandboxDialogue, "ask", fail)
    with pytest.raises(Unavailable) as refusal:
        repeat_brought(RepeatBrought(agent_model(model), QUESTION), model.blobs)
    assert refusal.value.code == "sandbox_ended"


def test_a_newer_format_gives_no_finding(root):
    model = replace(open_brought(str(root / "claims")), version=200)
    with pytest.raises(Invalid, match="does not run the format"):
        repeat_brought(RepeatBrought(agent_model(model), QUESTION), model.blobs)


def test_a_dispute_pays_for_the_highest_ceiling():
    assert COST_MAX.work == BROUGHT_WORK_MAX


async def test_a_validator_that_has_not_opted_in_fetches_nothing(root):
    model = open_brought(str(root / "claims"))
    async with open_solo(GENESIS, VALIDATOR) as solo, serving_rpc(backend=solo) as served:
        async with Client(served.url) as client:
            with pytest.raises(Invalid, match="too few validators"):
                await check_brought(client, model, 1)
        (id,) = await solo.act(
            (ALICE, entry(ALICE, model=None, bond=1, brought=agent_model(model)))
        )
        tools = make_tools(solo.key, solo.chain, solo.transactions, solo.blob_service, None)
        with pytest.raises(Invalid, match="0 are allowed"):
            await REPEAT.perform(tools, RepeatDuty(id))


async def test_a_node_keeps_the_model_of_a_bond(root):
    model = open_brought(str(root / "claims"))
    async with open_solo(GENESIS, VALIDATOR) as solo:
        brought, archivist = agent_model(model), Archivist(solo.chain, solo.blobs)
        for blob in (*model.blobs, b"other"):
            await solo.blob_service.put(blob)
        (id,) = await solo.act((ALICE, entry(ALICE, model=None, bond=1, brought=brought)))
        archivist.collect(1)
        await report(solo, id, brought.id)
        archivist.collect(10**9)
        assert set(solo.blobs) == set(model.cids)
