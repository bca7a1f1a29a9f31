"""Reads the settings of Gemma 4, whose layers differ from each other."""

from dataclasses import dataclass, replace
from typing import Final

from compute.exact.architectures.blocks import Mixture, read_mixture
from compute.exact.architectures.gemma2 import Gemma, read_gemma
from compute.exact.architectures.gemma3 import read_window_rope
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_layers
from compute.exact.float32.cached import KeyHeads
from compute.exact.transformer.architecture import (
    INNER_MAX,
    TERMS_MAX,
    Architecture,
    Rope,
    unsupported,
)

_STILL: Final = 1e30
"""The divisor of a pair that does not turn."""
_PER_LAYER: Final = ("feed_forward_length", "attention.head_count_kv")
"""In GGUF, these may be lists."""


@dataclass(frozen=True, slots=True)
class Layer:
    keys: KeyHeads
    inner: int
    has_values: bool
    """If not, its keys serve as values."""
    source: int | None = None
    """The earlier layer whose keys and values it uses."""


@dataclass(frozen=True, slots=True)
class Gemma4:
    shared: Gemma
    layers: tuple[Layer, ...]
    input_width: int
    """Of a token's embedding for each layer. 0: there is none."""
    mixture: Mixture | None


def read(settings: Settings) -> Architecture:
    each = _split_layers(settings, read_layers(settings))
    sizes = read_gemma(each[0], Rope(1e4), period=6)
    shared = replace(sizes.details_as(Gemma), window_rope=read_window_rope(settings))
    if shared.windows[-1]:
        raise unsupported("its last layer has a sliding window")
    read_layer = _read_gguf_layer if settings.is_gguf else _read_config_layer
    layers = [read_layer(own, n, bool(shared.windows[n])) for n, own in enumerate(each)]
    settings.choice("vocab_size_per_layer_input", sizes.vocabulary)
    keys = "hidden_size_per_layer_input", "embedding_length_per_layer_input"
    own = Gemma4(
        shared,
        _share_keys(settings, layers, shared.windows),
        settings.count(keys[0], 0, gguf=keys[1], least=0, most=TERMS_MAX),
        _read_experts(settings),
    )
    width = layers[-1].keys.width
    return replace(sizes, head_width=width, rope=_read_full_rope(settings, width), details=own)


def _split_layers(settings: Settings, count: int) -> list[Settings]:
    each = [settings] * count
    for key in _PER_LAYER:
        if listed := settings.for_each(count, gguf=key):
            pairs = zip(each, listed, strict=True)
            each = [own.overridden(**{key: item.values[key]}) for own, item in pairs]
    return each


def _read_gguf_layer(settings: Settings, number: int, is_sliding: bool) -> Layer:
    ending = "_swa" if is_sliding else ""
    width = settings.count(gguf=f"attention.key_length{ending}", most=TERMS_MAX)
    for key in ("attention.value_length", "rope.dimension_count"):
        settings.choice("", width, gguf=key + ending)
    has_values = any(settings.has_tensor(f"blk.{number}.attn_{own}.weight") for own in ("v", "qkv"))
    keys = KeyHeads(settings.count(gguf="attention.head_count_kv", most=TERMS_MAX), width)
    return Layer(keys, settings.count(gguf="feed_forward_length", most=INNER_MAX), has_values)


def _read_config_layer(settings: Settings, number: int, is_sliding: bool) -> Layer:
    has_values = is_sliding or not settings.choice("attention_k_eq_v", False, True)
    heads = settings.count("num_key_value_heads")
    if settings.get("per_layer_config") is not None:
        listed = settings.part("per_layer_config")
        key = next((key for key in listed.values if key.lstrip("0") == str(number or "")), "")
        settings = settings.overridden(**listed.part(key).values)
    elif not is_sliding:
        heads = heads if has_values else settings.count("num_global_key_value_heads", heads)
        width = settings.count("global_head_dim", 512)
        settings = settings.overridden(num_key_value_heads=heads, head_dim=width)
    heads = settings.count("num_key_value_heads", most=TERMS_MAX)
    width = settings.count("head_dim", most=TERMS_MAX)
    return Layer(KeyHeads(heads, width), settings.count("intermediate_size"), has_values)


def _share_keys(
    settings: Settings, layers: list[Layer], windows: tuple[int, ...]
) -> tuple[Layer, ...]:
    """Each of the last layers reuses the last earlier one that has the same window."""
    keys = "num_kv_shared_layers", "attention.shared_kv_layers"
    first = len(layers) - settings.count(keys[0], 0, gguf=keys[1], least=0, most=len(layers) - 1)
    sources = {window: number for number, window in enumerate(windows[:first])}
    widening = 2 if settings.choice("use_double_wide_mlp", False, True) else 1
    sharing = []
    for layer, window in zip(layers[first:], windows[first:], strict=True):
        if window not in sources or layers[sources[window]].keys != layer.keys:
            raise unsupported("one of its layers reuses keys that no earlier layer has")
        sharing.append(replace(layer, source=sources[window], inner=widening * layer.inner))
    return (*layers[:first], *sharing)


def _read_experts(settings: Settings) -> Mixture | None:
    if settings.choice("enable_moe_block", False, True) or settings.get(gguf="expert_count"):
        return read_mixture(settings, used="top_k_experts")
    settings.get(gguf="expert_feed_forward_length")
    return None


def _read_full_rope(settings: Settings, width: int) -> Rope:
    """Only the fastest pairs of a head turn."""
    if settings.is_gguf:
        return Rope(settings.number(gguf="rope.freq_base"), has_divisors=True)
    usual = {"rope_type": "proportional", "partial_rotary_factor": 0.25, "rope_theta": 1e6}
    kinds = settings.part("rope_parameters").with_defaults({"full_attention": usual})
    given = kinds.part("full_attention")
    given.choice("rope_type", "proportional")
    given.choice("factor", 1)
    turning = int(min(1, given.factor("partial_rotary_factor", 1)) * width // 2)
    divisors = (1.0,) * turning + (_STILL,) * (width // 2 - turning)
    return Rope(given.number("rope_theta"), divisors=divisors)
