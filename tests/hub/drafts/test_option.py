"""`--draft` in a chat, a hub, a local batch and a worker."""

import json
import logging
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from compute.answers.drafts.api import open_draft
from compute.answers.drafts.model import ModelDrafter
from compute.answers.engine import Engine
from compute.answers.skills import canonical
from compute.batch.calculating import choose_model, open_engine
from compute.contributor.api import prepare_offer, read_site_config
from compute.contributor.batches.model_work import ModelWork
from compute.contributor.config_file import write_site_config
from compute.hub import replicas
from compute.hub.following import open_served_base
from compute.hub.server import serve_hub
from compute.pretrained import bases, room
from compute.pretrained.api import open_base
from compute.sdk.pretrained import Assistant
from p2p_aios import jobs
from p2p_aios.cli.agent import serving
from p2p_aios.cli.worker import joining
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system import memory
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.compute.pretrained import tiny
from tests.compute.pretrained.gguf_models import LLAMA, write_gguf
from tests.compute.pretrained.tuning import chat
from tests.hub.drafts.drafters import make_rows_free
from tests.hub.serving import hub_in_thread
from tests.hub.test_written_answers import asking
from tests.rpc.world import ALICE

LARGE, SMALL = "./large.gguf", "./small.gguf"
BODY = {"messages": chat("a"), "max_tokens": 9}


@pytest.fixture(autouse=True)
def _models(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(bases, "_BY_NAME", {})
    open_engine.cache_clear()
    write_gguf(Path(LARGE), LLAMA | {"num_hidden_layers": 12})
    write_gguf(Path(SMALL))
    tiny.write_pretrained(Path("folder"))
    tiny.write_pretrained(Path("encoder"), tiny.BERT)
    file = tiny.write_pretrained(Path("foreign")) / "tokenizer.json"
    tokenizer = json.loads(file.read_text())
    tokenizer["model"]["vocab"] = {name: 255 - n for name, n in tokenizer["model"]["vocab"].items()}
    file.write_text(json.dumps(tokenizer))


@pytest.fixture
def guesses(monkeypatch):
    """Those of all draft models."""
    made, guess = [], ModelDrafter.guess

    def noting(drafter, drafts):
        made.extend(own := guess(drafter, drafts))
        return own

    make_rows_free(monkeypatch)
    monkeypatch.setattr(ModelDrafter, "guess", noting)
    return made


@pytest.mark.parametrize("draft", [SMALL, "folder"])
def test_a_chat_has_the_same_answer_and_digest(run, guesses, draft):
    words = ("--json", "model", "chat", LARGE, "-m", "a", "--temperature", "0.7")
    plain = run(*words, "--max-tokens", "20").json
    assert not guesses
    assert run(*words, "--max-tokens", "20", "--draft", draft).json == plain
    assert any(guesses)


@pytest.mark.parametrize(
    ("model", "draft", "words"),
    [
        (LARGE, "foreign", "large.gguf has other tokens"),
        (LARGE, "encoder", "must be a decoder"),
        (LARGE, LARGE, "not smaller than large.gguf"),
        (SMALL, LARGE, "not smaller than small.gguf"),
    ],
)
def test_a_model_that_cannot_draft_is_refused(run, model, draft, words):
    Path("in.jsonl").write_text(json.dumps({"custom_id": "a", "body": BODY}))
    for command in (
        ("model", "chat", model, "-m", "a"),
        ("job", "run", "chat", "in.jsonl", "--model", model, "-o", "out.jsonl", "--local"),
    ):
        refused = run(*command, "--draft", draft)
        assert refused.code
        assert all(part in " ".join(refused.err.split()) for part in ("draft_misfit", words))


@pytest.mark.parametrize("draft", ["./absent.gguf", "absent"])
def test_an_error_says_that_the_draft_model_is_meant(run, draft):
    refused = run("model", "chat", LARGE, "-m", "a", "--draft", draft)
    assert "the draft model cannot be used" in " ".join(refused.err.split())


def test_the_log_says_which_model_drafts(caplog):
    with caplog.at_level("INFO"):
        Assistant(LARGE, draft=SMALL)
    assert "small.gguf drafts for large.gguf" in caplog.text


def test_both_models_must_fit_into_the_memory(monkeypatch, guesses, caplog):
    large, small = open_base(LARGE), open_base(SMALL)
    with monkeypatch.context() as patch:
        patch.setattr(room, "memory_bytes", lambda: 2 * large.weights_bytes)
        Assistant(large)
        with pytest.raises(Unavailable, match="memory_exhausted"):
            Assistant(large, draft=small)
    with monkeypatch.context() as patch:
        patch.setattr(memory, "free_bytes", lambda: large.weights_bytes)
        engine = Engine(large.base, 3, small)
    assert engine.answer(asking("a", max_tokens=9)).output
    assert ("draft model is left out" in caplog.text, guesses) == (True, [])


def test_a_hub_drafts_for_the_agents_that_have_its_tokens(run, guesses, monkeypatch):
    opened = []

    async def keep(*given):
        opened.extend(given)

    monkeypatch.setattr(serving, "_run", keep)
    monkeypatch.setattr(serving, "log_to_stderr", lambda: None)
    assert run("agent", "serve", "./foreign", "./encoder", LARGE, "--draft", SMALL).code == 0
    agents, settings = opened
    with hub_in_thread(agents, draft=settings.draft) as url:
        for name in ("foreign", "large"):
            assert not guesses
            words = ("-s", "max_tokens=9", "--hub", url, "--receipt", f"{name}.json")
            assert run("agent", "ask", name, "a", *words).code == 0
    assert any(guesses)
    assert "this answer again" in run("verify", "answer", "large.json", "--recompute").out
    for unserved in (agents[:2], agents[1:2]):
        with pytest.raises(Invalid, match="draft_misfit"):
            trio.run(serve_hub, unserved, replace(settings, port=0))


@pytest.mark.parametrize("is_there", [True, False])
def test_a_replica_uses_it_if_its_machine_has_it(guesses, is_there):
    large, small = open_served_base(LARGE).model, open_draft(SMALL)
    named = small.base, SMALL if is_there else "elsewhere.gguf"
    replica = replicas._Replica(replicas._spec_of(large), (), [LARGE], named)
    question = asking("a", max_tokens=9)
    assert replica.answer(question).digest == Engine(large).answer(question).digest
    assert any(guesses) == is_there


def test_a_local_batch_has_the_same_bytes(run, guesses):
    Path("in.jsonl").write_text(json.dumps({"custom_id": "a", "body": BODY}))
    words = ("job", "run", "chat", "in.jsonl", "--model", LARGE, "-o")
    run(*words, "plain.jsonl", "--local")
    assert "needs --local" in run(*words, "out.jsonl", "--draft", SMALL).err
    assert not guesses
    run(*words, "out.jsonl", "--local", "--draft", SMALL)
    assert any(guesses)
    assert Path("out.jsonl").read_bytes() == Path("plain.jsonl").read_bytes()


@pytest.mark.usefixtures("home")
def test_python_names_it_for_a_local_batch(guesses):
    given = {"model": LARGE, "request": {"max_tokens": 9}, "draft": Path(SMALL)}
    assert len(jobs.chat(["a"], local=True, **given)) == 1
    assert any(guesses)
    with pytest.raises(Invalid, match="needs `local=True`"):
        jobs.chat(["a"], **given)


def test_a_worker_keeps_it_in_its_settings_and_checks_it(run, monkeypatch):
    configs = []
    monkeypatch.setattr(joining, "_run", lambda config, _: configs.append(config))
    monkeypatch.setattr(joining, "unlock", lambda *_: ALICE)
    join = ("--rpc", "http://127.0.0.1:1", "worker", "join", "--draft", SMALL)
    assert "--draft needs --allow-batch" in run(*join).err
    for allowed in (["foreign", LARGE], ["foreign", "owner/*"], ["foreign", "encoder"]):
        assert run(*join, *(f"--allow-batch={name}" for name in allowed)).code == 0
    write_site_config(Path("site.json"), configs[0])
    assert read_site_config(Path("site.json")).batches.draft == str(Path(SMALL).absolute())
    for config in configs[:2]:
        prepare_offer(config)
    with pytest.raises(Invalid, match=r"draft_misfit.*other tokens; encoder writes no text"):
        prepare_offer(configs[2])


def test_an_actor_uses_it_where_it_can(guesses, caplog):
    def answer(model, draft):
        return ModelWork(choose_model("chat", model).spec, (), None, draft)([canonical(BODY)], 1)

    plain = answer(LARGE, None)
    assert answer("foreign", SMALL)[0].value
    with caplog.at_level(logging.WARNING):
        Path("broken.gguf").write_text("GGUF")
        assert answer(LARGE, "./broken.gguf") == plain
    assert ("draft model is left out" in caplog.text, guesses) == (True, [])
    assert answer(LARGE, SMALL) == plain
    assert any(guesses)
