"""Quantized weights in the order in which a product reads them. They take no more than in a file.

A *panel* has eight outputs, one for each lane of a vector. Their bytes are interleaved four at a
time, so that a vector holds the same *word* of eight blocks.
"""

from dataclasses import dataclass
from typing import Any, Final, Self

import numpy as np
import numpy.typing as npt

from compute.exact.float32.kernels import Allocate, aligned
from compute.exact.quantize import Float32s, Int64s
from compute.exact.quantized.blocks import Blocks, BlockType, dequantize

PANEL_OUTPUTS: Final = 8


@dataclass(frozen=True, slots=True)
class QuantizedMatrix:
    kind: BlockType
    words: npt.NDArray[np.uint32]
    """All of a block but its factors: (panels, blocks of a row, words, PANEL_OUTPUTS)."""
    factors: npt.NDArray[np.float16]
    """(panels, blocks of a row, 1 or 2, PANEL_OUTPUTS)."""
    shape: tuple[int, int]
    """(inputs, outputs), as of a right factor."""

    @classmethod
    def of(cls, kind: BlockType, matrix: Blocks, allocate: Allocate = aligned) -> Self:
        """Lay out the blocks of a file: (outputs, blocks of a row)."""
        outputs, blocks = matrix.shape
        if lacking := -outputs % PANEL_OUTPUTS:
            matrix = np.concatenate([matrix, np.zeros((lacking, blocks), kind.dtype)])
        words = _interleave(_words_of(kind, np.ascontiguousarray(matrix)), allocate)
        factors = _interleave(matrix["factors"], allocate)
        return cls(kind, words, factors, (blocks * kind.weights, outputs))

    @property
    def type_name(self) -> str:
        return self.kind.name

    def blocks(self, outputs: Int64s) -> Blocks:
        """Restore the file's blocks of these outputs."""
        panel, lane = np.divmod(outputs, PANEL_OUTPUTS)
        matrix = np.empty((len(outputs), self.words.shape[1]), self.kind.dtype)
        _words_of(self.kind, matrix)[:] = self.words[panel, :, :, lane]
        matrix["factors"] = self.factors[panel, :, :, lane]
        return matrix

    def columns(self, numbers: Int64s) -> Float32s:
        """As `Packed.columns`."""
        return dequantize(self.kind, self.blocks(numbers))


def count_words(kind: BlockType) -> int:
    """Count the words of a block."""
    return (kind.dtype.itemsize - kind.dtype["factors"].itemsize) // 4


def _words_of(kind: BlockType, matrix: Blocks) -> npt.NDArray[np.uint32]:
    """A view. The factors are the first or the last field of a block."""
    start = kind.dtype[0].itemsize if kind.dtype[0] == kind.dtype["factors"] else 0
    raw = matrix[:, :, np.newaxis].view(np.uint8)
    return raw[:, :, start : start + 4 * count_words(kind)].view(np.uint32)


def _interleave(values: npt.NDArray[Any], allocate: Allocate) -> npt.NDArray[Any]:
    by_panel = values.reshape(-1, PANEL_OUTPUTS, *values.shape[1:]).transpose(0, 2, 3, 1)
    panels = allocate(by_panel.shape, values.dtype)
    panels[:] = by_panel
    return panels
