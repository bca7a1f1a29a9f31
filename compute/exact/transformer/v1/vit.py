"""ViT and DINOv2 in version 1: an `ImageNetwork`.

Unlike BERT, they normalize before each part of a layer, so the sum of the parts is never rounded.
"""

from dataclasses import dataclass

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.image_architecture import (
    CLASS_TOKEN,
    LAST_NORM,
    POSITIONS,
    PROJECTION,
    BlockNames,
    ImageArchitecture,
)
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.v1 import steps
from compute.exact.transformer.v1.layers import Norm, ShortLinear, WeightReader, attend_within


@dataclass(frozen=True, slots=True)
class _Block:
    first_norm: Norm
    heads: ShortLinear
    mix: ShortLinear
    second_norm: Norm
    up: ShortLinear
    down: ShortLinear


class Vit:
    def __init__(self, architecture: ImageArchitecture, tensors: Tensors) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture = architecture
        read = WeightReader(tensors)
        self._class_token = read.unrounded(CLASS_TOKEN)[0, 0]
        self.positions = read.unrounded(POSITIONS)[0]
        self._projection = read.linear(PROJECTION, has_bias=True)
        self._blocks = [
            _read_block(read, architecture.block_names(layer), architecture)
            for layer in range(architecture.layers)
        ]
        self._last_norm = read.norm(LAST_NORM)

    def embed(self, patches: Float64s, positions: Float64s) -> Float64s:
        rows = steps.round_rows(patches.reshape(-1, patches.shape[-1]))
        x = np.empty((len(patches), *positions.shape))
        x[:, 0] = self._class_token
        x[:, 1:] = self._projection(rows).reshape(x[:, 1:].shape)
        return self._pooled(self._run(x + positions))

    def _run(self, states: Float64s) -> Float64s:
        sizes = self.architecture
        x, lengths = states.reshape(-1, sizes.width), [states.shape[1]] * len(states)
        for block in self._blocks:
            y = block.heads(steps.layer_norm(x.copy(), *block.first_norm, sizes.epsilon))
            x += block.mix(attend_within(y, lengths, sizes.heads))
            y = block.up(steps.layer_norm(x.copy(), *block.second_norm, sizes.epsilon))
            x += block.down(steps.gelu(y))
        return steps.layer_norm(x, *self._last_norm, sizes.epsilon).reshape(states.shape)

    def _pooled(self, states: Float64s) -> Float64s:
        if not self.architecture.is_dinov2:
            return states[:, 0]
        patches = states[:, 1:].mT.copy()
        steps.round_rows(patches.reshape(-1, patches.shape[-1]))
        return np.hstack([states[:, 0], patches.sum(-1) / patches.shape[-1]])


def _read_block(read: WeightReader, names: BlockNames, sizes: ImageArchitecture) -> _Block:
    mix_scale, down_scale = names.scales or ("", "")
    return _Block(
        read.norm(names.first_norm),
        read.short_linear(*names.heads, has_bias=sizes.has_head_bias),
        read.short_linear(names.mix, gain=mix_scale),
        read.norm(names.second_norm),
        read.short_linear(names.up),
        read.short_linear(names.down, gain=down_scale),
    )
