"""Answers to a schema are valid, and the same wherever and beside whatever they are written."""

import json

import numpy as np
import pytest
from tokenizers import Tokenizer, decoders, models

from compute.answers.engine import Engine
from compute.answers.grammar import TokenGrammar, json_rule
from compute.answers.skills import TEXT, canonical
from compute.exact import compiling
from compute.exact.float32 import reference
from compute.exact.transformer.sampling import TokenSampling, restrict
from compute.pretrained.bases import open_base
from p2p_aios.crypto.hashing import sha256
from tests.compute.pretrained.tiny import END, LLAMA, SPECIAL, START, write_pretrained
from tests.hub.schema_cases import FLAG, PetVisit, asking, validate, varied_questions
from tests.hub.test_written_answers import run, spelled

ANSWERS_HASH = "c64d02817813e2683c2ff402cdf7493a4f88940ebf8678c754549ad83d517e8a"
"""Version 3 of answers binds it. If a new llguidance changes it, old receipts would be refuted."""
WIDE_HASH = "cacc71da6ef006f1bc930e42124e8b9b3efbbb572569275d3de5660d08058e97"
"""The same for version 4."""
CONFIG = LLAMA | {"max_position_embeddings": 1024}


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return open_base(str(write_pretrained(tmp_path_factory.mktemp("decoder"), CONFIG))).base


@pytest.fixture(scope="module")
def outputs(base):
    return run(Engine(base), *(question for _, question in varied_questions()))


def with_pieces(folder, pieces):
    """A model whose tokenizer is made as those of sentencepiece are."""
    write_pretrained(folder, CONFIG | {"vocab_size": 300, "eos_token_id": None})
    numbers = {piece: number for number, piece in enumerate(pieces)}
    tokenizer = Tokenizer(models.BPE(numbers, [], byte_fallback=True))
    steps = decoders.Replace("▁", " "), decoders.ByteFallback(), decoders.Fuse()
    tokenizer.decoder = decoders.Sequence([*steps, decoders.Strip(" ", 1, 0)])
    tokenizer.add_special_tokens(SPECIAL)
    tokenizer.save(str(folder / "tokenizer.json"))
    return Engine(open_base(str(folder)).base)


@pytest.mark.parametrize(("version", "pinned"), [(3, ANSWERS_HASH), (4, WIDE_HASH)], ids=["3", "4"])
def test_200_answers_are_valid_and_keep_their_hash(base, outputs, version, pinned):
    if version > 3:
        outputs = run(Engine(base), *(question for _, question in varied_questions(version)))
    pairs = zip(outputs, varied_questions(), strict=True)
    ended = [(own["text"], schema) for own, (schema, _) in pairs if own["finish_reason"] == "stop"]
    for text, schema in ended:
        validate(text, schema)
    assert len(outputs) == 200
    assert len(ended) >= 150
    assert sha256(canonical(outputs)).hex() == pinned


def test_other_batches_in_another_order_change_no_answer(base, outputs):
    engine, questions = Engine(base), [question for _, question in varied_questions()][::-1]
    batches = questions[:1], questions[1:8], questions[8:]
    assert [output for batch in batches for output in run(engine, *batch)] == outputs[::-1]


@pytest.mark.parametrize("way", ["threads", "numpy"])
def test_threads_and_kernels_change_no_answer(base, outputs, way, monkeypatch):
    """Both ways are slow, so they repeat a sample."""
    if way == "numpy":
        monkeypatch.setattr("compute.exact.transformer.opening.checked_kernels", lambda: reference)
    engine, questions = Engine(base), [question for _, question in varied_questions()]
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1 << 14)
    with compiling.using_threads(3 if way == "threads" else 1):
        assert run(engine, *questions[::21]) == outputs[::21]


def test_pydantic_reads_the_answers_to_its_schema(base):
    schema = PetVisit.model_json_schema()
    questions = (asking(schema, seed, temperature=2, max_tokens=600) for seed in range(4))
    for output in run(Engine(base), *questions):
        PetVisit.model_validate_json(output["text"])


def test_whole_json_stops_even_at_the_limit_and_a_cut_one_says_so(base):
    questions = (asking({"const": "aé"}, max_tokens=count) for count in (3, 4, 5, 6))
    ends = [(own["text"], own["finish_reason"]) for own in run(Engine(base), *questions)]
    assert ends == [('"a', "length"), ('"aé', "length"), ('"aé"', "stop"), ('"aé"', "stop")]


def test_logprobs_are_those_of_the_model_without_the_schema(base):
    questions = (asking(schema, logprobs=3) for schema in (FLAG, {"const": 1}))
    flag, one = run(Engine(base), *questions)
    assert spelled(flag) == flag["text"]
    assert flag["logprobs"][0]["top_logprobs"] == one["logprobs"][0]["top_logprobs"]
    assert one["logprobs"][0]["logprob"] < 0


@pytest.mark.parametrize("temperature", [0, 1e-6, 1, 100])
@pytest.mark.parametrize("top_p", [0, 0.9, 1])
def test_a_forbidden_token_is_never_chosen(temperature, top_p):
    logits = restrict(np.array([9e9, -9e9, 0, -9e9, 9e9]), np.arange(5) % 2 == 1)
    sampling = TokenSampling(temperature, top_p)
    assert {sampling.choose(logits, place) for place in range(100)} <= {1, 3}


def test_each_end_token_ends_and_no_special_or_unnamed_one_is_text(tmp_path):
    config = LLAMA | {"vocab_size": 300, "eos_token_id": [END, 70, 290, 999]}
    coder = open_base(str(write_pretrained(tmp_path, config))).coder
    for schema, text, expected in ((TEXT, '"', []), ({"type": "integer"}, "1", [70, END, 290])):
        grammar = TokenGrammar(coder, 300, "start: " + json_rule(json.dumps(schema), 3))
        grammar.take(coder.encode_prompt(text)[1])
        assert [token for token in (70, *range(START, 300)) if grammar.allowed[token]] == expected


def test_pieces_with_spaces_and_single_bytes_spell_the_text(tmp_path):
    pieces = [*(f"<0x{byte:02X}>" for byte in range(256)), "▁", "▁a", '▁"', '"▁', "é", "▁▁"]
    value = [" a  é", "▁😀"]
    questions = (asking({"const": value}, seed, temperature=2, logprobs=0) for seed in range(8))
    for output in run(with_pieces(tmp_path, pieces), *questions):
        assert json.loads(output["text"]) == value
        assert output["text"] == spelled(output)


def test_a_failure_in_the_middle_ends_only_that_answer(tmp_path):
    engine = with_pieces(tmp_path, ['"', "a"])
    steps = engine.step({0: asking({"const": "ab"}), 1: asking({"const": "aaaa"})})
    for _ in range(8):
        steps |= engine.step({})
    assert steps[0].fault[0] == "schema_unsupported"
    assert steps[1].output["text"] == '"aaaa"'
