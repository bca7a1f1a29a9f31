"""The inner loops of operators. `reference` defines their bits, and `compiled` repeats them."""

from typing import Final, Literal, Protocol, TypeAlias

from compute.exact.float32.kernels import Packed
from compute.exact.graph.form import Tensor

Function: TypeAlias = Literal["factor", "relu", "sigmoid", "tanh", "erf", "gelu"]
"""The names in `functions`."""
STRIP_VALUES: Final = 1 << 17
"""A product of octets may copy so many values of its windows at a time, or else one window."""


class OctetWeights(Protocol):
    """A right factor of int8 or uint8, less its zero points."""

    def multiply(self, x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor) -> Tensor:
        """Give int32: row i is the sum of (x[starts[i] + taps[t]] - zeros[i]) · w[t] over all t.

        x: a matrix of int8 or uint8. zeros: of the same type. starts: at least one.
        """


class Loops(Protocol):
    """Arrays are float32, with any strides, unless said otherwise. No loop charges a meter."""

    IS_COMPILED: bool

    def apply(self, function: Function, x: Tensor) -> Tensor:
        """Calculate a function of each value."""

    def clip(self, x: Tensor, low: float, high: float) -> Tensor:
        """Calculate `functions.clip` of each value."""

    def sum(self, x: Tensor) -> Tensor:
        """Add up each row of a matrix, in 16 chains."""

    def softmax(self, x: Tensor) -> Tensor:
        """Calculate it for each row of a matrix. Masks may be -∞."""

    def norm(self, x: Tensor, gain: Tensor, bias: Tensor | None, epsilon: float) -> Tensor:
        """Normalize each row of a matrix, as `Kernels.norm`."""

    def pack(self, b: Tensor, for_windows: bool = False) -> Tensor | Packed:
        """Lay out a right factor. That changes no result."""

    def matmul(self, a: Tensor, b: Tensor | Packed, bias: Tensor | None = None) -> Tensor:
        """Calculate bias + `functions.factor`(a) · b, as `Kernels.matmul`."""

    def matmul_windows(
        self, x: Tensor, starts: Tensor, runs: Tensor, b: Tensor | Packed, bias: Tensor
    ) -> Tensor:
        """Calculate `matmul` for a left factor that lies scattered over a contiguous vector x.

        Its row i consists of runs of one length, which begin at x[starts[i] + runs].
        """

    def matmul_stacks(self, a: Tensor, b: Tensor) -> Tensor:
        """Multiply `functions.factor` of matrices, which are stacked alike along two first axes."""

    def matmul_doubles(self, a: Tensor, b: Tensor) -> Tensor:
        """Multiply float64 matrices, stacked along one axis. Rounded terms are added in order."""

    def weigh_taps(self, x: Tensor, starts: Tensor, taps: Tensor, w: Tensor, b: Tensor) -> Tensor:
        """Convolve by channels: row i is b plus a chain of FMAs of x[starts[i] + taps[t]], w[t].

        It takes `functions.factor` of x.
        """

    def pack_octets(self, w: Tensor, zeros: Tensor) -> OctetWeights:
        """Lay out (taps, channels, columns) of int8 or uint8. zeros: (1 or channels, columns)."""

    def weigh_octets(
        self, x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor, w: Tensor
    ) -> Tensor:
        """Convolve by channels, as `OctetWeights.multiply`. w: (taps, channels) of int32."""

    def quantize(self, x: Tensor) -> tuple[Tensor, Tensor, Tensor]:
        """Round each row of a matrix to uint8. Also gives the rows' scales and zero points."""
