"""The decoders that AIOS runs. Each is one short file, for GGUF and for safetensors alike.

A file reads its `Settings`, and lists its layers in a `Plan`, with the help of `blocks`. If that
needs no new operation, it needs no new version of the exact pass. docs/developers/extending.md has
the steps to add one.
"""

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
