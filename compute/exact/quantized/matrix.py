"""Quantized weights in the order in which a product reads them. They take no more than in a file.

A *panel* has an output for each lane of a vector. Their bytes are interleaved four at a time, so
that a vector holds the same *word* of all their blocks. The words of a block are dealt out to
*streams* that lie far apart, because some cores read several streams much faster than one.
"""

from dataclasses import dataclass
from typing import Any, Self

import numpy as np
import numpy.typing as npt

from compute.exact.float32.kernels import Allocate, aligned
from compute.exact.quantize import Float32s, Int64s
from compute.exact.quantized.blocks import Blocks, BlockType, dequantize
from compute.exact.quantized.layouts import PLAIN_LAYOUT, Layout


@dataclass(frozen=True, slots=True)
class QuantizedMatrix:
    kind: BlockType
    layout: Layout
    words: npt.NDArray[np.uint32]
    """All but the factors, stream after stream. Word n of a block is in stream n mod streams."""
    factors: npt.NDArray[np.float16]
    """(panels, blocks of a row, 1 or 2, lanes). Two bytes that fill no word follow the factor."""
    shape: tuple[int, int]
    """(inputs, outputs), as of a right factor."""

    @classmethod
    def of(
        cls,
        kind: BlockType,
        matrix: Blocks,
        allocate: Allocate = aligned,
        layout: Layout = PLAIN_LAYOUT,
    ) -> Self:
        """Lay out the blocks of a file: (outputs, blocks of a row)."""
        from compute.exact.quantized.interleaving import interleave  # It loads Numba.

        (outputs, blocks), lanes = matrix.shape, layout.tiles.lanes
        if lacking := -outputs % lanes:
            matrix = np.concatenate([matrix, np.zeros((lacking, blocks), kind.dtype)])
        parts = _split_blocks(kind, np.ascontiguousarray(matrix))
        words, factors = (_by_panel(part, lanes) for part in parts)
        room = allocate((words.size,), np.uint32), allocate(factors.shape, np.float16)
        packed = cls(kind, layout, *room, (blocks * kind.weights, outputs))
        packed.factors[:] = factors
        for number, stream in enumerate(packed._streams()):
            interleave(stream, words[:, :, number :: layout.streams])
        return packed

    @property
    def type_name(self) -> str:
        return self.kind.name

    def blocks(self, outputs: Int64s) -> Blocks:
        """Restore the file's blocks of these outputs."""
        panel, lane = np.divmod(outputs, self.layout.tiles.lanes)
        matrix = np.empty((len(outputs), self.factors.shape[1]), self.kind.dtype)
        words, factors = _split_blocks(self.kind, matrix)
        for number, stream in enumerate(self._streams()):
            words[:, :, number :: self.layout.streams] = stream[panel, :, :, lane]
        factors[:] = self.factors[panel, :, :, lane]
        return matrix

    def columns(self, numbers: Int64s) -> Float32s:
        """As `Packed.columns`."""
        return dequantize(self.kind, self.blocks(numbers))

    def _streams(self) -> list[npt.NDArray[np.uint32]]:
        """Each is a view of (panels, blocks of a row, its words, lanes)."""
        panels, blocks, _, lanes = self.factors.shape
        ends = np.cumsum(count_words(self.kind, self.layout.streams)) * panels * blocks * lanes
        streams = np.split(self.words, ends[:-1])
        return [stream.reshape(panels, blocks, -1, lanes) for stream in streams]


def count_words(kind: BlockType, streams: int) -> list[int]:
    """Count the words that a block has in each of so many streams."""
    words = (kind.dtype.itemsize - kind.dtype["factors"].itemsize) // 4
    return [len(range(stream, words, streams)) for stream in range(streams)]


def count_factor_bytes(kind: BlockType) -> int:
    """Count the bytes that a block has in `QuantizedMatrix.factors`."""
    return kind.dtype.itemsize - 4 * sum(count_words(kind, 1))


def _split_blocks(
    kind: BlockType, matrix: Blocks
) -> tuple[npt.NDArray[np.uint32], npt.NDArray[np.float16]]:
    """Views of the words and the factors. Those are the first or the last field of a block."""
    raw, size = matrix[:, :, np.newaxis].view(np.uint8), count_factor_bytes(kind)
    if kind.dtype[0] == kind.dtype["factors"]:
        factors, words = np.dsplit(raw, [size])
    else:
        words, factors = np.dsplit(raw, [-size])
    return words.view(np.uint32), factors.view(np.float16)


def _by_panel(values: npt.NDArray[Any], lanes: int) -> npt.NDArray[Any]:
    return values.reshape(-1, lanes, *values.shape[1:]).transpose(0, 2, 3, 1)
