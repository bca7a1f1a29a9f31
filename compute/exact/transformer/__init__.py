"""Encoders and decoders, with the same bits on every machine (docs/concepts/exact-pass.md).

A *network* holds the weights and the arithmetic. Those of version 2 are `bert`, `vit` and, for all
decoders, `planned`: each is written once on the tape of `compute.exact.float32`, from the parts in
`frozen`, and serves inference and training. A decoder's layers are a `plan`, which its file in
`compute.exact.architectures` writes. The networks of version 1 are in `v1`, and have no variants.

All else serves all versions: `architecture` and `image_architecture` (sizes and limits), `layers`,
`functions`, `lora`, and what callers use: `encoder`, `decoder`, `sampling` and `image_encoder`.
`opening` gives a model of any version, after `known` and `known_steps` have tested the machine.
"""

from typing import Final

VERSION: Final = 2
"""The arithmetic of safetensors. A change of any bit is a new version: see `known`."""
GGUF_VERSION: Final = 3
"""The arithmetic of GGUF files: quantized weights, and keys and values in float16."""
EXTENDED_VERSION: Final = 4
"""Version 2 with more operations, such as experts. Only a model that needs one has this version."""
EXTENDED_GGUF_VERSION: Final = 5
"""Version 3 with the same operations, and with more types of weights."""
GGUF_VERSIONS: Final = (GGUF_VERSION, EXTENDED_GGUF_VERSION)
NEWEST_VERSION: Final = EXTENDED_GGUF_VERSION
