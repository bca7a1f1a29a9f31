"""What the models answer, alone and in a batch, and what a validator finds."""

import json
from dataclasses import replace
from random import Random

import jsonschema
import numpy as np
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from compute.answers import writing
from compute.answers.engine import Engine, skills_of
from compute.answers.skills import canonical
from compute.exact.parameters import write_parameters
from compute.export.recommending import Recommender
from compute.features.cells import value_key
from compute.features.encoding import encode_features, numbered_features
from compute.pretrained.bases import find_base
from compute.sdk.pretrained import Assistant, TokenSampling
from compute.verify.answers import repeat_answer
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import ModelQuestion, RepeatAnswer, Skill
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, pretrained_of
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases
from tests.compute.export.test_trained_model import untrained
from tests.compute.export.training import PLAN, TEST, TRAIN, train
from tests.compute.features.samples import fit_features
from tests.compute.pretrained.tuning import chat, texts
from tests.hub.serving import ROW

ROWS = [
    {"age": row["age"], "town": row["town"], "joined": str(row["joined"])}
    for row in TEST.to_pylist()[:40]
]
TEXTS = [{"text": text} for text in texts(12)["text"].to_pylist()]
CHATS = [
    {"messages": chat(own["text"]), "max_tokens": 2 + n, "temperature": n % 2}
    for n, own in enumerate(TEXTS[:6])
]
BASKETS = [{"items": ["tea 1", f"soap {n}"], "top": 1 + n} for n in range(4)]
ASKED = [
    ("plans", Skill.DECIDE, ROWS),
    ("intents", Skill.CLASSIFY, TEXTS),
    ("intents", Skill.EMBED, TEXTS),
    ("assistant", Skill.CHAT, CHATS),
    ("shop", Skill.RECOMMEND, BASKETS),
]


def answer(model, skill, arguments, **more):
    return Engine(model).answer(ModelQuestion(skill, canonical(arguments), **more)).require().output


@pytest.mark.parametrize(("name", "skill", "inputs"), ASKED)
def test_an_answer_keeps_its_schema_and_does_not_depend_on_the_batch(
    models, name, skill, inputs, monkeypatch
):
    model, chance = models[name].model, Random(1)
    own, engine = skills_of(model)[skill], Engine(model)
    questions = [ModelQuestion(skill, canonical(arguments), seed=7) for arguments in inputs]
    alone = [engine.answer(question) for question in questions]
    for arguments, step in zip(inputs, alone, strict=True):
        jsonschema.validate(arguments, own.input_schema)
        jsonschema.validate(step.require().output, own.output_schema)
        assert step.digest == sha256(canonical(step.output))
    monkeypatch.setattr(writing, "PROMPT_STEP", 5)
    waiting, ended = list(enumerate(questions)), {}
    unfit = ModelQuestion(skill, canonical(inputs[0] | {"age": "old", "items": ["?!"]}))
    while len(ended) < len(questions):
        count = chance.randrange(6)
        added, waiting = dict(waiting[:count]), waiting[count:]
        steps = engine.step({-1: unfit} | added)
        assert steps.pop(-1).fault
        ended |= {number: step.digest for number, step in steps.items() if step.digest}
    assert ended == dict(enumerate(step.digest for step in alone))


def test_a_decision_is_that_of_predict_and_has_its_reasons(models):
    model = models["plans"].model
    outputs = [answer(model, Skill.DECIDE, row) for row in ROWS]
    assert [output["decision"] for output in outputs] == model.predict(TEST[:40]).tolist()
    expected = model.predict_proba(TEST[:40]).max(axis=1)
    assert [output["probability"] for output in outputs] == pytest.approx(expected, abs=1e-6)
    old, free = (answer(model, Skill.DECIDE, ROW | own) for own in ({}, {"town": "Lima"}))
    assert (old["decision"], old["reasons"][0]["feature"]) == ("senior", "age")
    assert (free["decision"], free["reasons"][0]["feature"]) == ("=free", "town")
    center = next(own.center for own in model.features.features if own.name == "age")
    without = model.predict_proba([ROW | {"age": center}])[0][list(model.classes).index("senior")]
    assert old["reasons"][0]["effect"] == pytest.approx(old["probability"] - without, abs=2e-6)


def test_an_unsure_model_abstains_and_names_values_that_it_has_not_learned(models):
    model, row = models["plans"].model, ROW | {"town": "Atlantis"}
    sure = answer(model, Skill.DECIDE, row)
    assert (sure["abstained"], sure["unknown_values"]) == (False, ["town"])
    unsure = answer(model, Skill.DECIDE, row, threshold=int(sure["probability"] * 1e6) + 2)
    assert unsure == sure | {"decision": None, "abstained": True}


def test_spellings_of_a_row_give_one_answer(models):
    model = models["plans"].model
    typed = {"Age ": " 70.0", "TOWN": "oslo", "joined": "5.1.2023 10:00", "plan": "basic", "id": 7}
    assert answer(model, Skill.DECIDE, typed) == answer(model, Skill.DECIDE, ROW)


def test_a_regression_and_a_vector():
    table = TRAIN.select(["town", "plan", "age"])
    features = fit_features(table, "age").document
    spec = ModelSpec(ModelKind.LINEAR, (features.width, 1), objective=Objective.REGRESSION)
    model, row = (
        train(features, spec, table, replace(PLAN, epochs=3)),
        {"town": "Oslo", "plan": "senior"},
    )
    output = answer(model, Skill.DECIDE, row)
    assert (output["decision"], output["reasons"][0]["feature"]) == (
        model.predict([row])[0],
        "plan",
    )
    model = untrained(numbered_features(3, 4), ModelKind.LINEAR, 4)
    output = answer(model, Skill.DECIDE, {"x": [0.1, -2, 1e-7]})
    assert output["decision"] == str(model.predict(np.array([[0.1, -2, 1e-7]]))[0])


@pytest.mark.parametrize("first", [[], [{"role": "system", "content": "x"}], chat("a", "b")])
def test_a_chat_and_a_ranking_are_those_of_the_commands(models, first):
    model, messages = models["assistant"].model, first + chat("aaa é")
    said = Assistant(model).answer(messages, TokenSampling(0.8, 0.9, 5), 20)
    asked = {"messages": messages, "temperature": 0.8, "top_p": 0.9, "max_tokens": 20}
    output = answer(model, Skill.CHAT, asked, seed=5)
    assert (output["text"], output["output_tokens"]) == (said.text, len(said.tokens))
    shop = models["shop"].model
    ranked = answer(shop, Skill.RECOMMEND, {"items": ["tea 1"]})["items"]
    assert [own["item"] for own in ranked] == [i for i, _ in Recommender(shop).recommend(["tea 1"])]


@pytest.mark.parametrize(
    ("name", "skill", "arguments", "code"),
    [
        ("plans", Skill.DECIDE, {"age": 3}, "question_malformed"),
        ("plans", Skill.DECIDE, ROW | {"AGE": 1}, "question_malformed"),
        ("plans", Skill.DECIDE, ROW | {"age": [1]}, "question_malformed"),
        ("plans", Skill.DECIDE, ROW | {"joined": "secret"}, "question_malformed"),
        ("plans", Skill.DECIDE, ROW | {"age": 1e17}, "question_malformed"),
        ("shop", Skill.RECOMMEND, {"items": [2**60]}, "question_malformed"),
        ("plans", Skill.DECIDE, {"a" + "\u0301" * 6000: 1}, "question_too_large"),
        ("shop", Skill.RECOMMEND, {"items": [1] * 5000}, "question_too_large"),
        ("plans", Skill.DECIDE, [], "question_malformed"),
        ("plans", Skill.CHAT, CHATS[0], "skill_missing"),
        ("intents", Skill.CLASSIFY, {"text": " "}, "question_malformed"),
        ("intents", Skill.EMBED, {"text": "secret" * 999}, "context_exceeded"),
        ("assistant", Skill.CHAT, {"messages": chat("secret" * 999)}, "context_exceeded"),
        ("assistant", Skill.CHAT, CHATS[0] | {"max_tokens": 1.5}, "question_malformed"),
        (
            "assistant",
            Skill.CHAT,
            {"messages": [{"role": [], "content": ""}]},
            "question_malformed",
        ),
        ("shop", Skill.RECOMMEND, {"items": ["gold"]}, "unknown_item"),
        ("shop", Skill.RECOMMEND, {"items": [], "top": True}, "question_malformed"),
    ],
)
def test_unfit_questions(models, name, skill, arguments, code):
    with pytest.raises(Invalid, match=code) as refusal:
        answer(models[name].model, skill, arguments)
    assert "secret" not in refusal.value.message


SCALARS = st.one_of(
    st.none(), st.text(), st.integers(), st.floats(allow_nan=False, allow_infinity=False)
)


@given(
    st.recursive(SCALARS, lambda own: st.lists(own) | st.dictionaries(st.text(), own), max_leaves=6)
)
@example(1e17)
def test_canonical_json_is_read_as_it_was_written(value):
    """Otherwise an honest agent would sign what validators refuse."""
    assert canonical(json.loads(canonical(value))) == canonical(value)


@pytest.mark.parametrize("later", ["\u1dc2", "\U00010efd"])
def test_marks_after_unicode_3_2_stay_as_they_are(later):
    """Python 3.11 knows only the first. An agent and a validator may run different ones."""
    assert value_key(f"E\u0301e{later}\u0301") == f"ée{later}\u0301"


def repeated(model, question, bases):
    blobs = [write_parameters(model.parameters), encode_features(model.features)]
    asked = RepeatAnswer(question, model.family.spec, *map(cid_of, blobs), bases, learning=4)
    return repeat_answer(asked, [*blobs, *model.family.documents]).answer.finding.output


@pytest.mark.parametrize(("name", "skill", "inputs"), ASKED)
def test_a_validator_finds_the_same_output_or_says_nothing(models, name, skill, inputs):
    model, question = models[name].model, ModelQuestion(skill, canonical(inputs[1]), 3, 500_000)
    bases = NONE_ALLOWED
    if base := pretrained_of(model.family.spec):
        with pytest.raises(Invalid, match="base_not_allowed"):
            repeated(model, question, bases)
        bases = AllowedBases((str(find_base(base).folder),))
    assert repeated(model, question, bases) == Engine(model).answer(question).digest
    escaped = json.dumps(inputs[1]).replace(': "', ': "\\ud800').encode()
    for junk in (b"\xff", b"[" * 30_000, b'{"text":1e999}', b'{"age":1e999}', escaped):
        if junk != json.dumps(inputs[1]).encode():
            assert repeated(model, replace(question, input=junk), bases) is None
