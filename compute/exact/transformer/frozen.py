"""The pretrained parts of networks since version 2: linear maps, to which LoRA adds, and norms."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby
from math import prod
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.float32.kernels import CACHE_LINE_BYTES, Kernels, aligned
from compute.exact.float32.tape import FrozenMatrix, Node, Operations, constant
from compute.exact.quantize import Float32s
from compute.exact.quantized.blocks import block_type_of
from compute.exact.quantized.layouts import PLAIN_LAYOUT, Layout
from compute.exact.quantized.matrix import QuantizedMatrix
from compute.exact.transformer.layers import Tensors, read_matrices, read_tensor, stack
from compute.exact.transformer.lora import LoraFactors
from p2p_aios.errors import invariant

Adapters = Mapping[str, tuple[Node, Node]]
"""As `LoraFactors`, for a tape: B may be trained."""
ADAPTER_TYPES: Final = ("BF16", "F32")
"""Those in which their factors can be packed."""
Arranged = dict[tuple[str, ...], tuple[Sequence[FrozenMatrix], Mapping[str, slice]]]
"""The `weights` and `places` of each `FrozenLinear`, by the names of its maps."""


@dataclass(frozen=True, slots=True)
class FrozenLinear:
    weights: Sequence[FrozenMatrix]
    """As in `Tape.frozen_linear`."""
    bias: Float32s | None
    places: Mapping[str, slice]
    """The outputs of each map of which it consists."""

    def __call__(self, tape: Operations, x: Node, adapters: Adapters | None = None) -> Node:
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

    def __call__(self, tape: Operations, x: Node) -> Node:
        return tape.norm(x, self.gain, self.bias, self.epsilon)


class _Arena:
    """Cuts a model's weights from few large arrays, for which numpy asks Linux for huge pages."""

    CHUNK_BYTES_MAX: Final = 256 << 20

    def __init__(self) -> None:
        self._free, self._used = aligned((0,), np.uint8), 0

    def allocate(self, shape: tuple[int, ...], dtype: npt.DTypeLike) -> npt.NDArray[Any]:
        size = prod(shape) * np.dtype(dtype).itemsize
        if size > len(self._free):
            self._free = aligned((max(size, min(self._used, self.CHUNK_BYTES_MAX)),), np.uint8)
        room, self._free = self._free[:size], self._free[size + -size % CACHE_LINE_BYTES :]
        self._used += size
        return room.view(dtype).reshape(shape)


@dataclass(frozen=True, slots=True)
class FrozenReader:
    """Turns tensors into the parts of a network. Raises Invalid(`pretrained_unsupported`)."""

    kernels: Kernels
    tensors: Tensors
    epsilon: float
    layouts: Callable[[str], Layout] = lambda _: PLAIN_LAYOUT
    """For the name of a quantized type."""
    arranged: Arranged = field(default_factory=dict)
    """It takes the matrices that are here, without reading their tensors, and adds the others."""
    type_names: set[str] = field(default_factory=set)
    """Of the matrices that it has made."""
    _arena: _Arena = field(default_factory=_Arena)

    def linear(self, *names: str, has_bias: bool = True) -> FrozenLinear:
        """One map that gives the outputs of all these, side by side."""
        if names not in self.arranged:
            self.arranged[names] = self._arrange(names)
        parts, places = self.arranged[names]
        self.type_names.update(part.type_name for part in parts)
        bias = np.concatenate([self.array(f"{name}.bias") for name in names]) if has_bias else None
        return FrozenLinear(list(map(self._adopt, parts)), bias, places)

    def _arrange(self, names: Sequence[str]) -> tuple[list[FrozenMatrix], dict[str, slice]]:
        matrices, places = read_matrices(self.tensors, names)
        parts: list[FrozenMatrix] = []
        for kind, run in groupby(matrices, block_type_of):
            if kind is None:  # The bits of a gradient depend on their being one matrix.
                parts.append(self.kernels.pack(stack(list(run)).T, self._arena.allocate))
            else:
                allocate, layout = self._arena.allocate, self.layouts(kind.name)
                parts += [QuantizedMatrix.of(kind, own, allocate, layout) for own in run]
        return parts, places

    def _adopt(self, matrix: FrozenMatrix) -> FrozenMatrix:
        """Another process may have read the same bytes with tiles that this one has not tested."""
        if not isinstance(matrix, QuantizedMatrix):
            return matrix
        layout = self.layouts(matrix.type_name)
        invariant(layout.name == matrix.layout.name, "the matrix was arranged for this layout")
        return replace(matrix, layout=layout)

    def layer_norm(self, name: str) -> FrozenNorm:
        return FrozenNorm(self.array(f"{name}.weight"), self.array(f"{name}.bias"), self.epsilon)

    def rms_norm(self, name: str) -> FrozenNorm:
        return FrozenNorm(self.array(f"{name}.weight"), None, self.epsilon)

    def array(self, name: str) -> Float32s:
        return read_tensor(self.tensors, name).astype(np.float32)


def constant_adapters(factors: LoraFactors) -> Adapters:
    return {name: (constant(a), constant(b)) for name, (a, b) in factors.items()}
