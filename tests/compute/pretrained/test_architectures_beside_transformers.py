"""Each architecture gives the log probabilities of transformers, from the files that it saves."""

import copy
import json

import numpy as np
import pytest

from compute.exact.transformer.decoder import Decoder
from compute.pretrained.api import open_pretrained
from tests.compute.pretrained import tiny
from tests.compute.pretrained.decoders import CONFIGS

torch = pytest.importorskip("torch")
transformers = pytest.importorskip("transformers")

TOKENS = np.random.default_rng(0).integers(0, 256, 420).tolist()
"""More than a step, and than a block of a sum."""
TOWER = {"hidden_size": 32, "intermediate_size": 32}
QWEN_TOWER = TOWER | {"depth": 1, "num_heads": 2, "out_hidden_size": 64}
WITH_IMAGES = {
    "gemma3": ("gemma3", TOWER | {"num_hidden_layers": 1, "num_attention_heads": 2}),
    "gemma4-small": ("gemma4", None),
    "qwen3vl": ("qwen3_vl", QWEN_TOWER | {"deepstack_visual_indexes": [0]}),
    "qwen35moe": ("qwen3_5_moe", QWEN_TOWER),
}
"""These are saved as published: as the decoder of a model that also reads images."""


def make_model(name):
    settings = copy.deepcopy(CONFIGS[name])
    kind, given = transformers.AutoModelForCausalLM, settings
    if name in WITH_IMAGES:
        model_type, tower = WITH_IMAGES[name]
        kind = transformers.AutoModelForImageTextToText
        given = {"model_type": model_type, "text_config": settings, "vision_config": tower}
    config = transformers.AutoConfig.for_model(**given)
    torch.manual_seed(0)
    model = kind.from_config(config, attn_implementation="eager").eval()
    scalars = {key: own for key, own in model.named_buffers() if key.endswith("layer_scalar")}
    with torch.no_grad():
        for key, weights in (dict(model.named_parameters()) | scalars).items():
            if key.endswith("A_log"):  # With its usual start, a state would hardly remember.
                weights.uniform_(-6, 0)
            elif weights.ndim == 1:
                weights += 0.2 * torch.randn_like(weights)
            elif "embed" not in key:
                weights.normal_(std=1.5 * weights.shape[-1] ** -0.5)
            else:
                weights.normal_(std=0.2)
    return model


def save(model, folder):
    model.save_pretrained(folder)
    tiny.write_tokenizer(folder)
    return folder


def log_probabilities(logits):
    return torch.as_tensor(logits).double().log_softmax(-1).numpy()


def find_gap(model, folder):
    with torch.no_grad():
        expected = log_probabilities(model(torch.tensor([TOKENS])).logits[0])
    found = np.concatenate(list(open_pretrained(folder).load(Decoder).logits(TOKENS)))
    assert expected.std() > 0.1
    return np.abs(log_probabilities(found) - expected).max()


@pytest.mark.parametrize("name", CONFIGS)
def test_log_probabilities_are_those_of_transformers(tmp_path, name):
    model = make_model(name)
    assert find_gap(model, save(model, tmp_path)) < 0.002


@pytest.mark.parametrize("name", sorted(CONFIGS.keys() - WITH_IMAGES.keys()))
def test_absent_settings_have_the_defaults_of_transformers(tmp_path, name):
    saved = open_pretrained(save(make_model(name), tmp_path)).architecture
    (tmp_path / "config.json").write_text(json.dumps(CONFIGS[name]))
    assert open_pretrained(tmp_path).architecture == saved
