"""Qwen3 (arXiv:2505.09388): a Llama that normalizes each head of queries and keys.

Qwen3-VL has the same decoder. Its positions have three axes, which are equal in a text.
"""

from typing import Final

from compute.exact.architectures.blocks import attend, feed_forward, norm_heads, project_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.qwen2 import DEFAULTS, read_qwen
from compute.exact.architectures.settings import Settings
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan


def read_with_images(settings: Settings) -> Architecture:
    settings.get(gguf="rope.dimension_sections")
    settings.get(gguf="n_deepstack_layers")
    return read_qwen(settings)


def build(plan: Plan) -> None:
    x = plan.embed()
    for _, at in plan.layers():
        heads = project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at)
        x = plan.add(x, attend(plan, norm_heads(plan, heads, at), at, plan.sizes.rope))
        normed = plan.norm(x, f"{at}.post_attention_layernorm")
        x = plan.add(x, feed_forward(plan, normed, f"{at}.mlp"))
    plan.logits(x)


QWEN3: Final = Design(
    name="qwen3",
    model_types=("qwen3",),
    read=read_qwen,
    build=build,
    defaults=DEFAULTS | {"head_dim": 128},
    is_released=True,
    is_trainable=True,
)
QWEN3_VL: Final = Design(
    name="qwen3vl",
    model_types=("qwen3_vl", "qwen3_vl_text"),
    read=read_with_images,
    build=build,
    defaults={**QWEN3.defaults, "max_position_embeddings": 128000, "rope_theta": 5e5},
)
