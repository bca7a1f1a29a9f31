"""SmolLM3: a Llama in which every fourth layer has no positions (NoPE, arXiv:2501.18795)."""

from dataclasses import replace
from typing import Final

from compute.exact.architectures.blocks import attend, feed_forward, project_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.qwen2 import read_qwen
from compute.exact.architectures.settings import Settings
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan

_GGUF_PATTERN: Final = "attention.rope_pattern"


def read(settings: Settings) -> Architecture:
    """Its details tell for each layer whether it rotates."""
    sizes, period = read_qwen(settings), settings.count("no_rope_layer_interval", 4)
    rotates = [(number + 1) % period != 0 for number in range(sizes.layers)]
    if listed := settings.for_each(sizes.layers, "no_rope_layers", gguf=_GGUF_PATTERN):
        rotates = [own.choice("no_rope_layers", 1, 0, gguf=_GGUF_PATTERN) == 1 for own in listed]
    return replace(sizes, details=tuple(rotates))


def build(plan: Plan) -> None:
    x, rotates = plan.embed(), plan.sizes.details_as(tuple)
    for number, at in plan.layers():
        heads = project_heads(plan, plan.norm(x, f"{at}.input_layernorm"), at)
        x = plan.add(x, attend(plan, heads, at, plan.sizes.rope if rotates[number] else None))
        normed = plan.norm(x, f"{at}.post_attention_layernorm")
        x = plan.add(x, feed_forward(plan, normed, f"{at}.mlp"))
    plan.logits(x)


SMOLLM3: Final = Design(
    name="smollm3",
    model_types=("smollm3",),
    read=read,
    build=build,
    defaults={
        "vocab_size": 128256,
        "hidden_size": 2048,
        "num_hidden_layers": 36,
        "num_attention_heads": 16,
        "num_key_value_heads": 4,
        "max_position_embeddings": 32768,
        "rope_theta": 2e6,
        "tie_word_embeddings": True,
    },
    has_paired_rows=True,
    is_proven=True,
)
