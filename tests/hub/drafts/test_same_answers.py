"""No drafter changes an answer, its stream, its digest or its receipt."""

import json
import random
from contextlib import suppress
from dataclasses import replace

import pytest
from llguidance import LLParserLimits

from compute.answers import chat as chats
from compute.answers.drafts import guarding
from compute.answers.drafts.api import open_drafters
from compute.answers.drafts.model import ModelDrafter
from compute.answers.engine import Engine
from compute.answers.grammar import TokenGrammar
from compute.answers.skills import canonical
from compute.exact.float32 import reference
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.sampling import TokenSampling, generate
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_base
from compute.pretrained.api import open_base
from compute.sdk import pretrained as sdk
from compute.sdk.agents import HubClient
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.compute.pretrained.gguf_decoders import write_decoder
from tests.compute.pretrained.gguf_models import LLAMA, write_gguf
from tests.compute.pretrained.tool_models import CITY, TAGGED, TOOLS, open_chat
from tests.compute.pretrained.tuning import chat
from tests.hub.drafts.drafters import Oracle, Saboteur, Stutterer, count_passes, make_rows_free
from tests.hub.schema_cases import SCHEMAS
from tests.hub.serving import open_hub
from tests.hub.test_overflow import pretrained as pretrained
from tests.hub.test_written_answers import asking
from tests.hub.thinkers import ALWAYS, SWITCHED, write_thinker
from tests.rpc.world import ALICE

CONTEXT = 400
THINK = 260


@pytest.fixture(scope="module")
def models(tmp_path_factory):
    """By the version of the exact pass."""
    root = tmp_path_factory.mktemp("drafted")
    folder = open_chat(root / "folder", TAGGED, max_position_embeddings=CONTEXT).pretrained
    file = write_gguf(root / "tiny.gguf", LLAMA | {"max_position_embeddings": CONTEXT})
    shorter = {"qwen35moe.context_length": CONTEXT}
    recurrent = write_decoder(root / "recurrent.gguf", "qwen35moe", "Q8_0", shorter)
    return {1: folder, 2: folder, 3: open_base(str(file)), 5: open_base(str(recurrent))}


@pytest.fixture(autouse=True)
def _eager(monkeypatch):
    make_rows_free(monkeypatch)
    monkeypatch.setattr(guarding, "REST_STEPS", 1)


@pytest.fixture
def use(monkeypatch):
    """Give these drafters to all that open a model from now on."""

    def use(*drafters):
        for module in (chats, sdk):
            monkeypatch.setattr(module, "open_drafters", lambda *_: list(drafters))

    return use


def hostile(model, seed):
    decoder = model.load(Decoder)
    honest = ModelDrafter(model.load(Decoder), decoder.architecture.vocabulary)
    return [Saboteur(decoder, seed), *open_drafters(model), honest][: 1 + seed % 2 * 3]


def draw_question(rng):
    text = "".join(rng.choices("abé ", k=rng.choice([1, 9, 40])))
    given = {
        "max_tokens": rng.choice([1, 2, 3, 17, 50]),
        "temperature": rng.choice([0, 0, 0.7, 2]),
        "top_p": rng.choice([1, 0.8]),
        "logprobs": rng.choice([None, 0, 3]),
    }
    stops = {"stop": ["".join(rng.choices("abcdeXY<{", k=rng.choice([1, 2]))) for _ in range(9)]}
    tools = [tool | {"parameters": json.dumps(CITY)} for tool in TOOLS]
    given |= rng.choice(
        [
            {"messages": chat(text)},
            {"messages": chat(text)} | stops,
            {"messages": chat("a" * (CONTEXT - rng.randrange(6, 20)))},
            {"messages": chat(text), "schema": json.dumps(rng.choice(SCHEMAS))},
            {"messages": chat(text), "tools": tools, "tool_choice": "required"},
            {"messages": chat(text), "tools": tools},
            {"prompt": text, "echo": rng.random() < 0.5} | stops,
        ]
    )
    skill = Skill.COMPLETE if "prompt" in given else Skill.CHAT
    return ModelQuestion(skill, canonical(given), rng.randrange(99), version=4)


def draw_thinking(rng):
    """With the samplers. The bias lets a random model begin and end its thoughts."""
    question = draw_question(rng)
    added = {
        "top_k": rng.choice([0, 1, 20]),
        "min_p": rng.choice([0, 0.2]),
        "repeat_penalty": rng.choice([1, 1.5]),
        "presence_penalty": rng.choice([0, 1.5]),
        "frequency_penalty": rng.choice([0, -0.5, 0.5]),
        "repeat_last_n": rng.choice([2, 64]),
        "logit_bias": [
            [THINK, rng.choice([3, 6])],
            [THINK + 1, rng.choice([0, 4])],
            ["\n", 2],
            ["#", False],
        ],
    }
    if question.skill is Skill.CHAT:
        added["max_tokens"] = rng.choice([9, 30, 30])
        added["enable_thinking"] = rng.choice([True, True, True, False])
        added["reasoning_budget_tokens"] = rng.choice([None, 0, 3, 4, 9])
    return replace(question, input=canonical(json.loads(question.input) | added), version=5)


def converse(engine, questions, seed=0):
    """For each question its stream and its last step. They come one after another, and overlap."""
    rng, waiting = random.Random(seed), list(enumerate(questions))
    streams, thoughts, last = [""] * len(questions), [""] * len(questions), {}
    while len(last) < len(questions):
        added = dict([waiting.pop(0)] if waiting and rng.random() < 0.3 else [])
        callers = {number: rng.choice([b"a", b"b"]) for number in added}
        for number, step in engine.step(added, (), callers).items():
            streams[number] += step.piece
            thoughts[number] += step.thought
            if step.digest or step.fault:
                last[number] = replace(step, piece=streams[number], thought=thoughts[number])
    return last


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("arithmetic", [1, 2, 3, 5])
def test_hostile_drafts_change_no_answer(models, use, monkeypatch, arithmetic, seed):
    model, rng = models[arithmetic], random.Random(10 * arithmetic + seed)
    questions = [draw_question(rng) for _ in range(12)] * 2
    use()
    plain = converse(Engine(model.base, arithmetic), questions)
    assert sum(bool(step.output) for step in plain.values()) >= 18
    use(*hostile(model, seed))
    engine, passes = Engine(model.base, arithmetic), count_passes(monkeypatch)
    assert converse(engine, questions, seed + 1) == plain
    assert any(2 < len(pieces[0]) < 6 for pieces in passes[engine._writer._decoder])


@pytest.mark.parametrize(("seed", "template"), [(0, ALWAYS), (1, SWITCHED)], ids=["open", "switch"])
def test_hostile_drafts_change_no_thought_and_no_sampler(
    tmp_path, use, monkeypatch, seed, template
):
    folder = write_thinker(tmp_path, template, is_scripted=False, max_position_embeddings=CONTEXT)
    model, rng = open_base(str(folder)), random.Random(seed)
    questions = [draw_thinking(rng) for _ in range(40)]
    use()
    plain, assistant = converse(Engine(model.base), questions), sdk.Assistant(model)
    outputs = [(step, step.output) for step in plain.values() if step.output]
    assert sum(bool(step.thought and step.piece) for step, _ in outputs) >= 3
    for step, output in outputs:
        assert (step.thought, step.piece) == (output.get("reasoning_content", ""), output["text"])
    sampling = TokenSampling(1, 0.9, seed, 20, 0.01, 1.2, 1, 0.5, logit_bias=((THINK, 2),))
    asked = {"sampling": sampling, "tokens_max": 30, "thinking": sdk.Thinking(True, 9)}
    said = assistant.answer(chat("ab"), **asked)

    use(*hostile(model, seed))
    engine, passes = Engine(model.base), count_passes(monkeypatch)
    assert converse(engine, questions, seed + 1) == plain
    assert any(2 < len(pieces[0]) < 6 for pieces in passes[engine._writer._decoder])
    assert sdk.Assistant(model).answer(chat("ab"), **asked) == said


@pytest.mark.parametrize("arithmetic", [1, 2, 3, 5])
def test_hostile_drafts_change_no_digest_of_logits(models, use, arithmetic):
    model, messages = models[arithmetic], chat("ab")
    decoder = model.load(Decoder, arithmetic)
    use(*hostile(model, arithmetic))
    assistant = sdk.Assistant(model, arithmetic=arithmetic)
    for seed, tokens_max in enumerate([1, 2, 30, 30, 9]):
        sampling, pieces = TokenSampling(seed % 2 * 0.7, seed=seed), []
        answer = assistant.answer(messages, sampling, tokens_max, pieces.append)
        plain = generate(decoder, answer.prompt, sampling, KeyValueCache())
        chosen = [next(plain) for _ in answer.tokens]
        assert answer.tokens == tuple(own.token for own in chosen)
        assert (answer.digest, answer.text) == (chosen[-1].digest.hex(), "".join(pieces))
        assert answer.is_complete or len(answer.tokens) == tokens_max
        messages = [*messages, *chat("", answer.text, "b")[1:]]
    full = assistant.answer(chat("a" * (CONTEXT - 12)))
    assert len(full.prompt) + len(full.tokens) == CONTEXT


async def test_hostile_drafts_change_no_receipt(models, use):
    receipts = []
    for drafters in ([], hostile(models[3], 0)):
        use(*drafters)
        agent = HubAgent("tiny", ALICE, open_served_base(str(models[3].path)))
        async with open_hub([agent]) as url, HubClient(url) as hub:
            asked = {"messages": chat("ab"), "temperature": 1, "max_tokens": 40, "seed": 5}
            receipts.append(
                (await hub.ask("tiny", None, asked | {"logprobs": 2})).receipt.to_json()
            )
    assert receipts[0] == receipts[1]


@pytest.mark.parametrize("has_steps", [True, False])
def test_a_drafted_row_overflows_alone(pretrained, use, monkeypatch, has_steps):
    if not has_steps:
        monkeypatch.setattr("compute.exact.transformer.opening.checked_kernels", lambda: reference)
    forced = {"schema": json.dumps({"const": "abc#def"})}
    questions = [
        asking("a", max_tokens=9, logprobs=1),
        replace(asking("a", max_tokens=20, **forced), version=4),
    ]
    use()
    plain = converse(Engine(pretrained.base), questions)
    assert (plain[0].fault, plain[1].fault[0], plain[1].piece) == (None, "pass_overflow", '"abc#')
    for drafter in (Stutterer(pretrained.coder.encode_prompt("#")[1]), *open_drafters(pretrained)):
        use(drafter)
        assert converse(Engine(pretrained.base), questions) == plain


def test_a_pass_without_memory_is_repeated_without_drafts(models, use, monkeypatch):
    model, extend = models[3], Decoder.extend
    questions = [asking(letter, max_tokens=9) for letter in "ab"]
    use()
    plain = converse(Engine(model.base, 3), questions)
    use(Oracle(model.load(Decoder)))
    engine = Engine(model.base, 3)

    def failing(decoder, pieces, caches, wanted):
        logits = extend(decoder, pieces, caches, wanted)
        if max(wanted) > 1:
            raise MemoryError
        return logits

    monkeypatch.setattr(Decoder, "extend", failing)
    assert converse(engine, questions) == plain


def test_a_draft_uses_up_no_limit_of_the_grammar(models, monkeypatch):
    """Nearly each new ending of the text is a new state of the lexer."""
    limits = LLParserLimits(max_lexer_states=500, precompute_large_lexemes=False)
    monkeypatch.setattr("compute.answers.grammar._LIMITS", limits)
    coder = models[3].coder
    letters = coder.encode_prompt("ab")

    def count_until_refused(draft_length):
        grammar = TokenGrammar(coder, 258, "start: /[ab]*a[ab]{14}c/")
        answer, drafts = random.Random(0), random.Random(1)
        for count in range(999):
            with suppress(Invalid):
                fork = grammar.fork()
                for token in drafts.choices(letters, k=draft_length):
                    fork.take(token)
            try:
                grammar.take(answer.choice(letters))
            except Invalid:
                return count
        return 0

    assert count_until_refused(5) == count_until_refused(0) > 50


def test_text_before_a_fault_of_the_grammar_is_streamed(models, monkeypatch):
    take = TokenGrammar.take

    def failing(grammar, token):
        if grammar.decode(99) == '"abc':
            raise Invalid("schema_unsupported", "it is too costly")
        take(grammar, token)

    monkeypatch.setattr(TokenGrammar, "take", failing)
    question = replace(asking("a", max_tokens=20, schema='{"const":"abcdef"}'), version=4)
    (step,) = converse(Engine(models[3].base, 3), [question]).values()
    assert (step.piece, step.fault[0]) == ('"abc', "schema_unsupported")
