"""Which version an agent signs, and that validators and callers get the same answer from it."""

from dataclasses import replace

import pytest

from compute.answers.receipts import parse_receipt
from compute.answers.versions import oldest_question
from compute.exact.parameters import write_parameters
from compute.export.manifest import format_manifest
from compute.features.encoding import encode_features
from compute.hub.following import open_served_folder
from compute.pretrained.bases import find_base
from compute.sdk.agents import HubClient, quote_dispute, recompute_answer, verify_answer_offline
from compute.sdk.models import export_model
from compute.verify.answers import repeat_answer
from compute.verify.folder import verify_folder
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.types.answers import ModelQuestion, RepeatAnswer, Skill, answer_work
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.pretrained import AllowedBases, EmbeddingRule, Pooling
from p2p_aios.types.workload import TRANSFORMER_SPEED
from p2p_aios.units import AIOS
from tests.compute.pretrained.tuning import chat
from tests.hub.chain import CHAPTERS, open_chain
from tests.hub.serving import ROW, agents_of, checked_output, open_hub
from tests.hub.test_following import signed_again, verify
from tests.hub.test_whole_schemas import LINES
from tests.rpc.world import ALICE


async def test_only_what_needs_version_2_is_signed_so(models):
    agents = agents_of(models, "assistant", "intents")
    agents[1].served.embedding = EmbeddingRule(Pooling.MEAN, 8, True)
    async with open_hub(agents) as url, HubClient(url) as hub:
        for name, skill, arguments, version in (
            ("assistant", "chat", {"max_tokens": 2}, 1),
            ("assistant", "chat", {"max_tokens": 2, "stop": ["x"]}, 2),
            ("assistant", "chat", {"max_tokens": 2, "logprobs": 0}, 2),
            ("assistant", "complete", {"max_tokens": 2, "temperature": 1}, 2),
            ("intents", "embed", {}, 1),
        ):
            receipt = (await hub.ask(name, "abc", arguments, skill=skill)).receipt.to_json()
            assert receipt["claim"]["version"] == version
            assert ("embedding" in receipt["claim"]) == (version == 2)
            checked_output(receipt, models[name])
        cut = (await hub.ask("intents", "a long text", skill="embed")).receipt
    assert (cut.claim.rules, cut.claim.embedding.tokens, cut.output["is_cut"]) == (2, 8, True)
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


@pytest.mark.parametrize(("written", "version"), [(48, 1), (49, 2)])
def test_a_chat_beyond_2048_tokens_needs_version_2(written, version):
    output = {"input_tokens": 2000, "output_tokens": written}
    assert (
        oldest_question(ModelQuestion(Skill.CHAT, b"{}", version=2), {}, output).version == version
    )


def test_the_price_of_a_dispute_covers_the_longest_chat(models):
    spec, long = models["assistant"].model.family.spec, ModelQuestion(Skill.CHAT, b"{}", version=2)
    assert answer_work(spec, replace(long, version=1)) == answer_work(spec)
    further = (8192 - 2048) * spec.recipe.pretrained.parameters // TRANSFORMER_SPEED
    assert answer_work(spec, long) > answer_work(spec) + 2 * further


async def test_a_new_folder_embeds_by_the_rule_of_its_base(models, chain, tmp_path):
    assert (await chain.register(bond=AIOS)).disputable == 5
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


async def test_with_a_bond_it_signs_only_what_its_chain_can_judge(models):
    released = (replace(own, version=1) if own.chapter == "agents" else own for own in CHAPTERS)
    async with open_chain(tuple(released), transaction_bytes_max=16_096) as chain:
        agent = await chain.register(bond=AIOS)
        chatting = replace(agent, name="assistant", served=replace(models["assistant"]))
        async with open_hub([agent, chatting]) as url, HubClient(url) as hub:
            receipt = (await hub.ask("plans", arguments=ROW)).receipt
            assert not (await hub.ask("assistant", "a", {"max_tokens": 1})).receipt.needs_new_rules
            with pytest.raises(Invalid, match=r"answer_undisputable.*`stop`"):
                await hub.ask("assistant", "a", {"stop": ["x"]})
            long = ROW | {"town": "x" * 12_000}
            with pytest.raises(Invalid, match=r"question_too_large.*12,000"):
                await hub.ask("plans", arguments=long)
            agent.input_bytes_max *= 2
            unsafe = (await hub.ask("plans", arguments=long)).receipt
        assert "too long for a dispute" in (await verify(chain, unsafe)).notes[-1]
        assert (await verify(chain, receipt)).differences == ()
        evading = signed_again(receipt, rules=2)
        assert "cannot judge" in (await verify(chain, evading)).differences[0]
        with pytest.raises(Invalid, match="version 2 of agents"):
            await quote_dispute(chain.client, evading)


COLOURS = {"schema": {"enum": ["red", "green"]}}


async def test_a_validator_repeats_an_answer_with_its_schema(models):
    model = models["assistant"].model
    async with open_hub(agents_of(models, "assistant")) as url, HubClient(url) as hub:
        receipt = (await hub.ask("assistant", "a", COLOURS)).receipt
    assert receipt.output["text"].strip() in ('"red"', '"green"')
    assert (receipt.to_json()["claim"]["version"], receipt.chapter_version) == (5, 4)
    assert parse_receipt(receipt.to_json()) == receipt

    blobs = [write_parameters(model.parameters), encode_features(model.features)]
    bases = AllowedBases((str(find_base(model.traits.base).folder),))

    def finding(question):
        asked = RepeatAnswer(question, model.family.spec, *map(cid_of, blobs), bases, 4)
        sent = schema.decode(RepeatAnswer, schema.encode(asked))
        return repeat_answer(sent, [*blobs, *model.family.documents]).answer.finding.output

    assert finding(receipt.question) == receipt.claim.output
    assert finding(replace(receipt.question, version=2)) is None


async def test_with_a_bond_a_schema_waits_for_version_3(models):
    released = (replace(own, version=2) if own.chapter == "agents" else own for own in CHAPTERS)
    async with open_chain(tuple(released)) as chain:
        agent = await chain.register(bond=AIOS)
        chatting = replace(agent, name="assistant", served=replace(models["assistant"]))
        async with open_hub([agent, chatting]) as url, HubClient(url) as hub:
            receipt = (await hub.ask("plans", arguments=ROW)).receipt
            with pytest.raises(Invalid, match=r"answer_undisputable.*`schema`.*version 3"):
                await hub.ask("assistant", "a", COLOURS)
        evading = signed_again(receipt, rules=3)
        assert "cannot judge" in (await verify(chain, evading)).differences[0]
        with pytest.raises(Invalid, match="version 3 of agents"):
            await quote_dispute(chain.client, evading)


async def test_with_a_bond_the_narrower_grammar_stays_until_version_4(models):
    released = (replace(own, version=3) if own.chapter == "agents" else own for own in CHAPTERS)
    async with open_chain(tuple(released)) as chain:
        agent = await chain.register(bond=AIOS)
        chatting = replace(agent, name="assistant", served=replace(models["assistant"]))
        async with open_hub([chatting]) as url, HubClient(url) as hub:
            before = await hub.ask("assistant", "a", {"schema": LINES, "max_tokens": 8})
            chatting.disputable = 4
            after = await hub.ask("assistant", "a", {"schema": LINES, "max_tokens": 8})
    assert (before.receipt.chapter_version, after.receipt.chapter_version) == (3, 4)
    assert "optional ones may be missing" in before.schema_narrowed
    assert after.schema_narrowed == ""
    for reply in (before, after):
        checked_output(reply.receipt.to_json(), models["assistant"])
