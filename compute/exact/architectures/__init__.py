"""The decoders that AIOS runs. Each is one short file, for GGUF and for safetensors alike.

A file declares a `design`. It reads its `settings`, mostly through `sizes`, and lists its layers in
a `Plan`, mostly through `blocks`. If that needs no new operation, it needs no new version of the
exact pass. docs/developers/extending.md has the steps to add one.

Read `llama` first. `smollm3`, `qwen2`, `qwen3`, `phi3` and `glm4` differ little from it.
`granitemoe` and `qwen3moe` add experts, and `qwen35` recurrent layers. `gemma2`, `gemma3` and
`gemma4` build on each other.
"""

from functools import lru_cache
from math import prod
from typing import Final

from compute.exact.architectures import (
    gemma2,
    gemma3,
    gemma4,
    glm4,
    granitemoe,
    llama,
    phi3,
    qwen2,
    qwen3,
    qwen3moe,
    qwen35,
    smollm3,
)
from compute.exact.architectures.design import Design
from compute.exact.transformer.architecture import Architecture, Outline
from compute.exact.transformer.plan import Plan

_ALL: Final = (
    llama.LLAMA,
    qwen2.QWEN2,
    qwen3.QWEN3,
    qwen3.QWEN3_VL,
    qwen3moe.QWEN3_MOE,
    qwen35.QWEN35,
    qwen35.QWEN35_MOE,
    gemma2.GEMMA2,
    gemma3.GEMMA3,
    gemma4.GEMMA4,
    glm4.GLM4,
    granitemoe.GRANITE_MOE,
    phi3.PHI3,
    smollm3.SMOLLM3,
)
DESIGNS: Final[dict[str, Design]] = {design.name: design for design in _ALL}
"""By their `general.architecture` in GGUF."""
BY_MODEL_TYPE: Final = {name: design for design in _ALL for name in design.model_types}
"""By their `model_type` in config.json."""


def design_of(sizes: Architecture) -> Design:
    return DESIGNS[sizes.variant or "llama"]


@lru_cache(maxsize=16)
def plan_of(sizes: Architecture) -> Plan:
    """Raises Invalid(`pretrained_unsupported`)."""
    return design_of(sizes).make_plan(sizes)


def make_outline(sizes: Architecture) -> Outline:
    """For `Architecture.outline`. Raises as `plan_of`."""
    design, plan = design_of(sizes), plan_of(sizes)
    return Outline(
        shapes=plan.shapes,
        parameters=sum(map(prod, plan.shapes.values())),
        idle_parameters=plan.idle_parameters,
        token_bytes=plan.cache_layout.token_bytes,
        state_size=plan.cache_layout.state_size,
        is_extended=plan.is_extended,
        is_trainable=design.is_trainable and not plan.is_extended,
        needs_naming=design.needs_naming,
    )
