"""The hub serves a format that it does not know, and its receipts bind the model's file."""

import json
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import httpx
import mcp
import pytest

from compute.answers.api import Engine, claimed_base
from compute.answers.receipts import parse_receipt, read_receipt
from compute.answers.skills import FIRST_RULE, canonical
from compute.hub.following import open_served_base
from compute.hub.replicas import _Replica, _spec_of
from compute.sdk.agents import draft_agent, quote_dispute, verify_answer_offline
from compute.sdk.answer_checks import recompute_pretrained
from p2p_aios.cli.agent import serving
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.hub.serving import hub_in_thread
from tests.hub.test_following import signed_again
from tests.rpc.world import ALICE
from tests.toy import letter_format
from tests.toy.plugins import installed

FILE = "./abc.letters"
QUESTION = ModelQuestion(Skill.EMBED, b'{"text":"abba"}')


@pytest.fixture(autouse=True)
def _letters(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path(FILE).write_text("abc")
    with installed(tmp_path / "toys"):
        yield


@pytest.fixture
def hub(run, monkeypatch):
    """The URL of what `serve` makes of the file. One receipt is in the file `answer`."""
    opened = []

    async def keep(agents, _):
        opened.extend(agents)
        serving._announce(agents, "")

    monkeypatch.setattr(serving, "_run", keep)
    monkeypatch.setattr(serving, "log_to_stderr", lambda: None)
    assert "abc can embed" in run("agent", "serve", FILE).out
    with hub_in_thread(opened) as url:
        assert run("agent", "ask", "abc", "abba", "--hub", url, "--receipt", "answer").code == 0
        yield url


def recompute(run, file, model=FILE):
    checked = run("verify", "answer", file, "--recompute", "--model", model)
    return checked.code, checked.out + checked.err


async def test_each_protocol_gives_a_true_receipt(hub):
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"text": "abba"}]}
    sent = {"jsonrpc": "2.0", "id": 1, "method": "SendMessage", "params": {"message": message}}
    asked, chat = {"model": "abc", "input": "abba"}, [{"role": "user", "content": "abba"}]
    calls = [
        ("agents/abc", {"message": "abba"}),
        ("v1/embeddings", asked),
        ("v1/embeddings", asked | {"encoding_format": "base64", "receipts": "short"}),
        ("v1/responses", asked),
        ("v1/chat/completions", {"model": "abc", "messages": chat}),
        ("a2a/abc/", sent),
    ]
    async with httpx.AsyncClient(base_url=hub, headers={"A2A-Version": "1.0"}) as http:
        answers = [(await http.post(path, json=body)).json() for path, body in calls]
        for path in ("v1/models", "agents/abc", ".well-known/agent-card.json"):
            assert (await http.get(path)).status_code == 200
    async with mcp.Client(f"{hub}/mcp") as client:
        answers.append((await client.call_tool("abc", {"text": "abba"})).meta["aios/receipt"])
    for receipt in map(parse_receipt, answers):
        assert receipt.output["embedding"] == [2, 2, 0]
        checks = recompute_pretrained(verify_answer_offline(receipt), receipt, FILE)
        assert (checks.differences, checks.is_recomputed) == ((), True)


@pytest.mark.usefixtures("hub")
def test_only_the_same_model_repeats_an_answer(run):
    named = run("verify", "answer", "answer").out
    assert "only named, not checked" in named
    assert not any(words in named for words in ("pooling", "exact pass"))
    assert run("verify", "answer", "answer", "--recompute").code == 3
    for name, letters, wanted, words in (
        ("copy.letters", "abc", 0, "this answer again"),
        ("same-answer.letters", "abd", 1, "is not the model"),
        ("damaged.letters", "123", 1, "must be 1 to 64 letters"),
        ("abc.txt", "abc", 1, "no model in a format"),
    ):
        Path(name).write_text(letters)
        code, told = recompute(run, "answer", name)
        assert (code, words in told) == (wanted, True), told
    assert "no model in a format" in run("agent", "serve", "./abc.txt").err


@pytest.mark.usefixtures("hub")
def test_a_signed_lie_is_found(run):
    true = read_receipt("answer")
    other = true.output | {"embedding": [1, 2, 3]}
    false = signed_again(replace(true, output=other), output=sha256(canonical(other)).digest())
    for lie, why in (
        (false, "another answer"),
        (signed_again(true, embedding=FIRST_RULE), "model's own"),
        (signed_again(true, arithmetic=2), "no transformer"),
        (signed_again(true, agent=1), "another one"),
        (signed_again(true, weights=cid_of(b"abd")), "another one"),
        (signed_again(true, skill=Skill.CLASSIFY), "cannot classify"),
    ):
        Path("lie").write_text(json.dumps(lie.to_json()))
        code, told = recompute(run, "lie")
        assert (code, why in told) == (1, True), told


def test_the_id_is_the_documented_hash():
    named = f'["aios/model","letters",1,"",["{format_cid(cid_of(b"abc"))}"],null]'
    assert open_served_base(FILE).base.id == sha256(named.encode()).digest()


@pytest.mark.usefixtures("hub")
def test_an_answer_is_repeated_in_its_version_of_the_format(run, monkeypatch):
    base = claimed_base(replace(open_served_base(FILE).model, version=2))
    cid = cid_of(base.id)
    newer = signed_again(read_receipt("answer"), base=base, weights=cid, features=cid)
    Path("newer").write_text(json.dumps(newer.to_json()))
    assert "version 2 of the format letters" in recompute(run, "newer")[1]
    monkeypatch.setattr(letter_format, "FORMAT", replace(letter_format.FORMAT, version=2))
    skills = {1: [letter_format.LetterSkill("abc")], 2: [letter_format.LetterSkill("cba")]}
    monkeypatch.setattr(letter_format.LetterModel, "list_skills", lambda own: skills[own.version])
    assert recompute(run, "answer")[0] == 0
    assert "another answer" in recompute(run, "newer")[1]


def test_a_replica_needs_the_version_but_not_the_file():
    model = open_served_base(FILE).model
    Path(FILE).unlink()
    replica = _Replica(_spec_of(model), model.blobs, [])
    assert replica.answer(QUESTION).output["embedding"] == [2, 2, 0]
    with pytest.raises(Invalid, match="older version"):
        _Replica(_spec_of(replace(model, version=2)), model.blobs, [])


def test_a_format_can_decide_without_features(monkeypatch):
    monkeypatch.setattr(letter_format.LetterSkill, "skill", Skill.DECIDE)
    step = Engine(open_served_base(FILE).model).answer(replace(QUESTION, skill=Skill.DECIDE))
    assert step.require().odd_values == ()


async def test_it_has_no_bond_and_no_disputes(hub, chain):
    with pytest.raises(Invalid, match=r"format letters.*cannot be registered"):
        await draft_agent(chain.client, ALICE, FILE, hub, bond=1)
    with pytest.raises(Invalid, match="has no bond"):
        await quote_dispute(chain.client, read_receipt("answer"))
