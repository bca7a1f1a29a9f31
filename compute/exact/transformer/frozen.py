"""The pretrained parts of the networks of version 2: linear maps, to which LoRA adds, and norms."""

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from compute.exact.float32.kernels import Kernels, Packed
from compute.exact.float32.tape import Node, Tape, constant
from compute.exact.quantize import Float32s
from compute.exact.transformer.layers import Tensors, read_tensor, read_weights
from compute.exact.transformer.lora import LoraFactors

Adapters = Mapping[str, tuple[Node, Node]]
"""As `LoraFactors`, for a tape: B may be trained."""


@dataclass(frozen=True, slots=True)
class FrozenLinear:
    weights: Packed
    """(inputs, outputs)."""
    bias: Float32s | None
    places: Mapping[str, slice]
    """The outputs of each map of which it consists."""

    def __call__(self, tape: Tape, x: Node, adapters: Adapters | None = None) -> Node:
        y = tape.frozen_linear(x, self.weights, self.bias)
        for name, outputs in self.places.items():
            if adapters and name in adapters:
                a, b = adapters[name]
                y = tape.add_linear(y, outputs, tape.linear(x, a), b)
        return y


@dataclass(frozen=True, slots=True)
class FrozenNorm:
    gain: Float32s
    bias: Float32s | None
    """An RMS norm has none."""
    epsilon: float

    def __call__(self, tape: Tape, x: Node) -> Node:
        return tape.norm(x, self.gain, self.bias, self.epsilon)


@dataclass(frozen=True, slots=True)
class FrozenReader:
    """Turns tensors into the parts of a network. Raises Invalid(`pretrained_unsupported`)."""

    kernels: Kernels
    tensors: Tensors
    epsilon: float

    def linear(self, *names: str, has_bias: bool = True) -> FrozenLinear:
        """One map that gives the outputs of all these, side by side."""
        weights, places = read_weights(self.tensors, names)
        bias = np.concatenate([self.array(f"{name}.bias") for name in names]) if has_bias else None
        return FrozenLinear(self.kernels.pack(weights.T), bias, places)

    def layer_norm(self, name: str) -> FrozenNorm:
        return FrozenNorm(self.array(f"{name}.weight"), self.array(f"{name}.bias"), self.epsilon)

    def rms_norm(self, name: str) -> FrozenNorm:
        return FrozenNorm(self.array(f"{name}.weight"), None, self.epsilon)

    def array(self, name: str) -> Float32s:
        return read_tensor(self.tensors, name).astype(np.float32)


def constant_adapters(factors: LoraFactors) -> Adapters:
    return {name: (constant(a), constant(b)) for name, (a, b) in factors.items()}
