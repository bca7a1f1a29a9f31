"""The models of `decoders` as GGUF files, with the keys and tensors of llama.cpp's converter.

The `gguf` package names the tensors. The values are those of `tiny.write_pretrained`.
"""

import json
import re
from collections import defaultdict

import gguf
import numpy as np

from compute.exact.architectures import design_of
from compute.exact.transformer.known import seeded_tensors
from compute.pretrained.config import MemoryFile, read_config
from tests.compute.pretrained.decoders import CONFIGS
from tests.compute.pretrained.gguf_models import write_gguf

_EXPERTS = {"expert_count": 6, "expert_used_count": 3}
_MIXED = _EXPERTS | {"expert_feed_forward_length": 32}
_GEMMA = {"attention.sliding_window": 21, "final_logit_softcapping": 5.0}
_GEMMA4 = _GEMMA | {
    "attention.sliding_window_pattern": [True, False, True, False],
    "attention.key_length_swa": 32,
    "attention.value_length_swa": 32,
    "rope.dimension_count": 64,
    "rope.dimension_count_swa": 32,
    "rope.freq_base_swa": 1e4,
}
_QWEN35 = {
    "rope.dimension_sections": [2, 1, 1, 0],
    "rope.dimension_count": 8,
    "ssm.conv_kernel": 4,
    "ssm.state_size": 32,
    "ssm.group_count": 2,
    "ssm.time_step_rank": 6,
    "ssm.inner_size": 192,
    "full_attention_interval": 4,
}
KEYS = {
    "linear": {"rope.scaling.type": "linear", "rope.scaling.factor": 4.0},
    "yarn": {
        "rope.scaling.type": "yarn",
        "rope.scaling.factor": 4.0,
        "rope.scaling.original_context_length": 128,
    },
    "smollm3": {},
    "granitemoe": _EXPERTS
    | {
        "attention.scale": 0.125,
        "embedding_scale": 12.0,
        "residual_scale": 0.22,
        "logit_scale": 6.0,
    },
    "qwen3moe": _MIXED,
    "phi3": {"attention.sliding_window": 0},
    "phi3-window": {"attention.sliding_window": 21},
    "phi3-longrope": {
        "rope.scaling.attn_factor": 1.1547005,
        "rope.scaling.original_context_length": 512,
        "rope.dimension_count": 12,
    },
    "gemma2": _GEMMA | {"attn_logit_softcapping": 2.0},
    "gemma3": {
        "attention.sliding_window": 21,
        "rope.scaling.type": "linear",
        "rope.scaling.factor": 8.0,
    },
    "gemma4-small": _GEMMA4
    | {
        "feed_forward_length": [96, 96, 192, 192],
        "attention.shared_kv_layers": 2,
        "embedding_length_per_layer_input": 32,
    },
    "gemma4-experts": _GEMMA4 | _MIXED | {"attention.head_count_kv": [2, 1, 2, 1]},
    "glm4": {"rope.dimension_count": 16},
    "qwen3vl": {"rope.dimension_sections": [6, 5, 5, 0], "n_deepstack_layers": 1},
    "qwen35": _QWEN35 | {"block_count": 5, "nextn_predict_layers": 1},
    "qwen35moe": _QWEN35
    | _MIXED
    | {
        "feed_forward_length": None,
        "expert_shared_feed_forward_length": 64,
        "attention.recurrent_layers": [True, True, True, False],
    },
}
_UNUSED = {
    "qwen35": "blk.4.nextn.enorm.weight",
    "gemma4-small": "blk.3.attn_k_norm.weight",
    "phi3-longrope": "rope_factors_long.weight",
}
_SPECIAL = {
    "layer_scalar": "layer_output_scale.weight",
    "router.scale": "ffn_gate_inp.scale",
    "router.per_expert_scale": "ffn_down_exps.scale",
    "linear_attn.dt_bias": "ssm_dt.bias",
}


def write_decoder(path, name, kind="F32", metadata=None, **options):
    """As `write_gguf`."""
    sizes = read_config(MemoryFile("config.json", json.dumps(CONFIGS[name]).encode()))
    keys = {f"{design_of(sizes).name}.{key}": value for key, value in KEYS[name].items()}
    tensors = _convert(sizes)
    if name in _UNUSED:
        tensors[_UNUSED[name]] = np.ones(8, np.float32)
    floats = {key: "F32" for key in tensors if "conv1d" in key or "gate_inp" in key}
    options = {"metadata": keys | (metadata or {}), "kinds": floats, **options}
    return write_gguf(path, CONFIGS[name], kind, converted=tensors, **options)


def _convert(sizes):
    name, joined = design_of(sizes).name, defaultdict(list)
    for tensor, weights in seeded_tensors(sizes).items():
        joined[_join(name, tensor)].append(_rearrange(sizes, tensor, weights))
    number = next(number for number, own in gguf.MODEL_ARCH_NAMES.items() if own == name)
    names, tensors = gguf.get_tensor_name_map(number, sizes.layers), {}
    for tensor, parts in joined.items():
        weights = np.concatenate(parts)
        layer, _, stem = tensor.removeprefix("model.layers.").partition(".")
        stored = names.get_name(tensor, (".weight", ".bias"))
        stored = f"blk.{layer}.{_SPECIAL[stem]}" if stem in _SPECIAL else stored
        tensors[stored] = (
            weights.reshape(6, -1, weights.shape[1]) if "_exps.w" in stored else weights
        )
    if sizes.rope.divisors:
        stored = "rope_factors_short.weight" if name == "phi3" else "rope_freqs.weight"
        tensors[stored] = np.float32(sizes.rope.divisors)
    return tensors


def _join(architecture, tensor):
    tensor = re.sub(r"experts\.\d+\.", "experts.", tensor)
    if architecture == "phi3":
        tensor = re.sub("[qkv]_proj", "qkv_proj", tensor)
    if architecture in ("phi3", "glm4") or (architecture == "gemma4" and "experts" in tensor):
        tensor = re.sub("(gate|up)_proj", "gate_up_proj", tensor)
    return tensor


def _rearrange(sizes, tensor, weights):
    name = design_of(sizes).name
    if name in ("llama", "smollm3", "granitemoe") and re.search("[qk]_proj", tensor):
        halves = weights.reshape(-1, 2, sizes.head_width // 2, sizes.width)
        return halves.swapaxes(1, 2).reshape(weights.shape)
    if "linear_attn" in tensor:
        return _order_values(tensor, -np.exp(weights) if "A_log" in tensor else weights)
    if name in ("gemma2", "gemma3", "qwen35", "qwen35moe") and tensor.endswith("norm.weight"):
        return weights + 1
    return weights[0] if "shared_expert_gate" in tensor else weights


def _order_values(tensor, weights):
    """Heads of values take turns among the two heads of keys."""
    if tensor.endswith("norm.weight"):
        return weights
    if "out_proj" in tensor:
        return _order_values("", weights.T).T.copy()
    first = 2 * 2 * 32 if "qkv" in tensor or "conv1d" in tensor else 0
    values = weights[first:]
    ordered = values.reshape(2, 3, -1).swapaxes(0, 1).reshape(values.shape)
    return np.concatenate([weights[:first], ordered])
