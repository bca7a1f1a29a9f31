"""An architecture serves GGUF and safetensors alike, in the oldest version that can run it."""

import json
from dataclasses import replace

import numpy as np
import pytest

from compute.batch.api import choose_model
from compute.exact.architectures import DESIGNS, design_of
from compute.exact.transformer.decoder import Decoder
from compute.pretrained import bases
from compute.pretrained.api import find_base, open_pretrained
from compute.pretrained.brought.packing import pack_folder
from compute.pretrained.brought.unpacking import unpack_folder
from compute.pretrained.uses import check_trainable
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained import tiny
from tests.compute.pretrained.decoders import CONFIGS
from tests.compute.pretrained.gguf_decoders import write_decoder
from tests.compute.pretrained.gguf_models import write_gguf
from tests.compute.pretrained.test_hub import NAME
from tests.compute.pretrained.test_hub import hub as hub
from tests.sources import ROOT

TOKENS = list(range(0, 256, 5))
PLAIN = ("smollm3", "phi3", "qwen3vl")
"""They need no operation that AIOS 0.14 lacks."""


@pytest.fixture(autouse=True)
def _no_open_models(monkeypatch):
    monkeypatch.setattr(bases, "_BY_NAME", {})


def logits_of(model):
    return next(model.load(Decoder).logits(TOKENS))


@pytest.mark.parametrize("name", CONFIGS)
def test_a_gguf_file_gives_the_logits_of_its_safetensors(tmp_path, name):
    folder = open_pretrained(tiny.write_pretrained(tmp_path / "folder", CONFIGS[name]))
    file = open_pretrained(write_decoder(tmp_path / "model.gguf", name))
    assert (folder.arithmetic, file.arithmetic) == ((2, 3) if name in PLAIN else (4, 5))
    assert file.architecture.idle_parameters == folder.architecture.idle_parameters
    expected = logits_of(folder)
    # Its keys and values are float16, which can tip the choice between two experts.
    gaps = np.abs(logits_of(file) - expected).max(axis=1)
    assert np.quantile(gaps, 0.9) < 0.02 * expected.std()
    if name not in PLAIN:
        for model, older in ((folder, 2), (file, 3)):
            with pytest.raises(Invalid, match=f"needs version {older + 2} of the exact pass"):
                model.load(Decoder, older)


@pytest.mark.parametrize(("kind", "version"), [("Q4_0", 3), ("Q4_1", 5)])
def test_a_later_type_needs_the_later_version(tmp_path, kind, version):
    file = write_gguf(tmp_path / "model.gguf", kinds={"blk.0.ffn_down.weight": kind})
    assert choose_model("chat", str(file)).spec.engine.format_version == version


def test_every_architecture_is_tested_and_stands_in_the_manual(tmp_path):
    tested = {"qwen2"}
    for name, config in CONFIGS.items():
        folder = tiny.write_pretrained(tmp_path / name, config)
        tested.add(design_of(open_pretrained(folder).architecture).name)
    assert tested == DESIGNS.keys()
    rows = (ROOT / "docs/reference/supported-models.md").read_text().splitlines()
    for design in DESIGNS.values():
        [row] = [row for row in rows if row.startswith("|") and f"`{design.name}`" in row]
        assert ("random weights" not in row, "by name" in row) == (
            design.is_proven,
            design.needs_naming,
        )


@pytest.mark.parametrize(
    ("name", "values", "said"),
    [
        ("qwen3moe", {"norm_topk_prob": False}, "unsupported.*norm_topk_prob"),
        ("qwen3moe", {"mlp_only_layers": [0]}, "unsupported.*mlp_only_layers"),
        ("qwen3moe", {"num_experts_per_tok": 7}, "unsupported.*experts for a token is 7"),
        ("qwen3moe", {"num_experts": 10**9}, "unsupported.*num_experts is 1000000000"),
        ("qwen3moe", {"num_experts": 5}, r"malformed.*mlp.gate.weight must have the shape \[5, 64"),
        ("granitemoe", {"logits_scaling": 0}, "unsupported.*logits_scaling is 0"),
        ("gemma3", {"hidden_activation": "gelu"}, "unsupported.*hidden_activation is gelu"),
        ("gemma3", {"use_bidirectional_attention": True}, "unsupported.*bidirectional"),
        ("gemma3", {"layer_types": ["chunked"] * 6}, "unsupported.*layer_types is chunked"),
        ("gemma3", {"layer_types": ["full_attention"]}, "malformed.*must have 6 values"),
        ("gemma4-small", {"num_kv_shared_layers": 3}, "unsupported.*no earlier layer"),
        ("qwen35", {"linear_value_head_dim": 24}, "unsupported.*recurrent layers"),
        ("qwen35", {"linear_num_value_heads": 10**6}, "unsupported.*512 at most"),
        ("phi3-longrope", {"rope_scaling": {"type": "longrope"}}, "malformed.*short_factor"),
        ("yarn", {"rope_scaling": {"type": "yarn", "factor": 0}}, "unsupported.*factor"),
        ("smollm3", {"auto_map": {"AutoModel": "own.Model"}}, "unsupported.*auto_map"),
    ],
)
def test_what_is_not_built_is_refused_by_name(tmp_path, name, values, said):
    tiny.change(tiny.write_pretrained(tmp_path, CONFIGS[name]) / "config.json", **values)
    with pytest.raises(Invalid, match=f"pretrained_{said}"):
        open_pretrained(tmp_path)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"metadata": {"qwen35moe.expert_weights_scale": 2.5}}, "setting qwen35moe.expert_w"),
        ({"metadata": {"qwen35moe.ssm.state_size": None}}, "ssm.state_size is missing"),
        ({"tensors": {"blk.1.ffn_up_exps.weight": None}}, "lack the tensor blk.1.ffn_up_exps"),
        ({"tensors": {"blk.0.ffn_gate_up_exps.weight": np.ones((6, 64, 64), "f4")}}, "twice"),
        ({"tensors": {"blk.0.ssm_a": np.ones(6, "f4")}}, "grow"),
    ],
)
def test_an_odd_gguf_file_is_refused_by_name(tmp_path, options, said):
    with pytest.raises(Invalid, match=said):
        open_pretrained(write_decoder(tmp_path / "a.gguf", "qwen35moe", **options)).load(Decoder)


def test_phi_opens_beside_the_code_that_transformers_has_replaced(tmp_path):
    config = CONFIGS["phi3-longrope"] | {"auto_map": {"AutoConfig": "configuration_phi3.Config"}}
    assert open_pretrained(tiny.write_pretrained(tmp_path, config)).architecture.context == 512


@pytest.mark.parametrize(("name", "said"), [("smollm3", "smollm3 cannot"), ("yarn", "YaRN")])
def test_fine_tuning_is_refused_by_name(tmp_path, name, said):
    with pytest.raises(Invalid, match=f"pretrained_misfit.*{said}"):
        check_trainable(open_pretrained(tiny.write_pretrained(tmp_path, CONFIGS[name])))
    with pytest.raises(Invalid, match=f"{said}.*choose a decoder of the types llama"):
        check_trainable(open_pretrained(write_decoder(tmp_path / "model.gguf", name)))


@pytest.mark.parametrize(("name", "is_covered"), [("granitemoe", True), ("gemma3", False)])
def test_an_operator_must_name_what_has_run_only_with_random_weights(hub, name, is_covered):
    local = open_pretrained(tiny.write_pretrained(hub.folder, CONFIGS[name]))
    wanted = replace(local.base, name=f"{NAME}@{hub.commit}")
    assert bool(choose_model("chat", NAME).model.notes) != is_covered
    assert find_base(wanted, AllowedBases((NAME, "owner/*"))).id == local.id
    if is_covered:
        assert find_base(wanted, AllowedBases(("owner/*",))).id == local.id
        assert unpack_folder(pack_folder(local)).architecture == local.architecture
        return
    with pytest.raises(Invalid, match=r"base_not_allowed.*only with random weights"):
        find_base(wanted, AllowedBases(("owner/*",)))
    with pytest.raises(Invalid, match="cannot travel with a job"):
        pack_folder(local)


@pytest.mark.parametrize("is_gguf", [False, True])
def test_a_mixture_costs_its_active_parameters_and_is_admitted_by_all(tmp_path, is_gguf):
    row = json.dumps({"messages": [{"role": "user", "content": "a"}], "max_tokens": 9}).encode()
    works, bases = [], []
    for used in (1, 6):
        if is_gguf:
            keys = {"qwen3moe.expert_used_count": used}
            path = write_decoder(tmp_path / f"{used}.gguf", "qwen3moe", metadata=keys)
        else:
            config = CONFIGS["qwen3moe"] | {"num_experts_per_tok": used}
            path = tiny.write_pretrained(tmp_path / str(used), config)
        task = choose_model("chat", str(path))
        works.append(task.estimate_work(row))
        bases.append(task.spec.base.parameters)
    assert bases[0] == bases[1]
    idle = 2 * 5 * 3 * 64 * 32
    assert works[0] / works[1] == pytest.approx(1 - idle / bases[0], abs=0.04)
