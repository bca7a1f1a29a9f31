"""ONNX encoders on a network: in batches with their audits, and as agents with their bonds."""

import json
from pathlib import Path
from unittest.mock import patch

import httpx
import numpy as np
import pytest

from compute.contributor.api import BatchConsent
from compute.formats.onnx.encoders import skills
from compute.hub.api import HubAgent
from compute.hub.following import open_served_base
from p2p_aios import jobs
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.test_hub import NAME
from tests.compute.pretrained.test_hub import hub as hub
from tests.hub.serving import hub_in_thread
from tests.hub.test_onnx_agents import BOND
from tests.hub.test_onnx_agents import run as run
from tests.hub.test_onnx_agents import serve as serve
from tests.jobs.network import job_network
from tests.onnx_models.encoders import logit_of, states_of, write_encoder, write_reranker
from tests.rpc.world import ALICE

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios")]


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("encoders")
    write_encoder(root / "vectors")
    write_reranker(root / "scores")
    (root / "texts.csv").write_text(f"text\na cat\n{'dog ' * 9}\n \nsat\n")
    (root / "pairs.csv").write_text(f"query,document\ncat,a cat\ncat,{'dog ' * 9}\n")
    consent = BatchConsent(AllowedBases(brought_mib=1))
    with job_network(root) as network, network.working(batches=consent):
        yield network


def succeed(run, *words):
    code, out, err = run(*words)
    assert code == 0, out + err
    return out


@pytest.mark.parametrize(
    ("task", "source", "model", "flags"),
    [("embed", "texts.csv", NAME, ("--public",)), ("rerank", "pairs.csv", "scores", ())],
)
def test_workers_give_what_a_local_run_gives(run, hub, task, source, model, flags):
    hub.folder, command = Path("vectors"), ("job", "run", task, source, "--model", model, "-o")
    succeed(run, *command, f"{task}.csv", "--yes", *flags)
    succeed(run, *command, f"{task}-here.csv", "--local")
    assert Path(f"{task}.csv").read_text() == Path(f"{task}-here.csv").read_text()
    assert ",true," in Path(f"{task}.csv").read_text()
    succeed(run, "verify", "job", f"{task}.csv")


def test_python_embeds_a_list():
    vectors = jobs.embed(["a cat", "dog"], model="vectors", local=True)["embedding"].to_pylist()
    np.testing.assert_allclose(vectors[1], states_of("dog").mean(0), atol=1e-6)


def test_the_hub_embeds_and_reranks_with_true_receipts(run, hub):
    hub.folder, models = Path("vectors"), {"vectors": NAME, "scores": "scores"}
    agents = [HubAgent(name, ALICE, open_served_base(model)) for name, model in models.items()]
    embed = {"model": "vectors", "input": ["a cat", "dog " * 9]}
    rerank = {"model": "scores", "query": "cat", "documents": ["a", "sat ran", ""]}
    with hub_in_thread(agents) as url, httpx.Client(base_url=url, timeout=None) as http:
        vectors = http.post("v1/embeddings", json=embed).json()
        refused = http.post("v1/embeddings", json=embed | {"truncate": False}).json()
        ranks = http.post("v1/rerank", json=rerank | {"max_tokens_per_doc": 1}).json()
    first, long = vectors["data"]
    np.testing.assert_allclose(first["embedding"], states_of("a cat").mean(0), atol=1e-6)
    assert (long["is_cut"], vectors["usage"]["total_tokens"]) == (True, 12)
    assert "at most 8 tokens" in refused["error"]["message"]
    order = np.argsort([-logit_of(document) for document in ("a", "sat", "")]).tolist()
    assert [result["index"] for result in ranks["results"]] == order
    for answer, model in (vectors, NAME), (vectors, "vectors"), (ranks, "scores"):
        Path("answer.json").write_text(json.dumps(answer))
        assert "to the bit" in succeed(run, "verify", "answer", "answer.json", "--model", model)
    other = write_encoder("other", pooling="cls_token")
    Path("answer.json").write_text(json.dumps(vectors))
    assert run("verify", "answer", "answer.json", "--model", other).code == 1


def test_a_false_embedding_costs_the_bond(run, serve):
    succeed(run, "agent", "register", "vectors", *BOND)
    with serve("vectors") as ask:
        assert ask("a cat", "--skill", "embed").code == 0
        assert "dismissed" in run("agent", "dispute", "answer", "--yes").out
        with patch.object(skills, "_calculate", return_value=[1.0] * 4):
            ask("a dog", "--skill", "embed")
    assert "upheld" in run("agent", "dispute", "answer", "--yes").out
