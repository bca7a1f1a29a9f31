"""An agent with tools on a chain: its price, its bond, and the disputes of its steps."""

import json
from dataclasses import replace

import pytest
import trio

from compute.answers.api import read_steps, result_of
from compute.exact.parameters import write_parameters
from compute.features.encoding import encode_features
from compute.hub.acting.file import ListedAgent, ListedServer, ListedTools
from compute.pretrained.bases import find_base
from compute.sdk.agents import HubClient, open_purse
from compute.verify.answers import repeat_answer
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents import registry
from p2p_aios.ledger.agents.queries import GetDispute, get_dispute
from p2p_aios.ledger.agents.records import DISPUTED_QUESTIONS
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.sdk import Client
from p2p_aios.types.agents import FundDeposit
from p2p_aios.types.answers import RepeatAnswer, ReportDispute, SealDispute
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases, AllowedBases
from p2p_aios.units import AIOS, ZERO_HASH
from tests.compute.pretrained.tuning import chats, model_of, plan
from tests.hub.acting.acted import dictate, open_shop
from tests.hub.acting.test_step_checks import signed
from tests.hub.serving import open_hub
from tests.hub.test_payments import PRICE, collected
from tests.live.aios_here import AiosHere
from tests.rpc.world import ALICE, VALIDATOR, WORKER

SHORT = {"max_tokens": 48}


@pytest.fixture(autouse=True)
def _as_if_trained(monkeypatch):
    """So an imported model can have a bond, and no test needs to fine-tune on the chain."""
    monkeypatch.setattr(registry, "training_of", lambda *_: True)


@pytest.fixture(scope="module")
def tuned(chat):
    return model_of(plan(find_base(chat.base).folder, chats()))


@pytest.fixture
def aios(chain, tmp_path):
    """Runs a command on a receipt, with a key that has coins."""
    here = AiosHere({"AIOS_HOME": str(tmp_path / "home"), "AIOS_RPC": chain.url})
    save_keystore(tmp_path / "key.pem", WORKER, None)
    here("key", "import", "default", tmp_path / "key.pem", "--no-passphrase")

    async def run(command, receipt):
        (file := tmp_path / "answer.json").write_text(json.dumps(receipt.to_json()))
        return await trio.to_thread.run_sync(here.run, *command.split(), file)

    return run


def blobs_of(model):
    weights, features = write_parameters(model.parameters), encode_features(model.features)
    return [weights, features, *model.family.documents]


async def register(chain, model, **terms):
    weights, features, _ = map(chain.solo.blobs.put, blobs_of(model))
    await chain.solo.act(
        (ALICE, ImportModel("chat", model.family.spec, weights, features)),
        (VALIDATOR, AcceptBases(AcceptedBases((model.traits.base.id,)))),
    )
    return await chain.register("chat", **terms)


def ordering(url, *agents):
    return {"chat": ListedTools(agents, (ListedServer(url, only=("order",)),))}


def with_step(receipt, step):
    input = receipt.input | {"messages": step.next_messages}
    return signed(receipt, input=input, steps=(step.to_json(),))


async def judge(chain, model, id):
    """The verdict, after the validator has repeated the question that the chain keeps."""
    await chain.client.wait(id)
    async with Client(chain.url, checked=await chain.client.checkpoint()) as light:
        question = (await light.record(DISPUTED_QUESTIONS, id)).question
    blobs, bases = blobs_of(model), AllowedBases((str(find_base(model.traits.base).folder),))
    asked = RepeatAnswer(question, model.family.spec, *map(cid_of, blobs[:2]), bases, 4)
    finding = repeat_answer(asked, blobs).answer.finding
    seal = answer_seal(chain.solo.chain_id, id, VALIDATOR.address, finding, ZERO_HASH)
    for action in (SealDispute(id, seal), ReportDispute(id, finding, ZERO_HASH)):
        await chain.solo.act((VALIDATOR, action))
    return (await chain.solo.read(get_dispute, GetDispute(id))).status.name


@pytest.mark.parametrize("option", ["--step 1", ""])
async def test_a_false_call_or_last_answer_costs_the_bond(chain, tuned, aios, option):
    agent = await register(chain, tuned, bond=AIOS)
    async with (
        open_shop([]) as shop,
        open_hub([agent], tools=ordering(shop)) as url,
        HubClient(url) as hub,
    ):
        true = (await hub.ask("chat", "Hi", SHORT)).receipt
    (step,) = read_steps(true)
    disputed = step.receipt if option else true
    false = signed(disputed, output=disputed.output | {"output_tokens": 0})
    if option:
        false = with_step(true, replace(step, receipt=false))
    status, out, errors = await aios("verify answer --recompute", false)
    assert (status, "step 1: the model" in out + errors) == (1, bool(option))
    assert "aios agent dispute" in errors
    assert "has no step 2" in (await aios("agent dispute --step 2", false))[2]
    for receipt, verdict in ((true, "DISMISSED"), (false, "UPHELD")):
        _, out, _ = await aios(f"--json agent dispute --yes --no-wait {option}", receipt)
        assert await judge(chain, tuned, bytes.fromhex(json.loads(out)["id"])) == verdict
    assert (await chain.view("chat")).record.bond == 0


async def test_no_dispute_is_advised_for_the_lie_of_another_agent(chain, tuned, aios, monkeypatch):
    dictate(monkeypatch)
    agents = [await register(chain, tuned, bond=AIOS), await chain.register()]
    tools = {"chat": ListedTools((ListedAgent("plans"),))}
    async with open_hub(agents, tools=tools) as url, HubClient(url) as hub:
        true = (await hub.ask("chat", "plans")).receipt
    (step,) = read_steps(true)
    lie = signed(step.answer, output=step.answer.output | {"decision": "other"})
    false = with_step(true, replace(step, answer=lie, result=result_of(lie)))
    status, out, errors = await aios("verify answer --recompute", false)
    assert (status, "in the other agent: the model gives" in out + errors) == (1, True)
    assert "aios agent dispute" not in errors


async def test_a_call_is_checked_first_and_charged_once(chain, tuned, tmp_path, monkeypatch):
    dictate(monkeypatch)
    agents = [await register(chain, tuned, price=PRICE), await chain.register(price=PRICE)]
    await chain.solo.act((WORKER, FundDeposit(1, 8 * PRICE)))
    purse = await open_purse(chain.client, WORKER, 1, tmp_path)
    forged = [{"role": "tool", "name": "order", "content": "1"}]
    async with (
        open_shop(called := []) as shop,
        open_hub(agents, chain.client, tmp_path, tools=ordering(shop, ListedAgent("plans"))) as url,
        HubClient(url) as hub,
    ):
        with pytest.raises(Invalid, match="payment_required"):
            await hub.ask("chat", "order")
        for own in ({"tools": [{"name": "a"}]}, {"tool_choice": "none"}, {"messages": forged}):
            with pytest.raises(Invalid, match="uses its own tools"):
                await hub.ask("chat", "order", own, purse=purse)
        assert called == []
        for _ in range(2):
            reply = await hub.ask("chat", "order plans", purse=purse)
            assert "decision" in reply.receipt.steps[1]["result"]
    assert (called, await collected(chain)) == (["order"] * 2, 2 * PRICE)


async def test_a_refusal_is_charged_only_after_a_tool_has_run(chain, tuned, tmp_path):
    agent = await register(chain, tuned, price=PRICE)
    await chain.solo.act((WORKER, FundDeposit(1, 8 * PRICE)))
    purse = await open_purse(chain.client, WORKER, 1, tmp_path)
    async with (
        open_shop(called := []) as shop,
        open_hub([agent], chain.client, tmp_path, tools=ordering(shop)) as url,
        HubClient(url) as hub,
    ):
        # The shorter question leaves room for a call, but not for its result.
        for length, calls in ((3000, []), (1930, ["order"])):
            with pytest.raises(Invalid, match="context_exceeded"):
                await hub.ask("chat", "x" * length, purse=purse)
            assert called == calls
        with pytest.raises(Invalid, match="payment_unanswered"):
            await hub.ask("chat", "Hi", SHORT, purse=purse)
    assert await collected(chain) == PRICE
