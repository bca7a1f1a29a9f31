"""A decoder embeds by its last token, as Qwen3-Embedding does: here, on workers and in a hub."""

import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import httpx
import numpy as np
import pytest
from safetensors.numpy import load_file, save_file
from tokenizers import Tokenizer, processors

from compute.answers.skills import canonical
from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.contributor.api import BatchConsent
from compute.engines import list_engines
from compute.hub.api import HubAgent
from compute.hub.following import open_served_base
from compute.pretrained.api import check_trainable, open_pretrained
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.legacy_parts import decode_part
from p2p_aios.types.batches import BatchArguments, BatchModel, BatchTask
from p2p_aios.types.legacy_batches import model_of
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.test_hub import NAME
from tests.compute.pretrained.test_hub import hub as hub
from tests.compute.pretrained.tiny import END, QWEN3, write_pretrained
from tests.hub.serving import hub_in_thread
from tests.jobs.buying import refusal
from tests.jobs.network import job_network
from tests.jobs.test_onnx_encoders import succeed
from tests.rpc.world import ALICE

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios")]

TEXTS = ["a cat", "the dog ran home", "a", "long " * 300]
CONTEXT = 1100
"""More than one pass reads."""


def write_embedder(folder, *, is_bare, mode="lasttoken", **config):
    write_pretrained(folder, QWEN3 | {"max_position_embeddings": CONTEXT} | config)
    if is_bare:
        tensors = load_file(weights := folder / "model.safetensors")
        tensors.pop("lm_head.weight", None)
        save_file({name.removeprefix("model."): x for name, x in tensors.items()}, weights)
    tokenizer = Tokenizer.from_file(str(folder / "tokenizer.json"))
    end = [("<|end|>", END)]
    tokenizer.post_processor = processors.TemplateProcessing("$A <|end|>", special_tokens=end)
    tokenizer.save(str(folder / "tokenizer.json"))
    modules = [{"type": "Transformer"}, {"type": "Pooling", "path": "pool"}, {"type": "Normalize"}]
    (folder / "modules.json").write_text(json.dumps(modules))
    (folder / "pool").mkdir()
    (folder / "pool/config.json").write_text(json.dumps({f"pooling_mode_{mode}": True}))


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("last")
    write_embedder(root / "bare", is_bare=True, tie_word_embeddings=True)
    write_embedder(root / "untied", is_bare=True)
    write_embedder(root / "whole", is_bare=False)
    (root / "texts.csv").write_text("\n".join(["text", *TEXTS]))
    with job_network(root, [root / "whole"]) as network:
        yield network


def embed(task, texts):
    results = task.answer([canonical({"text": text}) for text in texts])
    return np.array([np.frombuffer(result.value, "<f4") for result in results])


def test_only_upgraded_workers_get_it_and_give_the_same(net, aios):
    consent, job = AllowedBases(("whole",), brought_mib=1), ("job", "run", "embed", "texts.csv")
    engines = tuple(replace(it, task_version=min(4, it.task_version)) for it in list_engines())
    with (
        patch("compute.engines.list_engines", lambda: engines),
        net.working(batches=BatchConsent(consent)),
    ):
        assert "embed/folder 5." in refusal(
            aios, *job, "--model=bare", "-o", "old.csv", "--yes", "--public"
        )
    with net.working(batches=BatchConsent(consent)):
        for name, flags in ("bare", ("--public",)), ("whole", ()):
            succeed(aios.run, *job, "--model", name, "-o", f"{name}.csv", "--yes", *flags)
            succeed(aios.run, *job, "--model", name, "-o", "here.csv", "--local", "--overwrite")
            assert Path(f"{name}.csv").read_text() == Path("here.csv").read_text()
            succeed(aios.run, "verify", "job", f"{name}.csv")


def test_no_released_form_has_this_pooling():
    task = choose_model("embed", "bare")
    spec = replace(task.spec, engine=replace(task.spec.engine, task_version=2))
    assert model_of(spec) is None
    with pytest.raises(Invalid, match="needs version 5"):
        answer_rows(spec, (), [b'{"text":"a"}'], None)
    model = BatchModel(BatchTask.EMBED, spec.base, embedding=task.model.embedding)
    with pytest.raises(Invalid, match="arguments_malformed"):
        decode_part(schema.encode(BatchArguments(model, 1, bytes(32), 0)))


def test_a_hub_embeds_and_keeps_the_chats_of_a_whole_decoder(aios, hub):
    hub.folder, models = Path("whole"), {"bare": "bare", "whole": NAME}
    agents = [HubAgent(name, ALICE, open_served_base(model)) for name, model in models.items()]
    skills = [[skill.name for skill in agent.served.skills] for agent in agents]
    assert skills == [["EMBED"], ["CHAT", "COMPLETE", "EMBED"]]
    with hub_in_thread(agents) as url, httpx.Client(base_url=url, timeout=None) as http:
        for name in models:
            body = {"model": name, "input": TEXTS[:2]}
            answer = http.post("v1/embeddings", json=body).json()
            vectors = [item["embedding"] for item in answer["data"]]
            assert vectors == embed(choose_model("embed", name), TEXTS[:2]).tolist()
            Path("answer.json").write_text(json.dumps(answer))
            out = succeed(aios.run, "verify", "answer", "answer.json", "--model", name)
            assert "last of at most" in out
            assert "to the bit" in out


def test_other_uses_are_refused_by_name(tmp_path):
    with pytest.raises(Invalid, match="saved only to embed, and cannot chat"):
        choose_model("chat", "untied")
    with pytest.raises(Invalid, match="cannot be fine-tuned"):
        check_trainable(open_pretrained("untied"))
    write_embedder(tmp_path, is_bare=True, mode="mean_tokens")
    with pytest.raises(Invalid, match=r"a decoder embeds only if .* lasttoken"):
        choose_model("embed", tmp_path)
