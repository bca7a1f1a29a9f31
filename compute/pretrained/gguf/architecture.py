"""Reads a decoder's sizes from GGUF metadata, and finds its tensors.

Absent keys have the defaults of llama.cpp. Every key of the architecture, and every tensor, is
either understood or refused by name, because a new one may change the calculation.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from compute.exact.architectures import DESIGNS, design_of
from compute.exact.architectures.settings import Settings, shown
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.transformer import GGUF_VERSION
from compute.exact.transformer.architecture import Architecture, malformed, unsupported
from compute.pretrained.joined import cut_tensor, list_forms
from compute.pretrained.stored import StoredTensor
from p2p_aios.errors import require

_WORDS: Final = "token_embd.weight"
_NAMES: Final = {
    "embed_tokens": "token_embd",
    "norm": "output_norm",
    "lm_head": "output",
    "rope_divisors": "rope_freqs",
    "input_layernorm": "attn_norm",
    "self_attn.qkv_proj": "attn_qkv",
    "self_attn.q_proj": "attn_q",
    "self_attn.k_proj": "attn_k",
    "self_attn.v_proj": "attn_v",
    "self_attn.o_proj": "attn_output",
    "self_attn.q_norm": "attn_q_norm",
    "self_attn.k_norm": "attn_k_norm",
    "post_attention_layernorm": "ffn_norm",
    "mlp.gate_proj": "ffn_gate",
    "mlp.up_proj": "ffn_up",
    "mlp.down_proj": "ffn_down",
    "mlp.gate": "ffn_gate_inp",
    "mlp.experts.gate_up_proj": "ffn_gate_up_exps",
    "mlp.experts.gate_proj": "ffn_gate_exps",
    "mlp.experts.up_proj": "ffn_up_exps",
    "mlp.experts.down_proj": "ffn_down_exps",
    "mlp.shared_expert_gate": "ffn_gate_inp_shexp",
    "mlp.shared_expert.gate_proj": "ffn_gate_shexp",
    "mlp.shared_expert.up_proj": "ffn_up_shexp",
    "mlp.shared_expert.down_proj": "ffn_down_shexp",
}
"""What GGUF calls the tensors of most architectures, within a layer or outside all."""
_NAME: Final = re.compile(r"(?:model\.)?(?:layers\.(\d+)\.)?(.+?)(\.weight|\.bias)?")
_NEUTRAL: Final = {
    "expert_count": (0,),
    "expert_used_count": (0,),
    "expert_group_count": (0,),
    "nextn_predict_layers": (0,),
    "pooling_type": (0,),
    "attention.causal": (True,),
    "rope.scaling.attn_factor": (1,),
}
"""Keys with the values that change nothing, unless an architecture reads them."""
_IGNORED: Final = (
    "tensor_data_layout",
    "use_parallel_residual",
    "attention.layer_norm_epsilon",
    "rope.scaling.finetuned",
    "rope.scaling.original_context_length",
)
"""In these architectures, and without YaRN, they have no effect in llama.cpp either."""
_ROTATED: Final = "prism.hadamard."
"""Keys outside the architecture's own, with which llama.cpp transforms the activations."""


def read_architecture(
    metadata: Mapping[str, Any], tensors: Mapping[str, StoredTensor]
) -> Architecture:
    """Find what a model calculates. Raises Invalid: `pretrained_unsupported`, `_malformed`."""
    if (kind := shown(metadata.get("general.type", "model"))) != "model":
        raise unsupported(f"its general.type is {kind}, not model")
    if (name := shown(metadata.get("general.architecture"))) not in DESIGNS:
        known = ", ".join(DESIGNS)
        raise unsupported(f"its architecture is {name}; from GGUF files, AIOS runs {known}")
    if _WORDS not in tensors:
        raise malformed(f"the weights lack the tensor {_WORDS}")
    prefix = f"{name}."
    own = {key.removeprefix(prefix): metadata[key] for key in metadata if key.startswith(prefix)}
    settings = Settings(own | {"vocab_size": tensors[_WORDS].shape[0]}, name, tensors.keys())
    sizes = DESIGNS[name].read_sizes(settings)
    for key in sorted(_NEUTRAL.keys() - settings.read):
        settings.choice("", *_NEUTRAL[key], gguf=key)
    unread = [prefix + key for key in own.keys() - settings.read - set(_IGNORED)]
    if unread := unread + [key for key in metadata if key.startswith(_ROTATED)]:
        raise unsupported(f"it has the setting {shown(min(unread))}, which AIOS does not know")
    later = {kind.dtype for kind in BLOCK_TYPES.values() if kind.since > GGUF_VERSION}
    return replace(sizes, has_later_types=any(own.dtype in later for own in tensors.values()))


def match_tensors(
    sizes: Architecture, tensors: Mapping[str, StoredTensor]
) -> dict[str, StoredTensor]:
    """Give the tensors the names of `Architecture.shapes`. Raises as `read_architecture`."""
    shapes, names = sizes.shapes(), {**_NAMES, **design_of(sizes).gguf_names}
    forms = {_stored_name(form, names): parts for form, parts in list_forms(shapes).items()}
    forms.pop("", None)
    unused = tuple(design_of(sizes).unused(sizes))
    if further := [name for name in tensors.keys() - forms.keys() if not name.startswith(unused)]:
        raise unsupported(f"it has the tensor {shown(min(further))}, which AIOS does not calculate")
    found: dict[str, StoredTensor] = {}
    for stored, parts in forms.items():
        if (tensor := tensors.get(stored)) is None:
            continue
        if not found.keys().isdisjoint(parts):
            raise malformed(f"the weights have a part of {stored} twice")
        if tensor.block > 1 and any(len(shapes[name]) == 1 or "conv1d" in name for name in parts):
            raise unsupported(f"{stored} is quantized, though it is no matrix")
        found |= cut_tensor(tensor, {name: shapes[name] for name in parts}, stored, "the metadata")
    if lacking := [stored for stored, parts in forms.items() if not found.keys() >= set(parts)]:
        smallest = min(lacking, key=lambda stored: len(forms[stored]))
        raise malformed(f"the weights lack the tensor {smallest}")
    return {name: found[name] for name in shapes}


def _stored_name(name: str, names: Mapping[str, str]) -> str:
    """Empty if GGUF never stores this form."""
    layer, stem, ending = require(_NAME.fullmatch(name), "any name has a stem").groups("")
    stored = names.get(stem, "")
    return stored and (f"blk.{layer}." if layer else "") + stored + ending
