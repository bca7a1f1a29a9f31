"""LoRA with a frozen A (Sun et al., arXiv:2403.12313): a linear map adds B (A x).

A follows from a seed, so only B is trained and sent. The model is linear in B, and so the mean of
several B is the B of the mean change. The factors are not merged: many adapters share one model.
"""

import hashlib
from collections.abc import Mapping
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import Architecture

LoraFactors = Mapping[str, tuple[Float64s, Float64s]]
"""A, (rank, inputs), and B, (outputs, rank), by the name of their linear map."""
_A_BITS: Final = 7


def frozen_factor(seed: bytes, name: str, rank: int, inputs: int) -> Float64s:
    """A: uniform within about ±1 / √inputs, as in peft. Its values fit into a bfloat16."""
    named = b"aios/lora" + seed + name.encode()
    values = np.frombuffer(hashlib.shake_128(named).digest(rank * inputs), np.int8)
    result: Float64s = values / (1 << _A_BITS + inputs.bit_length() // 2)
    return result.reshape(rank, inputs)


def linear_maps(architecture: Architecture, layers: range) -> dict[str, tuple[int, ...]]:
    """The outputs and inputs of each linear map in these layers, by its name."""
    stem = "model.layers" if architecture.is_decoder else "encoder.layer"
    starts = tuple(f"{stem}.{layer}." for layer in layers)
    return {
        name.removesuffix(".weight"): shape
        for name, shape in architecture.shapes().items()
        if name.startswith(starts) and len(shape) == 2
    }
