"""Reads a decoder's sizes from GGUF metadata, and finds its tensors.

Absent keys have the defaults of llama.cpp. Every key of the architecture, and every tensor, is
either understood or refused by name, because a new one may change the calculation.
"""

from collections.abc import Mapping
from typing import Any, Final

from compute.exact.transformer.architecture import (
    GGUF_CONTEXT_MAX,
    Architecture,
    Rope,
    unsupported,
)
from compute.pretrained.config import DECODER_FAMILIES, malformed
from compute.pretrained.gguf.header import shown
from compute.pretrained.stored import StoredTensor

_WORDS: Final = "token_embd.weight"
_PARTS: Final = {
    "embed_tokens": "token_embd",
    "norm": "output_norm",
    "lm_head": "output",
    "rope_divisors": "rope_freqs",
    "layers": "blk",
    "input_layernorm": "attn_norm",
    "q_proj": "attn_q",
    "k_proj": "attn_k",
    "v_proj": "attn_v",
    "o_proj": "attn_output",
    "q_norm": "attn_q_norm",
    "k_norm": "attn_k_norm",
    "post_attention_layernorm": "ffn_norm",
    "gate_proj": "ffn_gate",
    "up_proj": "ffn_up",
    "down_proj": "ffn_down",
    **dict.fromkeys(("model", "self_attn", "mlp"), ""),
}
"""What GGUF calls the parts of a tensor's name."""
_NEUTRAL: Final = {
    "expert_count": (0,),
    "expert_used_count": (0,),
    "expert_group_count": (0,),
    "nextn_predict_layers": (0,),
    "pooling_type": (0,),
    "attention.causal": (True,),
    "rope.scaling.attn_factor": (1,),
}
"""Keys with the values that change nothing."""
_IGNORED: Final = (
    "vocab_size",
    "tensor_data_layout",
    "use_parallel_residual",
    "attention.layer_norm_epsilon",
    "rope.scaling.finetuned",
    "rope.scaling.original_context_length",
)
"""In these architectures, and without YaRN, they have no effect in llama.cpp either."""
_ROTATED: Final = "prism.hadamard."
"""Keys outside the architecture's own, with which llama.cpp transforms the activations."""


class _Keys:
    """The keys of one architecture. Reading a key takes it out of `unread`."""

    def __init__(self, metadata: Mapping[str, Any], family: str) -> None:
        self._prefix = f"{family}."
        own, ignored = (self._prefix, _ROTATED), {self._prefix + key for key in _IGNORED}
        self.unread = {
            key: value
            for key, value in metadata.items()
            if key.startswith(own) and key not in ignored
        }

    def count(self, key: str, default: int | None = None, least: int = 1) -> int:
        if type(value := self._take(key, default)) is not int or value < least:
            raise malformed(f"{self._prefix}{key} must be a whole number of at least {least}")
        return value

    def number(self, key: str, default: float | None = None) -> float:
        if type(value := self._take(key, default)) not in (int, float):
            raise malformed(f"{self._prefix}{key} must be a number")
        return float(value)

    def choice(self, key: str, *built: object) -> Any:
        """Refuse all values but these. The first is the default."""
        if (value := self._take(key, built[0])) not in built:
            known = " or ".join(map(str, built))
            raise unsupported(f"its {self._prefix}{key} is {shown(value)}, not {known}")
        return value

    def _take(self, key: str, default: object) -> Any:
        if (value := self.unread.pop(self._prefix + key, default)) is None:
            raise malformed(f"the key {self._prefix}{key} is missing")
        if not isinstance(value, str | int | float):
            raise unsupported(f"its {self._prefix}{key} is a list, not one value for all layers")
        return value


def read_architecture(
    metadata: Mapping[str, Any], tensors: Mapping[str, StoredTensor]
) -> Architecture:
    """Find what a model calculates. Raises Invalid: `pretrained_unsupported`, `_malformed`."""
    if (kind := shown(metadata.get("general.type", "model"))) != "model":
        raise unsupported(f"its general.type is {kind}, not model")
    if (family := shown(metadata.get("general.architecture", "not named"))) not in DECODER_FAMILIES:
        known = ", ".join(DECODER_FAMILIES)
        raise unsupported(f"its architecture is {family}; from GGUF files, AIOS runs {known}")
    keys = _Keys(metadata, family)
    for key, values in _NEUTRAL.items():
        keys.choice(key, *values)
    if _WORDS not in tensors:
        raise malformed(f"the weights lack the tensor {_WORDS}")
    width, heads = keys.count("embedding_length"), keys.count("attention.head_count")
    head_width = keys.count("attention.key_length", width // heads)
    keys.choice("attention.value_length", head_width)
    keys.choice("rope.dimension_count", head_width)
    # A sliding window bounds the context, so that it never hides a token.
    window = keys.count("attention.sliding_window", 0, least=0) or GGUF_CONTEXT_MAX
    sizes = Architecture(
        vocabulary=tensors[_WORDS].shape[0],
        context=min(keys.count("context_length"), window, GGUF_CONTEXT_MAX),
        layers=keys.count("block_count"),
        width=width,
        inner=keys.count("feed_forward_length"),
        heads=heads,
        key_heads=keys.count("attention.head_count_kv", heads),
        head_width=head_width,
        epsilon=keys.number("attention.layer_norm_rms_epsilon"),
        rope=_read_rope(keys, has_divisors=family == "llama" and "rope_freqs.weight" in tensors),
        has_own_output="output.weight" in tensors,
        variant="" if family == "llama" else family,
        is_gguf=True,
    )
    if keys.unread:
        raise unsupported(f"it has the setting {shown(min(keys.unread))}, which AIOS does not know")
    return sizes


def match_tensors(
    sizes: Architecture, tensors: Mapping[str, StoredTensor]
) -> dict[str, StoredTensor]:
    """Give the tensors the names of `Architecture.shapes`. Raises as `read_architecture`."""
    shapes = sizes.shapes()
    names = {_stored_name(name): name for name in shapes}
    if further := tensors.keys() - names.keys():
        raise unsupported(f"it has the tensor {shown(min(further))}, which AIOS does not calculate")
    for stored, name in names.items():
        if (tensor := tensors.get(stored)) is None:
            raise malformed(f"the weights lack the tensor {stored}")
        if tensor.shape != shapes[name]:
            raise malformed(f"by the metadata, {stored} must have the shape {list(shapes[name])}")
        if tensor.block > 1 and len(tensor.shape) == 1:
            raise unsupported(f"{stored} is quantized, though it is no matrix")
    return {name: tensors[stored] for stored, name in names.items()}


def _read_rope(keys: _Keys, has_divisors: bool) -> Rope:
    is_scaled = keys.choice("rope.scaling.type", "linear", "none") == "linear"
    for key in ("rope.scaling.factor", "rope.scale_linear"):
        if (factor := keys.number(key, 1)) not in (0, 1) and is_scaled:
            raise unsupported(f"its {key} is {factor:g}, not 1")
    return Rope(keys.number("rope.freq_base", 1e4), has_divisors=has_divisors)


def _stored_name(name: str) -> str:
    return ".".join(filter(None, (_PARTS.get(part, part) for part in name.split("."))))
