"""`aios model chat` and `aios model pull`, with a tiny model."""

import io
import sys
from unittest.mock import Mock

import pytest

from compute.exact.transformer.decoder import Decoder
from compute.sdk.pretrained import Assistant, ChatAnswer, TokenSampling, open_pretrained
from p2p_aios.cli.shell import display
from p2p_aios.errors import Invalid, Trait, Unavailable
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.hub.thinkers import SWITCHED, write_thinker

pytestmark = pytest.mark.xdist_group("numba")
DRAWN = ("--temperature", "3", "--seed", "4", "--max-tokens")


@pytest.fixture
def folder(tmp_path):
    return str(write_pretrained(tmp_path / "base"))


def type_in(monkeypatch, data, is_terminal=False):
    monkeypatch.setattr(
        sys, "stdin", io.TextIOWrapper(io.BytesIO(data), "utf-8", "surrogateescape")
    )
    monkeypatch.setattr(sys.stdin, "isatty", lambda: is_terminal)


@pytest.mark.parametrize("lines", [b"\xef\xbb\xbfone\r\n\r\ntwo", b"one\rtwo\r"])
def test_each_line_goes_on_with_the_chat(run, folder, monkeypatch, lines):
    type_in(monkeypatch, lines)
    ran = run("model", "chat", folder, "--system", "Be brief", *DRAWN, "5", "--json")
    first, second = map(ChatAnswer.from_json, ran.out.splitlines())
    roles = ("system", "user", "assistant", "user")
    texts = ("Be brief", "one", first.text, "two")
    chat = [{"role": role, "content": text} for role, text in zip(roles, texts, strict=True)]
    expected = Assistant(open_pretrained(folder)).answer(chat, TokenSampling(3, 1, 4), 5)
    assert second == expected
    for wrong in ("", "[]", "{}", ran.out, ran.out.splitlines()[0].replace("[", '["', 1)):
        with pytest.raises(Invalid, match="chat_malformed"):
            ChatAnswer.from_json(wrong)


def test_a_thought_stays_out_of_the_output_and_of_the_next_prompt(run, tmp_path, monkeypatch):
    thinker = str(write_thinker(tmp_path / "thinker", SWITCHED))
    ran = run("model", "chat", thinker, "-m", "?", "--think")
    assert (ran.out, ran.err.split()[-1]) == ("true\n", "Hm")
    type_in(monkeypatch, b"?\n?\n")
    ran = run(
        "model", "chat", thinker, "--reasoning-budget", "1", "--repeat-penalty", "2", "--json"
    )
    first, second = map(ChatAnswer.from_json, ran.out.splitlines())
    assert (second.reasoning_content, second.text, second.sampling.repeat_penalty) == (
        "H",
        "true",
        2,
    )
    assert first.tokens[1] not in second.prompt


def test_ctrl_c_stops_only_the_answer(run, folder, monkeypatch):
    type_in(monkeypatch, b"one\ntwo\n", is_terminal=True)
    monkeypatch.setattr(display, "say_piece", Mock(side_effect=[KeyboardInterrupt, *range(9)]))
    ran = run("model", "chat", folder, "--max-tokens", "2")
    assert (ran.code, ran.err.count("stopped"), ran.err.count("was cut")) == (0, 1, 1)


def test_damaged_weights_do_not_end_a_person_s_chat(run, folder, monkeypatch):
    type_in(monkeypatch, b"one\ntwo\n", is_terminal=True)
    faults = [Unavailable("weights_damaged", "ask again", Trait.AGAIN), None]
    monkeypatch.setattr(Decoder, "verify_weights", Mock(side_effect=faults))
    ran = run("model", "chat", folder, "--max-tokens", "2")
    assert (ran.code, ran.err.count("weights_damaged"), ran.err.count("was cut")) == (0, 1, 1)


@pytest.mark.parametrize("wrong", [("--top-p", "90"), ("--temperature", "nan"), ("-m", " ")])
def test_wrong_options_are_refused_before_the_model_is_sought(run, wrong):
    assert run("model", "chat", "absent", *wrong).code == 2


def test_a_terminal_obeys_nothing_of_an_answer(run, folder):
    asked = ("model", "chat", folder, "-m", "Hi", *DRAWN, "100")
    text, shown = run(*asked, "--json").json["text"], run(*asked)
    assert {*text} & {*map(chr, range(14, 32))}
    assert not {*shown.out} & {*map(chr, range(32))} - {*"\n\t"}
    assert shown.err == "the answer was cut after 100 tokens: see --max-tokens\n"


@pytest.mark.parametrize(
    ("line", "code"), [(b"caf\xe9", "text_malformed"), (b"a" * 200, "context_exceeded")]
)
def test_a_wrong_line_ends_a_script_but_not_a_person_s_chat(run, folder, monkeypatch, line, code):
    for is_terminal in (False, True):
        type_in(monkeypatch, line + b"\nHi\n", is_terminal)
        ran = run("model", "chat", folder, "--max-tokens", "2", "--json")
        assert code in ran.out + ran.err
        assert (ran.code, '"digest"' in ran.out) == (0 if is_terminal else 1, is_terminal)


def test_pull_checks_a_folder_and_an_encoder_cannot_chat(run, tmp_path):
    folder = str(write_pretrained(tmp_path / "bert", BERT))
    told = run("model", "pull", folder, "--json").json
    assert (told["id"], told["kind"], told["commit"]) == (
        open_pretrained(folder).id,
        "encoder",
        None,
    )
    assert told["files"]["config.json"] in run("model", "pull", folder).out
    assert "error [pretrained_misfit]" in run("model", "chat", folder, "-m", "Hi").err
