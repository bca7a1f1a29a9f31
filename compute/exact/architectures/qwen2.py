"""Qwen2 (arXiv:2407.10671): a Llama whose queries, keys and values have a bias."""

from typing import Final

from compute.exact.architectures.blocks import attend, feed_forward, project_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_sizes
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan

DEFAULTS: Final = {
    "vocab_size": 151936,
    "intermediate_size": 22016,
    "num_key_value_heads": 32,
    "max_position_embeddings": 32768,
    "sliding_window": 4096,
}


def read_qwen(settings: Settings) -> Architecture:
    """In config.json, the sliding window of a Qwen counts only if it is switched on."""
    built = ["full_attention"]
    if settings.choice("use_sliding_window", False, True):
        built.append("sliding_attention")
    else:
        settings = settings.overridden(sliding_window=None)
    kinds = settings.get("layer_types")
    for kind in kinds if isinstance(kinds, list) else [kinds]:
        settings.overridden(layer_types=kind).choice("layer_types", *built)
    return read_sizes(settings)


def read(settings: Settings) -> Architecture:
    return read_qwen(settings.overridden(attention_bias=None))  # Its biases do not depend on it.


def build(plan: Plan) -> None:
    x = plan.embed()
    for _, at in plan.layers():
        heads = project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at, has_bias=True)
        x = plan.add(x, attend(plan, heads, at, plan.sizes.rope))
        normed = plan.norm(x, f"{at}.post_attention_layernorm")
        x = plan.add(x, feed_forward(plan, normed, f"{at}.mlp"))
    plan.logits(x)


QWEN2: Final = Design(
    name="qwen2",
    model_types=("qwen2",),
    read=read,
    build=build,
    defaults=DEFAULTS,
    is_released=True,
    is_trainable=True,
)
