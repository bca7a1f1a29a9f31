"""GLM-4 (arXiv:2406.12793): norms after each part too, and neighbours that rotate together."""

from dataclasses import replace
from typing import Final

import numpy as np

from compute.exact.architectures.blocks import attend, feed_forward, project_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_rope, read_sizes
from compute.exact.quantize import Int64s
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan
from p2p_aios.errors import require


def read(settings: Settings) -> Architecture:
    """Its details tell whether queries, keys and values have a bias."""
    rope = read_rope(settings, may_be_partial=True)
    has_bias = settings.choice("attention_bias", True, False)
    if settings.is_gguf:
        has_bias = any(settings.has_tensor(f"blk.0.attn_{own}.bias") for own in ("q", "qkv"))
    sizes = read_sizes(settings.overridden(attention_bias=None), rope)
    return replace(sizes, details=bool(has_bias))


def build(plan: Plan) -> None:
    x, order = plan.embed(), _separate_pairs(plan.sizes)
    for _, at in plan.layers():
        normed = plan.norm(x, f"{at}.input_layernorm")
        heads = plan.pick(project_heads(plan, normed, at, plan.sizes.details_as(bool)), order)
        attended = attend(plan, heads, at, plan.sizes.rope)
        x = plan.add(x, plan.norm(attended, f"{at}.post_self_attn_layernorm"))
        fed = feed_forward(plan, plan.norm(x, f"{at}.post_attention_layernorm"), f"{at}.mlp")
        x = plan.add(x, plan.norm(fed, f"{at}.post_mlp_layernorm"))
    plan.logits(x)


def _separate_pairs(sizes: Architecture) -> Int64s:
    """Order queries and keys as the other architectures do: a pair is half the turn width apart."""
    width, turned = sizes.head_width, require(sizes.rope, "it is a decoder").width
    columns = np.arange((sizes.heads + 2 * sizes.key_heads) * width).reshape(-1, width)
    rotated = columns[: sizes.heads + sizes.key_heads]
    rotated[:] = rotated[:, np.r_[0:turned:2, 1:turned:2, turned:width]]
    return columns.ravel()


GLM4: Final = Design(
    name="glm4",
    model_types=("glm4",),
    read=read,
    build=build,
    defaults={
        "vocab_size": 151552,
        "intermediate_size": 13696,
        "num_hidden_layers": 40,
        "num_key_value_heads": 2,
        "head_dim": 128,
        "max_position_embeddings": 131072,
        "rms_norm_eps": 1.5625e-07,
        "partial_rotary_factor": 0.5,
    },
    gguf_names={
        "mlp.gate_up_proj": "ffn_up",
        "mlp.up_proj": "",
        "post_self_attn_layernorm": "post_attention_norm",
        "post_mlp_layernorm": "post_ffw_norm",
    },
)
