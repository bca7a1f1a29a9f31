"""A pretrained model as an agent, and its receipts."""

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import load_file, save_file

from compute.answers.receipts import read_receipt
from p2p_aios.cli.agent import serving
from p2p_aios.types.pretrained import EmbeddingRule, Pooling
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.hub.serving import hub_in_thread
from tests.hub.test_following import signed_again

NAME, COMMIT = "Maker/Tiny-Encoder", "c" * 40


@pytest.fixture
def agents(run, tmp_path, monkeypatch):
    """What `serve` makes of a name in the cache of Hugging Face, and of a folder."""
    cache, opened = tmp_path / "models--Maker--Tiny-Encoder", []
    write_pretrained(cache / "snapshots" / COMMIT, BERT)
    (absent := cache / ".aios_absent" / COMMIT).mkdir(parents=True)
    for file in (
        "special_tokens_map.json",
        "chat_template.jinja",
        "generation_config.json",
        "modules.json",
    ):
        (absent / file).touch()

    async def keep(agents, _):
        opened.extend(agents)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.setattr("compute.pretrained.bases._BY_NAME", {})
    monkeypatch.setattr(serving, "_run", keep)
    monkeypatch.setattr(serving, "log_to_stderr", lambda: None)
    assert (
        run("agent", "serve", f"{NAME}@{COMMIT}", str(write_pretrained(Path("My Chat")))).code == 0
    )
    return opened


def test_its_receipts_say_only_what_holds(agents, run):
    assert [agent.name for agent in agents] == ["tiny-encoder", "my-chat"]
    with hub_in_thread(agents) as url:
        run("agent", "ask", "my-chat", "a", "-s", "max_tokens=2", "--hub", url, "--receipt", "chat")
        asked = run("agent", "ask", NAME, "a" * 200, "--hub", url, "--receipt", "vector")
    assert "only the beginning" in asked.out
    for file in ("chat", "vector"):
        assert "only named, not checked" in run("verify", "answer", file).out
        assert "this answer again" in run("verify", "answer", file, "--recompute").out
    assert (
        "other files" in run("verify", "answer", "vector", "--recompute", "--model", "My Chat").out
    )
    Path("model.json").touch()
    assert "not of a trained model" in run("verify", "answer", "chat", "--model", ".").out
    vector, chat = read_receipt("vector"), read_receipt("chat")
    for lie, why in (
        (signed_again(vector, embedding=EmbeddingRule(Pooling.MEAN, 200, False)), "model's own"),
        (signed_again(vector, agent=1, arithmetic=1), "another one"),
        (signed_again(vector, agent=1), "only the claim of a pretrained model"),
        (signed_again(vector, base=None), "only the claim of a pretrained model"),
        (signed_again(vector, arithmetic=1), "another answer"),
        (signed_again(vector, arithmetic=3), "cannot run this model"),
        (signed_again(chat, arithmetic=3), "cannot run this model"),
        (signed_again(chat, arithmetic=4), "cannot run this model"),
        (signed_again(vector, arithmetic=6), "a newer AIOS"),
        (signed_again(chat, base=replace(chat.claim.base, name=f"{NAME}@{COMMIT}")), "other files"),
        (signed_again(chat, base=replace(chat.claim.base, name="My Chat")), "[:TYPE]@COMMIT"),
    ):
        Path("lie").write_text(json.dumps(lie.to_json()))
        checked = run("verify", "answer", "lie", "--recompute")
        assert (checked.code, why in checked.out + checked.err) == (1, True)


@pytest.mark.usefixtures("agents")
def test_a_model_with_a_head_is_refused(run):
    weights = write_pretrained(Path("ranker"), BERT) / "model.safetensors"
    save_file(load_file(weights) | {"classifier.weight": np.ones((1, 32), "f4")}, weights)
    assert "it has a head" in run("agent", "serve", "./ranker").err
