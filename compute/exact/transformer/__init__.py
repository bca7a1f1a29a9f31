"""BERT, Llama, ViT and DINOv2, with the same bits on every machine (docs/concepts/exact-pass.md).

A *network* holds the weights and the arithmetic. Those of version 2 are `bert`, `llama` and `vit`:
each is written once on the tape of `compute.exact.float32`, from the parts in `frozen`, and serves
inference and training. They also run the variants RoBERTa, XLM-RoBERTa, MPNet, Qwen2 and Qwen3.
Version 3 is the same `llama` with quantized weights. The networks of version 1 are in `v1`, and
have no variants.

All else serves all versions: `architecture` and `image_architecture` (sizes and limits), `layers`,
`functions`, `lora`, and what callers use: `encoder`, `decoder`, `sampling` and `image_encoder`.
`opening` gives a model of any version, after `known` and `known_steps` have tested the machine.
"""

from typing import Final

VERSION: Final = 2
"""The newest arithmetic of safetensors. A change of any bit is a new version: see `known`."""
GGUF_VERSION: Final = 3
"""The arithmetic of GGUF files, and only of them. It is the newest that this program knows."""
