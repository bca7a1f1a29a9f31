"""Reads the settings that most architectures share: sizes, rotary positions and kinds of layers."""

from dataclasses import replace
from typing import Final

import numpy as np

from compute.exact.architectures.settings import Settings
from compute.exact.transformer.architecture import (
    GGUF_CONTEXT_MAX,
    LAYERS_MAX,
    TERMS_MAX,
    Architecture,
    Rope,
    check_range,
)
from compute.exact.transformer.functions import log

ORIGINAL_CONTEXT: Final = "original_max_position_embeddings"
GGUF_ORIGINAL_CONTEXT: Final = "rope.scaling.original_context_length"


def read_sizes(
    settings: Settings, rope: Rope | None = None, *, has_window: bool = False
) -> Architecture:
    """Read the sizes as a Llama has them.

    rope: if it is not read as a Llama's. has_window: whether the architecture applies its sliding
    window. If not, the context ends there, so that the window never hides a token.
    """
    settings.choice("hidden_act", "silu")
    settings.choice("attention_bias", False)
    settings.choice("mlp_bias", False)
    heads = settings.count("num_attention_heads", gguf="attention.head_count")
    head_width = read_head_width(settings)
    settings.choice("", head_width, gguf="attention.value_length")
    context = min(read_context(settings), GGUF_CONTEXT_MAX if settings.is_gguf else TERMS_MAX)
    window = 0 if has_window else read_window(settings)
    is_tied = settings.choice("tie_word_embeddings", False, True)
    return Architecture(
        vocabulary=settings.count("vocab_size", gguf="vocab_size"),
        context=min(context, window or context),
        layers=read_layers(settings),
        width=settings.count("hidden_size", gguf="embedding_length"),
        inner=settings.count("intermediate_size", gguf="feed_forward_length"),
        heads=heads,
        key_heads=settings.count("num_key_value_heads", heads, gguf="attention.head_count_kv"),
        head_width=head_width,
        epsilon=settings.number("rms_norm_eps", gguf="attention.layer_norm_rms_epsilon"),
        rope=rope or read_rope(settings),
        has_own_output=settings.has_tensor("output.weight") if settings.is_gguf else not is_tied,
        is_gguf=settings.is_gguf,
    )


def read_layers(settings: Settings) -> int:
    layers = settings.count("num_hidden_layers", gguf="block_count")
    check_range("number of layers", layers, 1, LAYERS_MAX)
    return layers


def read_context(settings: Settings) -> int:
    return settings.count("max_position_embeddings", gguf="context_length")


def read_window(settings: Settings) -> int:
    """The tokens of its sliding window. 0: it has none."""
    return settings.count("sliding_window", 0, gguf="attention.sliding_window", least=0)


def read_head_width(settings: Settings) -> int:
    width = settings.count("hidden_size", gguf="embedding_length")
    heads = settings.count("num_attention_heads", gguf="attention.head_count")
    return settings.count("head_dim", max(1, width // heads), gguf="attention.key_length")


def read_limit(settings: Settings, key: str, gguf: str) -> float:
    """That of a soft cap. 0: there is none."""
    return settings.factor(key, gguf=gguf) if settings.get(key, gguf=gguf) else 0.0


def read_pattern(settings: Settings, kind: str, gguf: str, period: int) -> tuple[bool, ...]:
    """Tell for each layer whether it is of this kind, or has full attention.

    period: unless the settings list the layers, the last of so many has full attention.
    """
    layers = read_layers(settings)
    if (listed := settings.for_each(layers, "layer_types", gguf=gguf)) is None:
        period = settings.count("", period, gguf=gguf)
        return tuple((number + 1) % period != 0 for number in range(layers))
    built = (True, False) if settings.is_gguf else (kind, "full_attention")
    return tuple(own.choice("layer_types", *built, gguf=gguf) == built[0] for own in listed)


def find_rope(settings: Settings) -> Settings:
    """Version 5 of transformers writes `rope_parameters`; older ones wrote `rope_scaling`."""
    if settings.is_gguf:
        return settings
    rope = settings.part("rope_scaling" if settings.get("rope_scaling") else "rope_parameters")
    outer = {key: settings.get(key) for key in ("rope_theta", "partial_rotary_factor")}
    rope = rope.with_defaults({"rope_type": rope.get("type"), **outer})
    original = settings.get(ORIGINAL_CONTEXT) or rope.get(ORIGINAL_CONTEXT)
    return rope.overridden(**{ORIGINAL_CONTEXT: original or read_context(settings)})


def read_rope(settings: Settings, *, may_be_partial: bool = False) -> Rope:
    """may_be_partial: whether the architecture can rotate only a part of each head."""
    rope, head_width = find_rope(settings), read_head_width(settings)
    if may_be_partial:
        return replace(read_scaling(rope), width=read_turn_width(rope, head_width))
    settings.choice("partial_rotary_factor", 1)
    rope.choice("partial_rotary_factor", 1)
    rope.choice("", head_width, gguf="rope.dimension_count")
    return read_scaling(rope)


def read_turn_width(rope: Settings, head_width: int) -> int:
    share = rope.factor("partial_rotary_factor", 1)
    return rope.count("", max(1, int(head_width * share)), gguf="rope.dimension_count")


def read_scaling(rope: Settings) -> Rope:
    """Read the speeds of the rotary positions from what `find_rope` gives."""
    theta = rope.number("rope_theta", 1e4, gguf="rope.freq_base")
    if rope.is_gguf:
        kind = rope.choice("", "linear", "none", "yarn", gguf="rope.scaling.type")
        older = rope.number("", 1, gguf="rope.scale_linear")
        factor = rope.number("", older, gguf="rope.scaling.factor") or 1
    else:
        kind = rope.choice("rope_type", "default", "llama3", "linear", "yarn")
        factor = 1 if kind == "default" else rope.number("factor")
    if kind == "llama3":
        low, high = rope.number("low_freq_factor"), rope.number("high_freq_factor")
        return Rope(theta, factor, low, high, rope.count(ORIGINAL_CONTEXT))
    if kind == "yarn":
        return _read_yarn(rope, theta, factor)
    is_scaled = kind == "linear" and factor != 1
    return Rope(theta, factor, scaling="linear") if is_scaled else Rope(theta)


def natural_log(number: float) -> float:
    """With the same bits on every machine."""
    return float(log(np.array([number]))[0])


def _read_yarn(rope: Settings, theta: float, factor: float) -> Rope:
    """YaRN (Peng et al. 2023, arXiv:2309.00071)."""
    check_range("factor of positions", factor, 1, 1e6)
    rope.choice("truncate", True, gguf="rope.scaling.yarn_truncate")
    rope.choice("mscale_all_dim", 0)
    rope.choice("", 1, gguf="rope.scaling.yarn_ext_factor")
    rope.get(gguf="rope.scaling.yarn_attn_factor")  # llama.cpp ignores it in these architectures.
    context = read_context(rope) if rope.is_gguf else None
    return Rope(
        theta,
        factor,
        rope.number("beta_slow", 1, gguf="rope.scaling.yarn_beta_slow"),
        rope.number("beta_fast", 32, gguf="rope.scaling.yarn_beta_fast"),
        rope.count(ORIGINAL_CONTEXT, context, gguf=GGUF_ORIGINAL_CONTEXT),
        scaling="yarn",
        magnitude=rope.factor("attention_factor", 1 + natural_log(factor) / 10),
    )
