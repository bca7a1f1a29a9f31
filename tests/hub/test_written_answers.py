"""Stop texts, logprobs, completions, and the attention caches of an engine."""

from dataclasses import replace
from functools import partial
from itertools import accumulate

import jsonschema
import numpy as np
import pytest
import trio

from compute.answers import caches, writing
from compute.answers.engine import Engine, schemas_of, skills_of
from compute.answers.skills import canonical
from compute.exact.float32 import reference
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.sampling import likeliest
from compute.hub.batching import Batcher, BatchLimits
from compute.pretrained.bases import find_base, open_base
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system import memory
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.compute.pretrained.tiny import BERT, LLAMA, change, write_pretrained
from tests.compute.pretrained.tuning import chat

DRAWN = {"temperature": 2, "max_tokens": 30}


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    config = LLAMA | {"max_position_embeddings": 2100}
    return open_base(str(write_pretrained(tmp_path_factory.mktemp("decoder"), config))).base


@pytest.fixture
def passes(monkeypatch):
    """The lengths of the pieces of each pass."""
    lengths, extend = [], Decoder.extend

    def counting(decoder, pieces, *others):
        lengths.append([len(piece) for piece in pieces])
        return extend(decoder, pieces, *others)

    monkeypatch.setattr(Decoder, "extend", counting)
    return lengths


def asking(*contents, **arguments):
    messages = {"messages": chat(*contents)} if contents else {}
    skill = Skill.CHAT if contents else Skill.COMPLETE
    return ModelQuestion(skill, canonical({"max_tokens": 1} | messages | arguments), 1, version=2)


def run(engine, *questions, caller=None):
    """The outputs. Each must be what was streamed."""
    added, outputs, texts = dict(enumerate(questions)), {}, [""] * len(questions)
    while len(outputs) < len(questions):
        for number, step in engine.step(added, (), dict.fromkeys(added, caller)).items():
            texts[number] += step.require().piece
            if step.output:
                assert step.output["text"] == texts[number]
                outputs[number] = step.output
        added = {}
    return [outputs[number] for number in range(len(questions))]


def spelled(output):
    return b"".join(bytes(entry["bytes"]) for entry in output["logprobs"]).decode(errors="replace")


def test_a_stop_text_ends_the_answer_and_is_never_streamed(base):
    engine, ask = Engine(base), partial(asking, "a", logprobs=0, **DRAWN)
    (whole,) = run(engine, ask())
    text = whole["text"]
    assert len(text) > 20
    assert spelled(whole) == text
    stops = [text[start : start + 3] for start in range(20)]
    outputs = run(engine, *(ask(stop=["never", stop]) for stop in stops))
    for stop, cut in zip(stops, outputs, strict=True):
        assert (cut["text"], cut["finish_reason"]) == (text.partition(stop)[0], "stop")
        assert spelled(cut) == cut["text"]
    assert run(engine, ask(stop=[text[3:6] + "never", text[-2:] + "never"])) == [whole]


def test_only_what_may_become_a_stop_text_is_held_back():
    shown = [writing.cut_at_stop(text, ["b", "aab"], False) for text in accumulate("xaaab")]
    assert shown == [("x", False)] * 3 + [("xa", False), ("xa", True)]


@pytest.mark.parametrize(("arithmetic", "bits"), [(1, "63e663e4514fb00e"), (2, "faf549bc62df804e")])
def test_logprobs_keep_their_bits_in_any_batch_and_kernel(base, monkeypatch, arithmetic, bits):
    questions = [
        asking("é", logprobs=20, **DRAWN),
        asking(prompt="Grüße", echo=True, logprobs=5, **DRAWN),
        asking(prompt=[7], echo=True, logprobs=1, max_tokens=0),
    ]
    alone = [Engine(base, arithmetic).answer(question).output for question in questions]
    assert sha256(canonical(alone)).hex()[:16] == bits
    jsonschema.validate(alone[1], skills_of(base)[Skill.COMPLETE].output_schema)
    assert spelled(alone[1]).startswith("<|start|>Grüße<|end|>")
    assert (alone[1]["text"][:5], alone[1]["logprobs"][3]["token"]) == ("Grüße", "bytes:\\xc3")
    assert [entry["logprob"] for entry in alone[2]["logprobs"]] == [None]
    monkeypatch.setattr(writing, "PROMPT_STEP", 5)
    monkeypatch.setattr("compute.exact.transformer.opening.checked_kernels", lambda: reference)
    engine = Engine(base, arithmetic)
    assert [run(engine, *questions, caller=b"a") for _ in range(2)] == [alone] * 2
    assert likeliest(np.array([1.0, 2, 1, 2, 1]), 3) == [1, 3, 0]


def test_a_decoder_without_a_template_completes_and_lists_its_end_token(tmp_path):
    write_pretrained(tmp_path, LLAMA | {"eos_token_id": list(range(258))})
    change(tmp_path / "tokenizer_config.json", chat_template=None)
    engine = Engine(open_base(str(tmp_path)).base)
    (output,) = run(engine, asking(prompt=[64, 65], echo=True, logprobs=1))
    assert (output["text"], output["finish_reason"], len(output["logprobs"])) == ("ab", "stop", 3)
    assert engine.answer(asking("a")).fault[0] == "skill_missing"


def test_version_1_keeps_its_schemas_and_refusals(base):
    assert sha256(canonical(schemas_of(skills_of(base, 1)))).hex()[:16] == "7c7414cecf7c6b61"
    engine = Engine(base)
    for question, code in [
        (asking("a", stop=None), "question_malformed"),
        (asking("a", logprobs=0), "question_malformed"),
        (asking(prompt="a"), "skill_missing"),
        (asking("a" * 2043), "context_exceeded"),
    ]:
        assert engine.answer(replace(question, version=1)).fault[0] == code
        assert engine.answer(question).output


def test_unfit_arguments_are_refused(base):
    engine = Engine(base)
    for code, cases in {
        "question_malformed": [
            *({"stop": stop} for stop in ("a", [""], [1], ["a"] * 65, ["a" * 257])),
            *({"prompt": prompt} for prompt in (None, [], [1.5], [True], [[1]], ["a"], [1e30])),
            *({"logprobs": True}, {"logprobs": 6}, {"echo": 1}, {"max_tokens": -1}),
        ],
        "tokens_malformed": [{"prompt": prompt} for prompt in ([-1], [258])],
        "context_exceeded": [{"prompt": [1] * 2100}],
    }.items():
        for case in cases:
            assert engine.answer(asking(**{"prompt": "a"} | case)).fault[0] == code, case


def test_only_the_same_caller_goes_on_from_its_cache(base, passes):
    engine, first, second = Engine(base), asking("a" * 40), asking("a" * 40, "b", "c", logprobs=2)
    for caller in (b"a", None):
        run(engine, first, caller=caller)
    outputs = [run(engine, second, caller=caller) for caller in (None, b"b", b"a")]
    assert outputs[0] == outputs[1] == outputs[2]
    assert passes == [[43], [43], [51], [51], [8]]


def leave_free(monkeypatch, base, tokens):
    size = tokens * find_base(base).load(Decoder).token_bytes
    monkeypatch.setattr(memory, "free_bytes", lambda: size)


@pytest.mark.parametrize(("count", "tokens"), [(2, 1 << 20), (64, 1200)])
def test_the_oldest_cache_makes_room(base, passes, monkeypatch, count, tokens):
    """An eighth of 1,200 tokens would hold three prompts, but holds only two blocks."""
    monkeypatch.setattr(caches, "KEPT_CACHES_MAX", count)
    leave_free(monkeypatch, base, tokens)
    engine = Engine(base)
    for letter in "abbacab":
        run(engine, asking(letter * 40), caller=b"a")
    assert passes == [[43], [43], [1], [1], [43], [1], [43]]


def test_answers_wait_for_memory_but_not_for_a_long_prompt(base, passes, monkeypatch):
    leave_free(monkeypatch, base, 900)
    run(Engine(base), *(asking(prompt=[1] * length) for length in (150, 10, 250)))
    assert passes == [[64, 10], [86], [128], [122]]


def test_an_answer_that_does_not_fit_fails_alone_and_is_no_finding(base, monkeypatch):
    engine, long, short = Engine(base), asking("a", max_tokens=200), asking("a")
    digest = engine.answer(short).digest
    leave_free(monkeypatch, base, 250)
    steps = engine.step({0: long, 1: short}, (), {1: b"a"})
    assert steps[1].digest == digest
    for ask in (steps[0].require, partial(engine.answer, long)):
        with pytest.raises(Unavailable, match=r"memory_exhausted: .* 206 tokens needs 1 MiB"):
            ask()


@pytest.mark.parametrize(("tokens", "read"), [(200, 43), (2000, 1)])
def test_kept_caches_give_way_only_if_that_can_help(base, passes, monkeypatch, tokens, read):
    run(engine := Engine(base), asking("a" * 40), caller=b"a")
    leave_free(monkeypatch, base, 250)
    engine.step({0: asking("b", max_tokens=tokens)})
    run(engine, asking("a" * 40), caller=b"a")
    assert passes[-1] == [read]


async def test_each_turn_goes_to_the_engine_that_has_its_cache(base, passes, nursery):
    batcher = Batcher(partial(Engine, base), BatchLimits(2, 8), engines=3)
    await nursery.start(batcher.run)
    for turn in range(6):
        await batcher.answer([asking("a" * 40, *"bc" * turn)], caller=b"a")
    assert passes == [[43]] + [[8]] * 5
    many = [asking(letter, max_tokens=3) for letter in "abcdefgh"]
    assert await batcher.answer(many, caller=b"a") == await batcher.answer(many, caller=b"a")


async def test_a_large_call_lets_others_pass_and_names_its_unfit_input(tmp_path, nursery):
    encoder, sizes = open_base(str(write_pretrained(tmp_path, BERT))).base, []
    batcher = Batcher(partial(Engine, encoder), BatchLimits(16, 32), on_batch=sizes.append)
    await nursery.start(batcher.run)
    fit, blank = (ModelQuestion(Skill.EMBED, canonical({"text": text})) for text in "a ")

    async def ask_one():
        with batcher.holding(1):
            await batcher.answer([fit])
        assert len(sizes) <= 4

    async with trio.open_nursery() as callers:
        callers.start_soon(ask_one)
        with batcher.holding(2048), pytest.raises(Invalid, match="input 2047: ") as refusal:
            await batcher.answer([fit] * 2047 + [blank])
    assert refusal.value.details["index"] == 2047
