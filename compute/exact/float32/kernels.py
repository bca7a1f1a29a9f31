"""The calculations that models are built from, and the numbers that fix the order of their sums."""

from collections.abc import Callable, Sequence
from ctypes import addressof, c_char
from dataclasses import dataclass, replace
from math import prod
from typing import Any, Final, NamedTuple, Protocol, Self

import numpy as np
import numpy.typing as npt
from ml_dtypes import bfloat16

from compute.exact.quantize import Float32s, Int64s

SUM_BLOCK: Final = 384
"""A product sums so many terms at a time. One chain over a vocabulary would lose precision."""
CHAINS: Final = 16
"""A sum along a row is divided into so many chains, whatever the width of the registers."""
QUERY_BLOCK: Final = 48
"""The gradients of keys and values are added up for so many queries at a time."""
CACHE_LINE_BYTES: Final = 64
FLOAT_TYPES: Final[dict[str, Any]] = {"F32": np.float32, "F16": np.float16, "BF16": bfloat16}

Allocate = Callable[[tuple[int, ...], npt.DTypeLike], npt.NDArray[Any]]
"""Gives an array of this shape and type, as `aligned` does."""


@dataclass(frozen=True, slots=True)
class Packed:
    """A frozen matrix, laid out in the order in which a product reads its right factor."""

    panels: npt.NDArray[Any]
    """(panels, rows, columns of a panel), in 16 bits if that loses nothing, or else in float32."""
    shape: tuple[int, int]
    is_transposed: bool = False

    @classmethod
    def of(cls, matrix: npt.NDArray[Any], panel_width: int, allocate: Allocate | None) -> Self:
        """Lay out a matrix of float32, float16 or bfloat16."""
        if matrix.itemsize != 2:
            matrix = matrix.astype(np.float32, copy=False)
            if not np.bitwise_or.reduce(matrix.view(np.uint32), axis=None) & 0xFFFF:
                matrix = matrix.astype(bfloat16)
        rows, columns = matrix.shape
        whole, rest = divmod(columns, panel_width)
        shape = (-(-columns // panel_width), rows, panel_width)
        packed = cls((allocate or aligned)(shape, matrix.dtype), (rows, columns))
        # numpy copies its own types much faster than bfloat16.
        panels, matrix = (x.view(f"u{x.itemsize}") for x in (packed.panels, matrix))
        panels[:whole] = (
            matrix[:, : columns - rest].reshape(rows, whole, panel_width).swapaxes(0, 1)
        )
        panels[whole:, :, :rest] = matrix[:, columns - rest :]
        panels[whole:, :, rest:] = 0
        return packed

    @property
    def type_name(self) -> str:
        return next(name for name, kind in FLOAT_TYPES.items() if kind == self.panels.dtype)

    @property
    def T(self) -> Self:  # noqa: N802  As in numpy.
        """The transpose, which shares the memory."""
        return replace(self, shape=self.shape[::-1], is_transposed=not self.is_transposed)

    def columns(self, numbers: Int64s) -> Float32s:
        """Some columns of the matrix that was packed, each as a row."""
        panel, place = np.divmod(numbers, self.panels.shape[2])
        return self.panels[panel, :, place].astype(np.float32, copy=False)

    def unpack(self) -> Float32s:
        if self.is_transposed:
            return self.columns(np.arange(self.shape[0]))
        return self.T.unpack().T


class AdamStep(NamedTuple):
    """The factors of step t of AdamW with β = (0.9, 0.999). They are rounded to float32."""

    clip: float
    """Scales the gradient."""
    shrink: float
    """1 - learning rate × weight decay."""
    rate: float
    """Learning rate / (1 - 0.9^t)."""
    correction: float
    """1 / √(1 - 0.999^t)."""


class Kernels(Protocol):
    """The modules `reference` and `compiled` offer this, with the same bits.

    Arrays are matrices of float32, unless said otherwise, and may be views. In those that are
    changed in place, the values of a row are adjacent. `g` is the gradient of a step's result.

    What is calculated from an infinity or a NaN is never finite, so one check at the end of a pass
    finds an overflow. The bits of a NaN differ between processors, and must not be hashed.

    All raise as `modes.check_modes`.
    """

    INSTRUCTIONS: str
    """What it calculates with, such as "AVX2"."""

    def pack(self, b: npt.NDArray[Any], allocate: Allocate | None = None) -> Packed:
        """Prepare a frozen right factor of float32, float16 or bfloat16. It changes no result."""

    def matmul(self, a: Float32s, b: Float32s | Packed, bias: Float32s | None = None) -> Float32s:
        """bias + a · b. bias: (columns,)."""

    def add_product(self, total: Float32s, a: Float32s, b: Float32s | Packed) -> None:
        """total += a · b. `total` shares no value with a factor."""

    def dot(self, a: Float32s, b: Float32s) -> float:
        """The sum of a × b, for two arrays of any one shape."""

    def sum_rows(self, x: Float32s, lengths: Sequence[int]) -> Float32s:
        """The sum of each run of so many rows: (runs, columns)."""

    def norm(self, x: Float32s, gain: Float32s, bias: Float32s | None, epsilon: float) -> Float32s:
        """The layer norm of each row, or without a bias its RMS norm. gain, bias: (columns,)."""

    def norm_gradient(
        self, x: Float32s, g: Float32s, gain: Float32s, is_centered: bool, epsilon: float
    ) -> Float32s:
        """The gradient of x. is_centered: whether it was a layer norm."""

    def relu(self, x: Float32s) -> Float32s: ...

    def relu_gradient(self, x: Float32s, g: Float32s) -> Float32s: ...

    def gelu(self, x: Float32s) -> Float32s: ...

    def gelu_gradient(self, x: Float32s, g: Float32s) -> Float32s: ...

    def swiglu(self, x: Float32s) -> Float32s:
        """SiLU of the left half of the columns, times the right half."""

    def swiglu_gradient(self, x: Float32s, g: Float32s) -> Float32s: ...

    def softmax(self, x: Float32s) -> tuple[Float32s, Float32s]:
        """The probabilities, and for each row the sum of exp(x - its largest x)."""

    def cross_entropy(self, logits: Float32s, labels: Int64s) -> tuple[Float32s, Float32s]:
        """The loss of each row, and the gradient of the sum of these losses."""

    def rotate(self, x: Float32s, cos: Float32s, sin: Float32s) -> None:
        """Apply rotary positions (RoPE) to all heads, in place. With -sin, it gives the gradient.

        cos, sin: (rows, half the width of a head).
        """

    def attention(
        self,
        q: Float32s,
        k: Float32s,
        v: Float32s,
        lengths: Sequence[int],
        head_width: int,
        is_causal: bool,
    ) -> Float32s:
        """Scaled dot-product attention within sequences that follow each other without padding.

        q, and the result: (sum of lengths, heads × head_width). k, v: (tokens, key heads ×
        head_width). If there are more keys than queries, the first sequence begins with so many
        cached tokens.
        """

    def attention_gradient(
        self,
        q: Float32s,
        k: Float32s,
        v: Float32s,
        g: Float32s,
        lengths: Sequence[int],
        head_width: int,
        is_causal: bool,
    ) -> Float32s:
        """The gradients of q, k and v, side by side. No token is cached."""

    def adamw(self, w: Float32s, m: Float32s, v: Float32s, g: Float32s, step: AdamStep) -> None:
        """Update weights and both moments in place. All are contiguous, and of any one shape."""


def aligned(
    shape: tuple[int, ...], dtype: npt.DTypeLike = np.float32, make: Any = np.empty
) -> npt.NDArray[Any]:
    """An array that begins with a cache line, so that few vectors straddle two."""
    room = make(prod(shape) * np.dtype(dtype).itemsize + CACHE_LINE_BYTES, np.uint8)
    address = addressof(c_char.from_buffer(room.data))  # `room.ctypes` is several times slower.
    return np.ndarray(shape, dtype, room, -address % CACHE_LINE_BYTES)
