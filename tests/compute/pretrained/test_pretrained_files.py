"""Folders of pretrained models: what is taken, and what is refused with its cause."""

import json
import shutil
import subprocess

import numpy as np
import pytest
from safetensors.numpy import load_file, save_file

from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.sdk.pretrained import open_pretrained
from p2p_aios.errors import Invalid, Unavailable
from tests.compute.pretrained.tiny import BERT, LLAMA, change, write_pretrained


@pytest.fixture
def folder(tmp_path):
    return write_pretrained(tmp_path / "base")


def test_the_id_is_what_sha256sum_gives_and_covers_each_file(folder, tmp_path):
    (folder / "README.md").write_text("It has no effect.")
    base = open_pretrained(folder)
    files = "config.json model.safetensors tokenizer.json tokenizer_config.json"
    summed = subprocess.check_output(f"sha256sum {files} | sha256sum", shell=True, cwd=folder)
    assert base.id == summed.split()[0].decode()
    assert open_pretrained(str(shutil.copytree(folder, tmp_path / "copy"))).id == base.id
    (folder / "chat_template.jinja").write_text("other")
    assert open_pretrained(folder).id != base.id


@pytest.mark.parametrize(
    ("config", "values", "said"),
    [
        (LLAMA, {"model_type": "gpt2"}, "unsupported.*architecture is gpt2"),
        (LLAMA, {"model_type": None}, "unsupported.*architecture is not named"),
        (LLAMA, {"auto_map": {"AutoModel": "own.Model"}}, "unsupported.*code of its own"),
        (LLAMA, {"quantization_config": {"bits": 4}}, "unsupported.*quantized"),
        (LLAMA, {"hidden_act": "relu"}, "unsupported.*hidden_act is relu"),
        (LLAMA, {"attention_bias": True}, "unsupported.*attention_bias"),
        (LLAMA, {"mlp_bias": True}, "unsupported.*mlp_bias"),
        (LLAMA, {"rope_scaling": {"type": "dynamic"}}, "unsupported.*rope_type is dynamic"),
        (LLAMA, {"rope_parameters": {"rope_type": "yarn"}}, "malformed.*factor"),
        (LLAMA, {"rope_scaling": {"rope_type": "llama3"}}, "malformed.*factor"),
        (LLAMA, {"rope_scaling": [1]}, "malformed.*rope"),
        (LLAMA, {"hidden_size": 16384}, "unsupported.*width is 16384"),
        (LLAMA, {"num_hidden_layers": 10**9}, "unsupported.*layers"),
        (LLAMA, {"hidden_size": "32"}, "malformed.*hidden_size"),
        (LLAMA, {"num_attention_heads": 0}, "malformed.*num_attention_heads"),
        (LLAMA, {"rms_norm_eps": "small"}, "malformed.*rms_norm_eps"),
        (LLAMA, {"rms_norm_eps": 10**400}, "unsupported.*epsilon"),
        (LLAMA, {"num_hidden_layers": 3}, "malformed.*lack the tensor model.layers.2"),
        (LLAMA, {"intermediate_size": 40}, "malformed.*must have the shape"),
        (LLAMA, {"vocab_size": 200}, "malformed.*tokenizer.json does not fit"),
        (LLAMA, {"is_causal": False}, "unsupported.*is_causal"),
        (LLAMA, {"transformers_weights": "other.safetensors"}, "unsupported.*other.safetensors"),
        (LLAMA, {"tie_word_embeddings": True}, "malformed.*lm_head.weight is its own"),
        (BERT, {"is_causal": True}, "unsupported.*is_causal"),
        (BERT, {"hidden_act": "gelu_new"}, "unsupported.*gelu_new"),
        (BERT, {"position_embedding_type": "relative_key"}, "unsupported.*relative_key"),
        (BERT, {"is_decoder": True}, "unsupported.*is_decoder"),
        (BERT, {"num_attention_heads": 5}, "unsupported.*do not divide"),
    ],
)
def test_a_configuration_is_refused_by_name(tmp_path, config, values, said):
    change(write_pretrained(tmp_path, config) / "config.json", **values)
    with pytest.raises(Invalid, match=f"pretrained_{said}"):
        open_pretrained(tmp_path)


@pytest.mark.parametrize(
    ("file", "content", "said"),
    [
        ("config.json", None, "malformed.*no config.json"),
        ("config.json", b"[]", "malformed.*config.json is no JSON object"),
        ("config.json", b'{"a": 1,}', "malformed.*config.json: it is not JSON"),
        ("tokenizer.json", None, "unsupported.*no tokenizer.json"),
        ("tokenizer.json", b"{}", "malformed.*no tokenizer"),
        ("tokenizer_config.json", b"\xff\xfe{\0}\0", "malformed.*not UTF-8"),
        ("model.safetensors", None, "unsupported.*other formats can run code"),
        ("model.safetensors", b"", "malformed.*not complete"),
        ("model.safetensors", b"version https://git-lfs.example/v1\n", "malformed.*git lfs pull"),
    ],
)
def test_a_damaged_file_is_named(folder, file, content, said):
    (folder / "pytorch_model.bin").write_bytes(b"a pickle")
    (folder / file).unlink()
    if content is not None:
        (folder / file).write_bytes(content)
    with pytest.raises(Invalid, match=f"pretrained_{said}"):
        open_pretrained(folder)


def test_a_link_to_nothing_is_not_taken_for_an_absent_file(folder):
    (folder / "chat_template.jinja").symlink_to("gone")
    with pytest.raises(Invalid, match=r"pretrained_malformed.*link to nothing"):
        open_pretrained(folder)


def test_weights_of_another_type_are_refused(folder):
    tensors = load_file(folder / "model.safetensors")
    tensors["lm_head.weight"] = tensors["lm_head.weight"].astype(np.int8)
    save_file(tensors, folder / "model.safetensors")
    with pytest.raises(Invalid, match=r"pretrained_unsupported.*I8"):
        open_pretrained(folder)


@pytest.mark.parametrize("shard", ["../base/other.safetensors", "weights.bin", 5])
def test_an_index_names_only_safetensors_beside_it(folder, shard):
    (folder / "model.safetensors").rename(folder / "other.safetensors")
    (folder / "model.safetensors.index.json").write_text(json.dumps({"weight_map": {"a": shard}}))
    with pytest.raises(Invalid, match=r"pretrained_malformed.*beside it"):
        open_pretrained(folder)


def test_a_long_context_is_cut_to_the_exact_one(folder):
    change(folder / "config.json", max_position_embeddings=131072)
    assert open_pretrained(folder).architecture.context == 8192
    change(folder / "config.json", sliding_window=100)
    assert open_pretrained(folder).architecture.context == 100


def test_tied_weights_may_have_either_name_or_both(folder):
    change(folder / "config.json", tie_word_embeddings=True)
    tensors, names = load_file(folder / "model.safetensors"), ["model.embed_tokens.weight"]
    names.append("lm_head.weight")
    words, _ = map(tensors.pop, names)
    losses = set()
    for kept in (names[:1], names[1:], names):
        save_file(tensors | dict.fromkeys(kept, words), folder / "model.safetensors")
        losses.add(open_pretrained(folder).load(Decoder, 1).losses([[1, 2]])[0].item())
    assert len(losses) == 1


def test_an_encoder_is_no_decoder(folder, tmp_path):
    for base, kind in ((folder, Encoder), (write_pretrained(tmp_path / "bert", BERT), Decoder)):
        with pytest.raises(Invalid, match="pretrained_misfit"):
            open_pretrained(base).load(kind)


def test_a_model_larger_than_the_memory_is_refused_before_it_is_loaded(folder, monkeypatch):
    base = open_pretrained(folder)
    monkeypatch.setattr("os.sysconf", lambda _: 100)
    with pytest.raises(Unavailable, match="memory_exhausted"):
        base.load(Decoder)
