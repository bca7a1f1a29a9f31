"""ViT (Dosovitskiy et al., arXiv:2010.11929) and DINOv2 (Oquab et al., arXiv:2304.07193)."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from compute.exact.float32.kernels import Kernels
from compute.exact.float32.tape import Node, Tape, constant
from compute.exact.quantize import Float32s, Float64s
from compute.exact.transformer.frozen import Adapters, FrozenLinear, FrozenNorm, FrozenReader
from compute.exact.transformer.image_architecture import (
    CLASS_TOKEN,
    LAST_NORM,
    POSITIONS,
    PROJECTION,
    ImageArchitecture,
)
from compute.exact.transformer.layers import Tensors


@dataclass(frozen=True, slots=True)
class _VitLayer:
    first_norm: FrozenNorm
    heads: FrozenLinear
    """Queries, keys and values."""
    mix: FrozenLinear
    second_norm: FrozenNorm
    up: FrozenLinear
    down: FrozenLinear
    scales: list[Float32s]
    """As in `BlockNames`."""


class Vit:
    """An `ImageNetwork`."""

    def __init__(self, architecture: ImageArchitecture, tensors: Tensors, kernels: Kernels) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture, self._kernels = architecture, kernels
        read = FrozenReader(kernels, tensors, architecture.epsilon)
        self._class_token = read.array(CLASS_TOKEN)[0, 0]
        self.positions: Float64s = read.array(POSITIONS)[0].astype(np.float64)
        self._projection = read.linear(PROJECTION)
        self._layers = [
            _read_layer(read, architecture, number) for number in range(architecture.layers)
        ]
        self._last_norm = read.layer_norm(LAST_NORM)

    def forward(self, tape: Tape, x: Node, lengths: Sequence[int], adapters: Adapters) -> Node:
        """The states after all layers and the last norm. x: (tokens of all images, width)."""
        sizes = self.architecture
        for layer in self._layers:
            heads = layer.heads(tape, layer.first_norm(tape, x), adapters)
            attended = tape.attention(heads, lengths, sizes.heads, sizes.width // sizes.heads)
            y = layer.mix(tape, attended, adapters)
            x = tape.add(x, tape.scale(y, layer.scales[0]) if layer.scales else y)
            inner = tape.gelu(layer.up(tape, layer.second_norm(tape, x), adapters))
            y = layer.down(tape, inner, adapters)
            x = tape.add(x, tape.scale(y, layer.scales[1]) if layer.scales else y)
        return self._last_norm(tape, x)

    def embed(self, patches: Float64s, positions: Float64s) -> Float32s:
        tape, images, (tokens, width) = Tape(self._kernels), len(patches), positions.shape
        projected = self._projection(tape, constant(patches.reshape(-1, patches.shape[-1])))
        x = np.tile(positions.astype(np.float32), (images, 1, 1))
        x[:, 0] += self._class_token
        x[:, 1:] += projected.value.reshape(images, -1, width)
        states = self.forward(tape, Node(x.reshape(-1, width)), [tokens] * images, {})
        # For each image: its class token, and then the mean of its patches.
        pooled = tape.means(states, [1, tokens - 1] * images).value.reshape(images, -1)
        return pooled[:, : self.architecture.embedding_width]


def _read_layer(read: FrozenReader, sizes: ImageArchitecture, number: int) -> _VitLayer:
    names = sizes.block_names(number)
    return _VitLayer(
        read.layer_norm(names.first_norm),
        read.linear(*names.heads, has_bias=sizes.has_head_bias),
        read.linear(names.mix),
        read.layer_norm(names.second_norm),
        read.linear(names.up),
        read.linear(names.down),
        [read.array(name) for name in names.scales],
    )
