"""ViT (Dosovitskiy et al., arXiv:2010.11929) and DINOv2 (Oquab et al., arXiv:2304.07193).

Unlike BERT, they normalize before each part of a layer, so the sum of the parts is never rounded.
"""

from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.pixels import Pixels
from compute.exact.quantize import Float64s
from compute.exact.transformer.image_architecture import (
    CHANNELS,
    CLASS_TOKEN,
    LAST_NORM,
    POSITIONS,
    PROJECTION,
    BlockNames,
    ImageArchitecture,
)
from compute.exact.transformer.layers import (
    Kernels,
    ShortLinear,
    Tensors,
    WeightReader,
    attend_within,
)

BATCH_TOKENS: Final = 256
"""So few stay in the cache. No result depends on it."""
_Norm = tuple[Float64s, Float64s]
"""Gain and bias."""


@dataclass(frozen=True, slots=True)
class _Block:
    first_norm: _Norm
    heads: ShortLinear
    mix: ShortLinear
    second_norm: _Norm
    up: ShortLinear
    down: ShortLinear


class ImageEncoder:
    def __init__(self, architecture: ImageArchitecture, tensors: Tensors, kernels: Kernels) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture, self._kernels = architecture, kernels
        read = WeightReader(kernels, tensors)
        levels = np.arange(256) * architecture.rescale - np.c_[[*architecture.mean]]
        self._levels = levels / np.c_[[*architecture.deviation]]
        self._class_token = read.unrounded(CLASS_TOKEN)[0, 0]
        self._positions = read.unrounded(POSITIONS)[0]
        self._projection = read.linear(PROJECTION, has_bias=True)
        self._blocks = [
            _read_block(read, architecture.block_names(layer), architecture)
            for layer in range(architecture.layers)
        ]
        self._last_norm = _read_norm(read, LAST_NORM)

    def embed(self, pixels: Pixels) -> Float64s:
        """What transformers gives to a classifier: (images, embedding width).

        pixels: (images, side, side, 3), red, green and blue.
        Raises as `ImageArchitecture.check_side`.
        """
        sizes = self.architecture
        sizes.check_side(pixels.shape[1])
        positions = resize_positions(self._positions, pixels.shape[1] // sizes.patch)
        embedded = np.empty((len(pixels), sizes.embedding_width))
        step = -(-BATCH_TOKENS // len(positions))
        for start in range(0, len(pixels), step):
            x = self._tokens(pixels[start : start + step]) + positions
            embedded[start : start + step] = self._pooled(self._run(x))
        return embedded + 0.0  # the sum turns -0.0 into 0.0

    def _tokens(self, pixels: Pixels) -> Float64s:
        """The class token, and the patches row by row: (images, tokens, width)."""
        patch, grid = self.architecture.patch, pixels.shape[1] // self.architecture.patch
        cut = pixels.reshape(-1, grid, patch, grid, patch, CHANNELS)
        colours = [self._levels[n][cut[..., n].swapaxes(2, 3)] for n in range(CHANNELS)]
        rows = np.stack(colours, axis=3).reshape(-1, CHANNELS * patch * patch)
        x = np.empty((len(pixels), grid * grid + 1, self.architecture.width))
        x[:, 0] = self._class_token
        x[:, 1:] = self._projection(self._kernels.round_rows(rows)).reshape(x[:, 1:].shape)
        return x

    def _run(self, states: Float64s) -> Float64s:
        kernels, sizes = self._kernels, self.architecture
        x, lengths = states.reshape(-1, sizes.width), [states.shape[1]] * len(states)
        for block in self._blocks:
            y = block.heads(kernels.layer_norm(x.copy(), *block.first_norm, sizes.epsilon))
            x += block.mix(attend_within(kernels, y, lengths, sizes.heads))
            y = block.up(kernels.layer_norm(x.copy(), *block.second_norm, sizes.epsilon))
            x += block.down(kernels.gelu(y))
        return kernels.layer_norm(x, *self._last_norm, sizes.epsilon).reshape(states.shape)

    def _pooled(self, states: Float64s) -> Float64s:
        if not self.architecture.is_dinov2:
            return states[:, 0]
        patches = states[:, 1:].mT.copy()
        self._kernels.round_rows(patches.reshape(-1, patches.shape[-1]))
        return np.hstack([states[:, 0], patches.sum(-1) / patches.shape[-1]])


def resize_positions(positions: Float64s, grid: int) -> Float64s:
    """Those of the class token and of so many patches along a side, as transformers finds them.

    positions: (1 + patches, width). If their number fits, they stay as they are.
    """
    old = round((len(positions) - 1) ** 0.5)
    square = positions[1:].reshape(old, old, -1)
    square = _bicubic(_bicubic(square, grid).swapaxes(0, 1), grid).swapaxes(0, 1)
    return np.vstack([positions[:1], square.reshape(grid * grid, -1)])


def _bicubic(values: Float64s, count: int) -> Float64s:
    """Along the first of three axes: Keys' kernel with a = -3/4 and no antialiasing, as PyTorch."""
    places = (np.arange(count) + 0.5) * len(values) / count - 0.5
    total = np.zeros((count, *values.shape[1:]))
    for neighbours in np.floor(places) + np.c_[-1:3]:
        t = np.abs(places - neighbours)
        weights = np.where(
            t <= 1, (1.25 * t - 2.25) * t * t + 1, -0.75 * (t - 1) * (t - 2) * (t - 2)
        )
        total += weights[:, None, None] * values[neighbours.clip(0, len(values) - 1).astype(int)]
    return total


def _read_block(read: WeightReader, names: BlockNames, sizes: ImageArchitecture) -> _Block:
    mix_scale, down_scale = names.scales or ("", "")
    return _Block(
        _read_norm(read, names.first_norm),
        read.short_linear(*names.heads, has_bias=sizes.has_head_bias),
        read.short_linear(names.mix, gain=mix_scale),
        _read_norm(read, names.second_norm),
        read.short_linear(names.up),
        read.short_linear(names.down, gain=down_scale),
    )


def _read_norm(read: WeightReader, at: str) -> _Norm:
    return read.vector(f"{at}.weight"), read.vector(f"{at}.bias")
