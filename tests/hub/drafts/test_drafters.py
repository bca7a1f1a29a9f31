"""Each drafter saves steps, and a draft model keeps to its caller and its memory."""

from dataclasses import replace

import numpy as np
import pytest

from compute.answers import chat as chats
from compute.answers.drafts import model as drafting
from compute.answers.drafts.drafter import Draft
from compute.answers.drafts.lookup import LookupDrafter
from compute.answers.drafts.model import ModelDrafter
from compute.answers.engine import Engine
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.sampling import TokenSampling
from compute.pretrained.api import open_base
from p2p_aios.system import memory
from tests.compute.pretrained.tiny import LLAMA, write_pretrained
from tests.compute.pretrained.tool_models import write
from tests.hub.drafts.drafters import count_passes, make_rows_free
from tests.hub.test_written_answers import asking, run

ROOMY = LLAMA | {"max_position_embeddings": 1024}


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    return open_base(str(write_pretrained(tmp_path_factory.mktemp("decoder"), ROOMY)))


@pytest.fixture
def passes(monkeypatch):
    make_rows_free(monkeypatch)
    return count_passes(monkeypatch)


def with_draft(monkeypatch, model, draft):
    """An engine that has only this draft model, and the decoders of both."""
    drafter = ModelDrafter(small := draft.load(Decoder), model.architecture.vocabulary)
    monkeypatch.setattr(chats, "open_drafters", lambda *_: [drafter])
    engine = Engine(model.base)
    return engine, engine._writer._decoder, small


def look_up(text, allowed=None):
    mask = allowed and np.isin(np.arange(128), list(allowed.encode()))
    draft = Draft(0, np.array(list(text.encode())), 99, TokenSampling(), mask)
    (guess,) = LookupDrafter().guess([draft])
    return guess and (chr(guess.token), LookupDrafter.priors[guess.grade])


def test_the_longest_match_gives_the_guess_and_its_chance():
    assert look_up("a") is look_up("abc") is look_up("aba", "c") is None
    guesses = [look_up(text) for text in ("ax.ax,ay;a", "ax.a", "bax.ay;ba", "cbax.bay;cba")]
    tokens, chances = zip(*guesses, strict=True)
    assert tokens == ("x",) * 4
    assert sorted(set(chances)) == list(chances)
    assert look_up("ax.ay;a")[0] == look_up("bax.ay;ba", "y")[0] == "y"


def test_a_forced_text_takes_few_steps(model, passes):
    engine = Engine(model.base)
    question = asking("a", max_tokens=50, schema='{"const":"abcdefghijklmnopqrstuvwxyz"}')
    (output,) = run(engine, replace(question, version=4))
    assert (output["output_tokens"], len(passes[engine._writer._decoder])) == (28, 3)


def test_a_text_that_repeats_itself_takes_fewer_steps(model, passes):
    assert write(chats.ChatSkill(model, 2), "abcdefgh" * 10)["text"] == "abcdefgh" * 10
    assert len(*passes.values()) < 20


@pytest.mark.parametrize("more", [{}, {"temperature": 0.3}, {"schema": '{"type":"string"}'}])
def test_a_draft_model_follows_seed_and_grammar(model, passes, monkeypatch, more):
    engine, large, _ = with_draft(monkeypatch, model, model)
    questions = [replace(asking(text, max_tokens=60, **more), version=4) for text in "abc"]
    tokens = sum(run(engine, question)[0]["output_tokens"] for question in questions)
    assert len(passes[large]) < tokens / 2


def test_a_draft_model_reads_in_steps_and_only_its_caller_goes_on(model, passes, monkeypatch):
    monkeypatch.setattr(drafting, "READ_STEP", 100)
    engine, _, small = with_draft(monkeypatch, model, model)
    longest = []
    for caller in (b"a", b"b", None, b"a"):
        run(engine, asking("a" * 300, max_tokens=40), caller=caller)
        longest.append(max(len(piece) for (piece,) in passes.pop(small)))
    assert (longest[:3], longest[3] <= 2) == ([100] * 3, True)
    run(engine, asking("b" * 300, max_tokens=5))
    assert small not in passes


def test_a_draft_model_may_have_a_shorter_context_and_other_padding(passes, monkeypatch, tmp_path):
    padded = ROOMY | {"vocab_size": 260}
    configs = [padded, ROOMY, LLAMA, padded | {"max_position_embeddings": 128}]
    opened = [open_base(str(write_pretrained(tmp_path / str(n), c))) for n, c in enumerate(configs)]
    for large, draft in ((opened[0], opened[2]), (opened[1], opened[3])):
        engine, _, small = with_draft(monkeypatch, large, draft)
        prompt = [large.architecture.vocabulary - 1] * 110
        run(engine, asking(prompt=prompt, max_tokens=40, temperature=2))
        assert len(passes[small]) > 9
        assert not engine._writer._speculator._drafters[0]._has_failed


def test_the_caches_of_a_draft_model_never_take_an_answers_memory(model, passes, monkeypatch):
    engine, large, small = with_draft(monkeypatch, model, model)
    drafter = engine._writer._speculator._drafters[0].reader
    question = asking("a", max_tokens=9)
    expected = run(engine, question, caller=b"a")
    monkeypatch.setattr(memory, "free_bytes", lambda: 70 * large.token_bytes)
    del passes[small]
    assert run(engine, question) == expected
    assert small not in passes
    free_tokens = lambda: 0 if drafter._kept._kept else 70  # noqa: E731
    monkeypatch.setattr(memory, "free_bytes", lambda: free_tokens() * large.token_bytes)
    assert run(engine, question) == expected
