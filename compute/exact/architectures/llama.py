"""Llama (Touvron et al. 2023), with grouped keys and the stretched positions of Llama 3.1."""

from dataclasses import replace
from typing import Final

from compute.exact.architectures.blocks import attend, feed_forward, project_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_rope, read_sizes
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan


def read(settings: Settings) -> Architecture:
    has_divisors = settings.has_tensor("rope_freqs.weight")
    return read_sizes(settings, replace(read_rope(settings), has_divisors=has_divisors))


def build(plan: Plan) -> None:
    x = plan.embed()
    for _, at in plan.layers():
        heads = project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at)
        x = plan.add(x, attend(plan, heads, at, plan.sizes.rope))
        normed = plan.norm(x, f"{at}.post_attention_layernorm")
        x = plan.add(x, feed_forward(plan, normed, f"{at}.mlp"))
    plan.logits(x)


LLAMA: Final = Design(
    name="llama",
    model_types=("llama",),
    read=read,
    build=build,
    has_paired_rows=True,
    is_proven=True,
    is_released=True,
    is_trainable=True,
)
