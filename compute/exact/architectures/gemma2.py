"""Gemma 2 (arXiv:2408.00118): norms before and after each part, sliding windows, and soft caps."""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from compute.exact.architectures.blocks import attend, feed_forward, project_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_limit, read_pattern, read_sizes, read_window
from compute.exact.float32 import formulas
from compute.exact.transformer.architecture import Architecture, Rope
from compute.exact.transformer.plan import Plan, Value
from p2p_aios.errors import require

DEFAULTS: Final = {
    "hidden_size": 2304,
    "intermediate_size": 9216,
    "num_hidden_layers": 26,
    "num_attention_heads": 8,
    "num_key_value_heads": 4,
    "head_dim": 256,
    "hidden_activation": "gelu_pytorch_tanh",
    "query_pre_attn_scalar": 256,
    "sliding_window": 4096,
    "tie_word_embeddings": True,
}
GGUF_NAMES: Final = {
    "post_attention_layernorm": "post_attention_norm",
    "pre_feedforward_layernorm": "ffn_norm",
    "post_feedforward_layernorm": "post_ffw_norm",
}


@dataclass(frozen=True, slots=True)
class Gemma:
    """What the versions of Gemma share."""

    windows: tuple[int, ...]
    """Of each layer. 0: it sees all tokens."""
    window_rope: Rope
    """Of the layers with a window."""
    attention_scale: float
    score_limit: float
    logit_limit: float


def read_gemma(
    settings: Settings, rope: Rope | None, period: int, large_layers: int = 0
) -> Architecture:
    """period: as in `read_pattern`. large_layers: those of the model with 27B parameters."""
    settings.choice("hidden_activation", "gelu_pytorch_tanh")
    settings.choice("use_bidirectional_attention", False, "vision")
    sizes = read_sizes(settings.overridden(hidden_act=None), rope, has_window=True)
    slides = read_pattern(settings, "sliding_attention", "attention.sliding_window_pattern", period)
    window = read_window(settings)
    # GGUF lacks this setting, and llama.cpp tells it from the number of layers.
    usual = sizes.width // sizes.heads if sizes.layers == large_layers else sizes.head_width
    own = Gemma(
        tuple(window if is_sliding else 0 for is_sliding in slides),
        require(sizes.rope, "a decoder has rotary positions"),
        1 / math.sqrt(settings.factor("query_pre_attn_scalar", usual)),
        read_limit(settings, "attn_logit_softcapping", "attn_logit_softcapping"),
        read_limit(settings, "final_logit_softcapping", "final_logit_softcapping"),
    )
    return replace(sizes, details=own)


def build_gemma(plan: Plan, prepare: Callable[[Plan, Value, str], Value]) -> None:
    """prepare: what happens to the heads before they attend."""
    own = plan.sizes.details_as(Gemma)
    limit = own.score_limit / own.attention_scale  # It caps the scores before they are scaled.
    x = plan.scale(plan.embed(), math.sqrt(plan.sizes.width))
    for number, at in plan.layers():
        heads = prepare(plan, project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at), at)
        window = own.windows[number]
        rope = own.window_rope if window else plan.sizes.rope
        attended = attend(plan, heads, at, rope, own.attention_scale, window, limit)
        x = plan.add(x, plan.norm(attended, f"{at}.post_attention_layernorm"))
        normed = plan.norm(x, f"{at}.pre_feedforward_layernorm")
        fed = feed_forward(plan, normed, f"{at}.mlp", formula=formulas.geglu)
        x = plan.add(x, plan.norm(fed, f"{at}.post_feedforward_layernorm"))
    cap_logits(plan, x, own)


def cap_logits(plan: Plan, x: Value, own: Gemma) -> None:
    logits = plan.logits(x)
    if own.logit_limit:
        plan.soft_cap(logits, own.logit_limit)


GEMMA2: Final = Design(
    name="gemma2",
    model_types=("gemma2",),
    read=lambda settings: read_gemma(settings, None, period=2, large_layers=46),
    build=lambda plan: build_gemma(plan, lambda _plan, heads, _at: heads),
    defaults={
        **DEFAULTS,
        "vocab_size": 256000,
        "max_position_embeddings": 8192,
        "attn_logit_softcapping": 50,
        "final_logit_softcapping": 30,
    },
    gguf_names=GGUF_NAMES,
    has_centered_gains=True,
)
