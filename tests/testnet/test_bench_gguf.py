"""The benchmark of GGUF files. Only its last two tests need llama.cpp."""

import json
from dataclasses import replace

import numpy as np
import pytest
import typer
from safetensors.numpy import load_file, save_file

from compute.pretrained.api import open_pretrained
from p2p_aios.cli.bench.catalogue import BENCHES
from p2p_aios.errors import Unavailable
from testnet.lab.bench import TransformerPart
from testnet.lab.bench.gguf import drafts, files, parts
from testnet.lab.bench.gguf.contender import open_contender
from testnet.lab.bench.gguf.draft_orders import AnswerOrder, PeerDrafts
from testnet.lab.bench.gguf.draft_peer import PeerWriter
from testnet.lab.bench.gguf.peer import PeerSettings, check_instructions
from testnet.lab.bench.learning.transformer_parts import measure
from tests.compute.pretrained.decoders import CONFIGS
from tests.compute.pretrained.tiny import LLAMA, START, write_pretrained

CONFIG = LLAMA | {"bos_token_id": START, "rope_theta": 1e4, "rms_norm_eps": 1e-5}
CONFIG |= {"hidden_size": 256, "intermediate_size": 256, "max_position_embeddings": 1024}
GRANITE = {"model_type": "granitemoe"}
TOKENS = list(range(40, 60))


@pytest.fixture
def model(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "_folder", lambda: tmp_path)
    monkeypatch.setattr(files, "SHAPE_8B", {key: CONFIG[key] for key in files.SHAPE_8B})
    return write_model(tmp_path / "model", CONFIG)


def write_model(folder, config):
    folder = write_pretrained(folder, config)
    tensors = load_file(folder / "model.safetensors")
    # Smaller, or each rounding would change the answer.
    save_file(
        {n: t / 4 if t.ndim > 1 else t for n, t in tensors.items()}, folder / "model.safetensors"
    )
    tokenizer = json.loads((folder / "tokenizer.json").read_text())
    pairs = tokenizer["model"]  # llama.cpp needs a merge.
    pairs["vocab"]["th"], pairs["merges"] = pairs["vocab"].pop("ÿ"), [["t", "h"]]
    (folder / "tokenizer.json").write_text(json.dumps(tokenizer))
    return folder


def test_a_peer_without_our_vector_instructions_is_refused():
    assert check_instructions("CPU : AVX2 = 1 | AVX512 = 0 | REPACK = 1 |", "AVX2") == ["AVX2"]
    with pytest.raises(Unavailable, match="without vector instructions"):
        check_instructions("CPU : LLAMAFILE = 1 | REPACK = 1 |", "AVX2")
    with pytest.raises(Unavailable, match="without AVX512"):
        check_instructions("CPU : AVX2 = 1 |", "AVX512")


def test_a_ratio_is_against_the_best_settings():
    table = parts.Comparison(print)
    table.add("work", "per_s", {"aios": [1, 1, 9], "slow": [1, 8, 8], "fast": [2, 2, 2]}, 8)
    assert table.figures == {"gguf_work_per_s": 8, "gguf_work_ratio": 0.5}
    assert table.peers == {"llama_slow_gguf_work_per_s": 1, "llama_fast_gguf_work_per_s": 4}


def test_the_divergence_is_from_the_first_logits():
    given = parts.divergence(np.log([[1, 1]]), np.log([[1, 3]]))
    assert given == pytest.approx(np.log(2) / 2 + np.log(2 / 3) / 2)


@pytest.mark.parametrize("given", [{}, {"part": [TransformerPart.GGUF], "decoder": "other"}])
def test_options_must_fit_the_part(given):
    with pytest.raises(typer.BadParameter, match="safetensors"):
        BENCHES["transformer"].check(given)


@pytest.mark.slow
def test_a_converted_file_is_the_same_model(model, tmp_path):
    files.convert(model, path := tmp_path / "model.gguf")
    with open_contender(model, 1, 64) as source, open_contender(path, 3, 64) as side:
        expected, logits = source.ask("score", TOKENS, 20), side.ask("score", TOKENS, 7, 3)
        assert np.abs(logits - expected).max() < 0.05 * expected.std()
        assert side.ask("prefill", TOKENS[9:], 9) == logits[-1].argmax()


def test_the_random_file_opens_and_is_made_once(model):
    said = []
    (path,) = {files.random_file(open_pretrained(model), said.append) for _ in range(2)}
    assert (len(said), open_pretrained(path).architecture.layers) == (1, 2)


@pytest.mark.slow
def test_drafts_leave_the_greedy_answer_of_llama_cpp_as_it_is(model):
    pytest.importorskip("llama_cpp")
    path = files.quantized_file(open_pretrained(model), print)
    writer = PeerWriter(path, path, 64, TOKENS[:3], PeerSettings(repacks=False))
    writer.read(TOKENS * 2)
    order = AnswerOrder(0.0, 0, 12, frozenset())
    ways = PeerDrafts(0), PeerDrafts(3), PeerDrafts(3, p_min=1.1), PeerDrafts(3, lookup=15)
    answers = [writer.write(order, drafts) for drafts in ways]
    assert len({answer.tokens for answer in answers}) == 1
    assert [answer.steps for answer in answers[:3]] == [12, 3, 12]
    ended = writer.write(replace(order, stops=frozenset(answers[0].tokens[1:2])), PeerDrafts(3))
    assert ended.tokens in (answers[0].tokens[:1], answers[0].tokens[:2])


@pytest.mark.slow
@pytest.mark.usefixtures("model")
def test_a_mixture_of_experts_runs_beside_llama_cpp(monkeypatch, tmp_path):
    pytest.importorskip("llama_cpp")
    folder = write_model(tmp_path / "granite", CONFIGS["granitemoe"] | CONFIG | GRANITE)
    tensors = load_file(folder / "model.safetensors")
    for layer in range(CONFIG["num_hidden_layers"]):  # Granite's files stack their experts.
        old, new = (f"model.layers.{layer}.{name}" for name in ("mlp", "block_sparse_moe"))
        tensors[f"{new}.router.layer.weight"] = tensors.pop(f"{old}.gate.weight")
        for name, parts_of in (("input", ("gate", "up")), ("output", ("down",))):
            rows = [f"{old}.experts.{n}.{part}_proj.weight" for n in range(6) for part in parts_of]
            stacked = np.concatenate(list(map(tensors.pop, rows)))
            tensors[f"{new}.{name}_linear.weight"] = stacked.reshape(6, -1, 256)
    save_file(tensors, folder / "model.safetensors")
    for name, value in {"EXPERTS_MODEL": folder, "TURNS": 1, "KERNELS": {}}.items():
        monkeypatch.setattr(parts, name, value)
    figures, _ = measure(part=[TransformerPart.GGUF_EXPERTS])
    assert figures["gguf_experts_distinct_hashes"] == 1
    assert 0.8 < figures["gguf_experts_kl_ratio"] < 1.25
    assert figures["gguf_experts_prefill_ratio"] > 0 < figures["gguf_experts_decode_ratio"]


@pytest.mark.slow
def test_all_parts_run_beside_llama_cpp(model, monkeypatch, tmp_path):
    pytest.importorskip("llama_cpp")
    draft = write_model(tmp_path / "draft", CONFIG | {"num_hidden_layers": 1})
    small = {"MODEL": model, "SMALL_MODEL": draft, "LONG_CONTEXT": 1024, "TURNS": 1, "KERNELS": {}}
    for name, value in small.items():
        monkeypatch.setattr(parts, name, value)
    for name in ("FREE", "EDITING", "TUNING"):
        monkeypatch.setattr(drafts, name, getattr(drafts, name)[:2])
    figures, _ = measure(part=[TransformerPart.GGUF, TransformerPart.GGUF_LARGE])
    figures |= measure(part=[TransformerPart.GGUF_TYPES])[0]
    assert (figures["gguf_hash_settings"], figures["gguf_distinct_hashes"]) == (4, 1)
    for mix in ("", "q4_1_", "iq4_nl_", "iq4_xs_", "q3_k_m_", "q2_k_"):
        assert 0.8 < figures[f"gguf_{mix}kl_ratio"] < 1.25
    assert figures["gguf_iq4_xs_prefill_ratio"] > 0 < figures["gguf_iq4_xs_decode_ratio"]
    for work in ("prefill", "decode", "decode8", "memory", "start", "4096_decode", "8b_prefill"):
        assert figures[f"gguf_{work}_ratio"] > 0
    for prefix in ("gguf_", "gguf_t07_"):
        assert figures[f"{prefix}draft_changed_answers"] == 0
        assert figures[f"{prefix}both_draft_ratio"] > 0
