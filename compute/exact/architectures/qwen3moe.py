"""Qwen3 with a mixture of experts in each layer."""

from dataclasses import replace
from typing import Final

from compute.exact.architectures.blocks import (
    Mixture,
    attend,
    mix_experts,
    norm_heads,
    project_heads,
    read_mixture,
)
from compute.exact.architectures.design import Design
from compute.exact.architectures.qwen2 import DEFAULTS, read_qwen
from compute.exact.architectures.settings import Settings
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan


def read(settings: Settings) -> Architecture:
    settings.choice("norm_topk_prob", True)
    settings.choice("decoder_sparse_step", 1)
    settings.choice("mlp_only_layers", [])
    return replace(read_qwen(settings), details=read_mixture(settings))


def build(plan: Plan) -> None:
    x, mixture = plan.embed(), plan.sizes.details_as(Mixture)
    for _, at in plan.layers():
        heads = project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at)
        x = plan.add(x, attend(plan, norm_heads(plan, heads, at), at, plan.sizes.rope))
        normed = plan.norm(x, f"{at}.post_attention_layernorm")
        x = plan.add(x, mix_experts(plan, normed, at, mixture))
    plan.logits(x)


QWEN3_MOE: Final = Design(
    name="qwen3moe",
    model_types=("qwen3_moe",),
    read=read,
    build=build,
    defaults={
        **DEFAULTS,
        "hidden_size": 2048,
        "intermediate_size": 6144,
        "num_hidden_layers": 24,
        "num_key_value_heads": 4,
        "moe_intermediate_size": 768,
        "num_experts": 128,
        "num_experts_per_tok": 8,
        "norm_topk_prob": False,
    },
)
