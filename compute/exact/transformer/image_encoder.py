"""Cuts images into patches and embeds them, with a network of either version."""

from typing import Protocol

import numpy as np

from compute.exact.pixels import Pixels
from compute.exact.quantize import Float64s
from compute.exact.transformer.image_architecture import CHANNELS, ImageArchitecture
from compute.exact.transformer.layers import BATCH_TOKENS, States, finite


class ImageNetwork(Protocol):
    """The weights and the arithmetic: `Vit` of either version."""

    architecture: ImageArchitecture
    positions: Float64s
    """As they were trained: (1 + patches, width)."""

    def embed(self, patches: Float64s, positions: Float64s) -> States:
        """patches: (images, patches, values of a patch); positions: resized to fit them."""


class ImageEncoder:
    def __init__(self, network: ImageNetwork) -> None:
        self.network = network
        self.architecture = architecture = network.architecture
        levels = np.arange(256) * architecture.rescale - np.c_[[*architecture.mean]]
        self._levels = levels / np.c_[[*architecture.deviation]]

    def embed(self, pixels: Pixels) -> Float64s:
        """What transformers gives to a classifier: (images, embedding width).

        pixels: (images, side, side, 3), red, green and blue.
        Raises Invalid(`pass_overflow`), and as `ImageArchitecture.check_side`.
        """
        sizes = self.architecture
        sizes.check_side(pixels.shape[1])
        positions = resize_positions(self.network.positions, pixels.shape[1] // sizes.patch)
        embedded = np.empty((len(pixels), sizes.embedding_width))
        step = -(-BATCH_TOKENS // len(positions))
        for start in range(0, len(pixels), step):
            patches = self._patches(pixels[start : start + step])
            embedded[start : start + step] = finite(self.network.embed(patches, positions))
        return embedded + 0.0  # the sum turns -0.0 into 0.0

    def _patches(self, pixels: Pixels) -> Float64s:
        """Row by row: (images, patches, values of a patch)."""
        patch, grid = self.architecture.patch, pixels.shape[1] // self.architecture.patch
        cut = pixels.reshape(-1, grid, patch, grid, patch, CHANNELS)
        colours = [self._levels[n][cut[..., n].swapaxes(2, 3)] for n in range(CHANNELS)]
        return np.stack(colours, axis=3).reshape(len(pixels), grid * grid, -1)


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
