"""A test of this machine's compiled code for the operations that versions 4 and 5 have added."""

import hashlib
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.architectures import DESIGNS
from compute.exact.architectures.settings import Settings
from compute.exact.float32.kernels import Kernels
from compute.exact.float32.modes import check_modes
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.known_steps import decode, seeded_tensor
from compute.exact.transformer.planned import PlannedNetwork
from p2p_aios.errors import Unavailable

OPERATION_HASHES: Final = {
    False: "5a2d898b45591318c2ac6e17383687a9c619c1ea23943843eef6595005db5927",
    True: "253ca77d3975c6577e4442c7f3c26cc520b77e88b2c55a67c2d706494e00b024",
}
"""For safetensors and for GGUF. They never change."""
_SIZES: Final = {
    "vocab_size": 75,
    "max_position_embeddings": 40,
    "num_hidden_layers": 2,
    "hidden_size": 40,
    "intermediate_size": 50,
    "num_attention_heads": 4,
    "num_key_value_heads": 2,
    "head_dim": 24,
    "num_experts": 5,
    "num_experts_per_tok": 3,
    "moe_intermediate_size": 20,
}
_EXAMPLES: Final[dict[str, dict[str, Any]]] = {
    "gemma2": {
        "sliding_window": 9,
        "attn_logit_softcapping": 3,
        "rope_scaling": {"rope_type": "yarn", "factor": 4},
    },
    "qwen35moe": {
        "full_attention_interval": 2,
        "shared_expert_intermediate_size": 20,
        "linear_num_key_heads": 2,
        "linear_num_value_heads": 4,
        "linear_key_head_dim": 20,
        "linear_value_head_dim": 32,
    },
}
"""Between them, they run every added task."""


def check_operations(is_gguf: bool) -> None:
    """Raises Unavailable(`arithmetic_differs`)."""
    check_modes()
    if not _are_right(is_gguf):
        why = "this machine's compiled code for newer architectures does not give the known results"
        raise Unavailable("arithmetic_differs", why)


def hash_operations(is_gguf: bool, kernels: Kernels, has_steps: bool) -> str:
    """Hash the results of small decoders that have these operations."""
    trail = hashlib.sha256()
    for name, settings in _EXAMPLES.items():
        sizes = replace(DESIGNS[name].read_sizes(Settings(_SIZES | settings)), is_gguf=is_gguf)
        network = PlannedNetwork(sizes, partial(_seeded, sizes), kernels, lambda _: has_steps)
        trail.update(decode(network))
    return trail.hexdigest()


@cache
def _are_right(is_gguf: bool) -> bool:
    from compute.exact.float32 import compiled

    return hash_operations(is_gguf, compiled, has_steps=True) == OPERATION_HASHES[is_gguf]


def _seeded(sizes: Architecture, name: str) -> npt.NDArray[Any]:
    """The rates of a recurrent layer must not be positive."""
    tensor = seeded_tensor(sizes, "F32", name)
    return -np.abs(tensor) if name.endswith("A_log") else tensor
