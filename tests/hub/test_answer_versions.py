"""Which version an agent signs, and that validators and callers get the same answer from it."""

from dataclasses import replace

import pytest

from compute.answers.api import open_blobs
from compute.answers.receipts import parse_receipt
from compute.exact.parameters import write_parameters
from compute.export.manifest import format_manifest
from compute.features.encoding import encode_features
from compute.hub import following
from compute.hub.following import open_served_folder
from compute.models.recipe import decode_recipe, encode_recipe
from compute.pretrained.bases import find_base
from compute.sdk.agents import (
    HubClient,
    draft_agent,
    listing_of,
    quote_dispute,
    recompute_answer,
    verify_answer_offline,
)
from compute.sdk.models import export_model
from compute.verify.answers import repeat_answer
from compute.verify.folder import verify_folder
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.types.activation import AdoptChapter
from p2p_aios.types.agents import RegisterAgent
from p2p_aios.types.answers import ANSWER_VERSION, ModelQuestion, RepeatAnswer, Skill, answer_work
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.pretrained import AllowedBases, EmbeddingRule, Pooling
from p2p_aios.types.workload import TRANSFORMER_SPEED
from p2p_aios.units import AIOS
from tests.compute.pretrained.tuning import chat
from tests.hub.chain import CHAPTERS, eventually, open_chain
from tests.hub.serving import ROW, agents_of, checked_output, open_hub, served_like
from tests.hub.test_following import signed_again, verify
from tests.rpc.world import ALICE, VALIDATOR, make_blocks


async def test_each_answer_is_signed_in_the_newest_version(models):
    agents = agents_of(models, "assistant", "intents")
    async with open_hub(agents) as url, HubClient(url) as hub:
        for name, skill, arguments in (
            ("assistant", "chat", {"max_tokens": 2}),
            ("assistant", "chat", {"max_tokens": 2, "stop": ["x"]}),
            ("assistant", "complete", {"max_tokens": 2, "temperature": 1}),
            ("intents", "embed", {}),
        ):
            receipt = (await hub.ask(name, "abc", arguments, skill=skill)).receipt.to_json()
            assert parse_receipt(receipt).claim.rules == ANSWER_VERSION
            checked_output(receipt, models[name])
        agents[1].served.embedding = EmbeddingRule(Pooling.MEAN, 8, True)
        cut = (await hub.ask("intents", "a long text", skill="embed")).receipt
    assert (cut.claim.embedding.tokens, cut.output["is_cut"]) == (8, True)
    assert parse_receipt(cut.to_json()) == cut
    disguised = cut.to_json()
    disguised["claim"] |= {"version": 1, "rules": 2}
    with pytest.raises(Invalid, match="receipt_malformed"):
        parse_receipt(disguised)


async def test_a_hub_cannot_add_or_drop_an_option_or_change_the_skill(models):
    (agent,) = agents_of(models, "assistant")
    honest, plain = agent.ask, {"messages": chat("a"), "max_tokens": 1}
    async with open_hub([agent]) as url, HubClient(url) as hub:
        await hub.ask("assistant", "a", {"stop": [], "echo": False}, skill="complete")
        for asked, *answered in (
            (plain, Skill.CHAT, [plain | {"stop": ["no"]}]),
            (plain | {"logprobs": 0}, Skill.CHAT, [plain]),
            (plain, Skill.COMPLETE, [{"prompt": "any text", "echo": True, "max_tokens": 1}]),
        ):
            agent.ask = lambda _, __, *rest, answered=answered: honest(*answered, *rest)
            with pytest.raises(AiosError, match="another question"):
                await hub.ask("assistant", arguments=asked)


def test_the_price_of_a_dispute_covers_the_longest_chat(models):
    spec, long = models["assistant"].model.family.spec, ModelQuestion(Skill.CHAT, b"{}", version=2)
    assert answer_work(spec, replace(long, version=1)) == answer_work(spec)
    further = (8192 - 2048) * spec.recipe.pretrained.parameters // TRANSFORMER_SPEED
    assert answer_work(spec, long) > answer_work(spec) + 2 * further


async def test_a_new_folder_embeds_by_the_rule_of_its_base(models, chain, tmp_path):
    model, folder = models["intents"].model, tmp_path / "intents"
    blobs = [
        write_parameters(model.parameters),
        encode_features(model.features),
        *model.family.documents,
    ]
    weights, features, _ = map(chain.solo.blobs.put, blobs)
    await chain.solo.act((ALICE, ImportModel("intents", model.family.spec, weights, features)))
    await export_model(chain.client, 2, folder)
    served = open_served_folder(folder)
    async with open_hub(agents_of({"intents": served})) as url, HubClient(url) as hub:
        receipt = (await hub.ask("intents", "abc " * 10_000, skill="embed")).receipt
    assert receipt.claim.embedding == EmbeddingRule(Pooling.MEAN, 128, False)
    checks = verify_answer_offline(receipt, folder)
    again = recompute_answer(checks, receipt, model)
    assert (len(checks.notes), again.notes, again.differences) == (1, (), ())

    dispute, bases = receipt.dispute, AllowedBases((str(find_base(model.traits.base).folder),))
    question = dispute.claim.question(dispute.input)
    asked = RepeatAnswer(question, model.family.spec, weights, features, bases, 4, dispute.rest)
    sent = schema.decode(RepeatAnswer, schema.encode(asked))
    assert repeat_answer(sent, blobs).answer.finding.output == receipt.claim.output

    assert verify_folder(folder).differences == ()
    changed = replace(served.manifest, embedding=EmbeddingRule(Pooling.CLS, 128, False))
    (folder / "model.json").write_bytes(format_manifest(changed))
    assert "not the rule of the base" in verify_folder(folder).differences[0]


async def test_with_a_bond_it_signs_only_what_fits_a_dispute():
    async with open_chain(transaction_bytes_max=16_096) as chain:
        agent, long = await chain.register(bond=AIOS), ROW | {"town": "x" * 12_000}
        async with open_hub([agent]) as url, HubClient(url) as hub:
            receipt = (await hub.ask("plans", arguments=ROW)).receipt
            with pytest.raises(Invalid, match=r"question_too_large.*12,000"):
                await hub.ask("plans", arguments=long)
            agent.input_bytes_max *= 2
            unsafe = (await hub.ask("plans", arguments=long)).receipt
        assert "too long for a dispute" in (await verify(chain, unsafe)).notes[-1]
        assert (await verify(chain, receipt)).differences == ()


def with_agents(version):
    return tuple(replace(e, version=version) if e.chapter == "agents" else e for e in CHAPTERS)


async def register_as_before(chain, models, name, bond):
    """Without the check of `draft_agent`, as the release of an older chain has done."""
    listing = listing_of(models["plans"].model, "http://127.0.0.1:1")
    await chain.solo.act((ALICE, RegisterAgent(name, 1, None, 0, bond, ALICE.public_key, listing)))
    return await chain.agent(name)


async def test_with_a_bond_it_waits_until_its_chain_can_judge_it(models, monkeypatch, caplog):
    monkeypatch.setattr(following, "POLL_S", 0.02)
    async with open_chain(with_agents(4)) as chain:
        with pytest.raises(Invalid, match="an agent needs version 5 of agents"):
            await draft_agent(chain.client, ALICE, "plans", "http://127.0.0.1:1")
        bonded = await register_as_before(chain, models, "plans", AIOS)
        free = await register_as_before(chain, models, "free", 0)

        async def is_ready():
            await make_blocks(chain.solo, 1)
            return bonded.undisputable is None

        async with open_hub([bonded, free], chain.client) as url, HubClient(url) as hub:
            await hub.ask("free", arguments=ROW)
            with pytest.raises(Invalid, match=r"answer_undisputable.*`aios chapter upgrade`"):
                await hub.ask("plans", arguments=ROW)
            (own,) = (edition for edition in CHAPTERS if edition.chapter == "agents")
            epoch = (await chain.client.status()).epoch + 2
            await chain.solo.act((VALIDATOR, AdoptChapter(own, epoch)))
            await eventually(is_ready)
            receipt = (await hub.ask("plans", arguments=ROW)).receipt
        assert (await verify(chain, receipt)).differences == ()
    assert "plans refuses all questions for now" in caplog.text


@pytest.mark.parametrize("version", [1, 2, 4])
async def test_an_older_chain_takes_disputes_of_the_receipts_that_it_can_judge(models, version):
    async with open_chain(with_agents(version)) as chain:
        agent = await register_as_before(chain, models, "plans", AIOS)
        agent.undisputable = None
        async with open_hub([agent]) as url, HubClient(url) as hub:
            evading = (await hub.ask("plans", arguments=ROW)).receipt
        stored = parse_receipt(signed_again(evading, rules=version).to_json())
        assert (await verify(chain, stored)).differences == ()
        assert (await quote_dispute(chain.client, stored))[1] == AIOS
        assert "cannot judge" in (await verify(chain, evading)).differences[0]
        with pytest.raises(Invalid, match="version 5 of agents"):
            await quote_dispute(chain.client, evading)


@pytest.mark.parametrize(
    ("name", "skill"), [("assistant", "chat"), ("intents", "classify"), ("intents", "embed")]
)
async def test_validators_confirm_an_agent_whose_model_has_the_first_pass(models, name, skill):
    model = models[name].model
    recipe = encode_recipe(replace(decode_recipe(model.family.documents[0]), arithmetic=1))
    spec = model.family.spec
    spec = replace(spec, recipe=replace(spec.recipe, document=cid_of(recipe)))
    blobs = [write_parameters(model.parameters), encode_features(model.features)]
    served = served_like(models[name], open_blobs(spec, *blobs, [recipe], 6))
    arguments = {"max_tokens": 2, "logprobs": 1} if skill == "chat" else {}
    async with open_hub(agents_of({name: served})) as url, HubClient(url) as hub:
        receipt = (await hub.ask(name, "abc", arguments, skill=skill)).receipt
    bases = AllowedBases((str(find_base(model.traits.base).folder),))
    asked = RepeatAnswer(receipt.question, spec, *map(cid_of, blobs), bases, 6)
    assert repeat_answer(asked, [*blobs, recipe]).answer.finding.output == receipt.claim.output


COLOURS = {"schema": {"enum": ["red", "green"]}}


async def test_a_validator_repeats_an_answer_with_its_schema(models):
    model = models["assistant"].model
    async with open_hub(agents_of(models, "assistant")) as url, HubClient(url) as hub:
        receipt = (await hub.ask("assistant", "a", COLOURS)).receipt
    assert receipt.output["text"].strip() in ('"red"', '"green"')
    assert parse_receipt(receipt.to_json()) == receipt

    blobs = [write_parameters(model.parameters), encode_features(model.features)]
    bases = AllowedBases((str(find_base(model.traits.base).folder),))

    def finding(question):
        asked = RepeatAnswer(question, model.family.spec, *map(cid_of, blobs), bases, 4)
        sent = schema.decode(RepeatAnswer, schema.encode(asked))
        return repeat_answer(sent, [*blobs, *model.family.documents]).answer.finding.output

    assert finding(receipt.question) == receipt.claim.output
    assert finding(replace(receipt.question, version=2)) is None
