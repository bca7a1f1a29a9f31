"""Phi-3 and Phi-4 (arXiv:2404.14219): a Llama with a sliding window, or with LongRoPE.

LongRoPE (arXiv:2402.13753) turns all tokens at other speeds once a text outgrows the original
context. Then a token would depend on later ones, so the context ends there.
"""

import math
from dataclasses import replace
from typing import Final

from compute.exact.architectures.blocks import attend, feed_forward, project_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import (
    GGUF_ORIGINAL_CONTEXT,
    ORIGINAL_CONTEXT,
    find_rope,
    natural_log,
    read_context,
    read_head_width,
    read_sizes,
    read_turn_width,
    read_window,
)
from compute.exact.transformer.architecture import Architecture, Rope
from compute.exact.transformer.plan import Plan


def read(settings: Settings) -> Architecture:
    """Its details are the sliding window, or 0."""
    given = find_rope(settings)
    width = read_turn_width(given, read_head_width(settings))
    rope = Rope(given.number("rope_theta", 1e4, gguf="rope.freq_base"), width=width)
    context = read_context(settings)
    kind = given.choice("rope_type", "default", "longrope", "su")
    if kind != "default" or settings.has_tensor("rope_factors_short.weight"):
        original = given.count(ORIGINAL_CONTEXT, gguf=GGUF_ORIGINAL_CONTEXT, least=2)
        rope, context = _lengthen(rope, given, original, context), min(context, original)
    sizes, window = read_sizes(settings, rope, has_window=True), read_window(settings)
    context = min(context, sizes.context)
    return replace(sizes, context=context, details=window if window < context else 0)


def _lengthen(rope: Rope, given: Settings, original: int, context: int) -> Rope:
    if given.is_gguf:
        magnitude = given.factor("", 1, gguf="rope.scaling.attn_factor")
        return replace(rope, magnitude=magnitude, has_divisors=True)
    factor = max(1.0, given.factor("factor", context / original))
    usual = math.sqrt(1 + natural_log(factor) / natural_log(original))
    listed = given.for_each(rope.width // 2, "short_factor") or [given]
    divisors = tuple(own.factor("short_factor") for own in listed)
    return replace(rope, magnitude=given.factor("attention_factor", usual), divisors=divisors)


def build(plan: Plan) -> None:
    x, window = plan.embed(), plan.sizes.details_as(int)
    for _, at in plan.layers():
        heads = project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at)
        x = plan.add(x, attend(plan, heads, at, plan.sizes.rope, window=window))
        normed = plan.norm(x, f"{at}.post_attention_layernorm")
        x = plan.add(x, feed_forward(plan, normed, f"{at}.mlp"))
    plan.logits(x)


PHI3: Final = Design(
    name="phi3",
    model_types=("phi3",),
    read=read,
    build=build,
    defaults={
        "vocab_size": 32064,
        "hidden_size": 3072,
        "intermediate_size": 8192,
        "max_position_embeddings": 4096,
        ORIGINAL_CONTEXT: 4096,
        "rms_norm_eps": 1e-5,
    },
    gguf_names={
        "mlp.gate_up_proj": "ffn_up",
        "mlp.up_proj": "",
        "rope_divisors": "rope_factors_short",
    },
    unused=lambda _: ["rope_factors_long."],
    ignores_own_code=True,
)
