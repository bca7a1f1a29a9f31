"""Granite 3 with a mixture of experts: a Llama with four constant factors (arXiv:2408.13359)."""

from dataclasses import dataclass, replace
from typing import Final

from compute.exact.architectures.blocks import (
    Mixture,
    attend,
    mix_experts,
    project_heads,
    read_mixture,
)
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_sizes
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan


@dataclass(frozen=True, slots=True)
class Granite:
    mixture: Mixture
    embedding_scale: float
    residual_scale: float
    attention_scale: float
    logit_divisor: float


def read(settings: Settings) -> Architecture:
    sizes = read_sizes(settings)
    settings.choice("", 0, gguf="expert_shared_feed_forward_length")
    own = Granite(
        read_mixture(settings, inner=sizes.inner),
        settings.factor("embedding_multiplier", 1, gguf="embedding_scale"),
        settings.factor("residual_multiplier", 1, gguf="residual_scale"),
        settings.factor("attention_multiplier", gguf="attention.scale"),
        settings.factor("logits_scaling", 1, gguf="logit_scale"),
    )
    return replace(sizes, details=own)


def build(plan: Plan) -> None:
    own = plan.sizes.details_as(Granite)
    x = plan.scale(plan.embed(), own.embedding_scale)
    for _, at in plan.layers():
        heads = project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at)
        attended = attend(plan, heads, at, plan.sizes.rope, own.attention_scale)
        x = plan.add(x, plan.scale(attended, own.residual_scale))
        mixed = mix_experts(plan, plan.norm(x, f"{at}.post_attention_layernorm"), at, own.mixture)
        x = plan.add(x, plan.scale(mixed, own.residual_scale))
    plan.scale(plan.logits(x), 1 / own.logit_divisor)


GRANITE_MOE: Final = Design(
    name="granitemoe",
    model_types=("granitemoe",),
    read=read,
    build=build,
    defaults={"attention_multiplier": 1, "num_local_experts": 8, "num_experts_per_tok": 2},
    renamed={
        "block_sparse_moe": "mlp",
        "input_linear": "experts.gate_up_proj",
        "output_linear": "experts.down_proj",
        r"router(\.layer)?": "gate",
    },
    has_paired_rows=True,
    is_proven=True,
)
