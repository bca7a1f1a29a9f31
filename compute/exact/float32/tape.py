"""The operations that models are written in, with their gradients (reverse-mode differentiation).

Only what depends on a trained node is recorded. So inference runs the same code, and keeps nothing.
The order of the tape fixes the order in which gradients are added.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Protocol

import numpy as np
import numpy.typing as npt

from compute.exact.float32.kernels import Kernels, Packed
from compute.exact.float32.relative import RelativeAttention
from compute.exact.quantize import Float32s
from compute.exact.quantized import reference as quantized
from compute.exact.quantized.matrix import QuantizedMatrix
from p2p_aios.errors import invariant

FrozenMatrix = Packed | QuantizedMatrix

_quietly: Final = np.errstate(all="ignore")
"""An overflow shows in the result, which the caller checks."""


@dataclass(slots=True, eq=False)
class Node:
    """A constant, a parameter, or the result of an operation."""

    value: Float32s
    is_trained: bool = False
    """Whether it is a parameter, or depends on one."""
    gradient: Float32s | None = None
    """Of a parameter: the sum over all backward passes. Nodes may share it, so do not change it."""


_Input = tuple[Node, Callable[[Float32s], Float32s]]
"""An input of an operation, and how its gradient follows from `g`, that of the result."""


class Operations(Protocol):
    """What the layers of a network are written in. A `Tape` runs it, and a `Recorder` notes it."""

    def linear(self, x: Node, weight: Node) -> Node: ...

    def frozen_linear(
        self, x: Node, parts: Sequence[FrozenMatrix], bias: Float32s | None
    ) -> Node: ...

    def add_linear(self, total: Node, columns: slice, x: Node, weight: Node) -> Node: ...

    def add(self, a: Node, b: Node) -> Node: ...

    def norm(self, x: Node, gain: Float32s, bias: Float32s | None, epsilon: float) -> Node: ...

    def norm_heads(self, x: Node, columns: slice, gain: Float32s, epsilon: float) -> Node: ...

    def gelu(self, x: Node) -> Node: ...

    def swiglu(self, x: Node) -> Node: ...


class Tape:
    """Values are matrices with a row for each example or token. `Kernels` describes the steps."""

    def __init__(self, kernels: Kernels) -> None:
        self._kernels = kernels
        self._steps: list[tuple[Node, list[_Input]]] = []

    @_quietly
    def backward(self, result: Node, gradient: Float32s) -> None:
        """Pass the gradient of a result on to the parameters. It empties the tape."""
        _accumulate(result, gradient)
        while self._steps:
            node, inputs = self._steps.pop()
            if node.gradient is not None:
                for source, derive in inputs:
                    _accumulate(source, derive(node.gradient))

    def linear(self, x: Node, weight: Node, bias: Node | None = None) -> Node:
        """x · weightᵀ + bias. weight: (outputs, inputs)."""
        kernels = self._kernels
        inputs: list[_Input] = [
            (x, lambda g: kernels.matmul(g, weight.value)),
            (weight, lambda g: kernels.matmul(g.T, x.value)),
        ]
        if bias:
            inputs.append((bias, lambda g: kernels.sum_rows(g, [len(g)])[0]))
        y = kernels.matmul(x.value, weight.value.T, bias.value if bias else None)
        return self._record(y, *inputs)

    def frozen_linear(self, x: Node, parts: Sequence[FrozenMatrix], bias: Float32s | None) -> Node:
        """x · matrix + bias. parts: runs of the matrix's columns, each (inputs, outputs).

        Only a GGUF file has several parts, or quantized ones. Those are multiplied in numpy.
        """
        matmul, matrix = self._kernels.matmul, parts[0]
        if len(parts) == 1 and isinstance(matrix, Packed):
            return self._record(matmul(x.value, matrix, bias), (x, lambda g: matmul(g, matrix.T)))
        invariant(not x.is_trained, "a GGUF file is not trained")
        ends = np.cumsum([part.shape[1] for part in parts])
        biases = np.split(np.zeros(ends[-1], np.float32) if bias is None else bias, ends[:-1])
        return Node(np.hstack(list(map(partial(self._multiply, x.value), parts, biases))))

    def add_linear(self, total: Node, columns: slice, x: Node, weight: Node) -> Node:
        """Adds x · weightᵀ to some columns. It overwrites `total`, which nothing else may use."""
        kernels = self._kernels
        kernels.add_product(total.value[:, columns], x.value, weight.value.T)
        return self._record(
            total.value,
            (total, lambda g: g),
            (x, lambda g: kernels.matmul(g[:, columns], weight.value)),
            (weight, lambda g: kernels.matmul(x.value.T, g[:, columns]).T.copy()),
        )

    @_quietly
    def add(self, a: Node, b: Node) -> Node:
        return self._record(a.value + b.value, (a, lambda g: g), (b, lambda g: g))

    @_quietly
    def scale(self, x: Node, factors: Float32s | float) -> Node:
        """Multiplies by constants, such as the mask of dropout."""
        narrow = np.asarray(factors, np.float32)
        return self._record(x.value * narrow, (x, lambda g: g * narrow))

    @_quietly
    def means(self, x: Node, lengths: Sequence[int]) -> Node:
        """Of each run of so many rows."""
        counts = np.array(lengths, np.float32)[:, np.newaxis]
        y = self._kernels.sum_rows(x.value, lengths) / counts
        return self._record(y, (x, lambda g: np.repeat(g / counts, lengths, axis=0)))

    def norm(self, x: Node, gain: Float32s, bias: Float32s | None, epsilon: float) -> Node:
        """A layer norm, or without a bias an RMS norm."""
        kernels, is_centered = self._kernels, bias is not None
        return self._record(
            kernels.norm(x.value, gain, bias, epsilon),
            (x, lambda g: kernels.norm_gradient(x.value, g, gain, is_centered, epsilon)),
        )

    def norm_heads(self, x: Node, columns: slice, gain: Float32s, epsilon: float) -> Node:
        """An RMS norm of each head in these columns. gain: (head_width,)."""
        kernels, heads = self._kernels, x.value[:, columns].reshape(-1, len(gain))

        def with_heads(whole: Float32s, own: Float32s) -> Float32s:
            result = whole.copy()
            result[:, columns] = own.reshape(len(whole), -1)
            return result

        def derive(g: Float32s) -> Float32s:
            own = g[:, columns].reshape(heads.shape)
            return with_heads(g, kernels.norm_gradient(heads, own, gain, False, epsilon))

        y = with_heads(x.value, kernels.norm(heads, gain, None, epsilon))
        return self._record(y, (x, derive))

    def relu(self, x: Node) -> Node:
        derive = partial(self._kernels.relu_gradient, x.value)
        return self._record(self._kernels.relu(x.value), (x, derive))

    def gelu(self, x: Node) -> Node:
        derive = partial(self._kernels.gelu_gradient, x.value)
        return self._record(self._kernels.gelu(x.value), (x, derive))

    def swiglu(self, x: Node) -> Node:
        derive = partial(self._kernels.swiglu_gradient, x.value)
        return self._record(self._kernels.swiglu(x.value), (x, derive))

    def rotate(self, x: Node, heads: int, cos: Float32s, sin: Float32s) -> Node:
        """Rotary positions for the first heads. It overwrites x, which nothing else may use."""
        kernels, columns = self._kernels, heads * 2 * cos.shape[1]

        def derive(g: Float32s) -> Float32s:
            turned = g.copy()
            kernels.rotate(turned[:, :columns], cos, -sin)
            return turned

        kernels.rotate(x.value[:, :columns], cos, sin)
        return self._record(x.value, (x, derive))

    def attention(
        self, x: Node, lengths: Sequence[int], heads: int, head_width: int, is_causal: bool = False
    ) -> Node:
        """x: so many heads of queries, and then the keys and the values, side by side."""
        kernels, (q, k, v) = self._kernels, split_heads(x.value, heads * head_width)
        return self._record(
            kernels.attention(q, k, v, lengths, head_width, is_causal),
            (x, lambda g: kernels.attention_gradient(q, k, v, g, lengths, head_width, is_causal)),
        )

    @_quietly
    def relative_attention(
        self, x: Node, lengths: Sequence[int], head_width: int, biases: Float32s
    ) -> Node:
        """As `attention`, with the biases of a `RelativeAttention`."""
        relative = RelativeAttention(self._kernels, lengths, head_width, biases)
        q, k, v = split_heads(x.value, len(biases) * head_width)
        return self._record(relative.attend(q, k, v), (x, partial(relative.gradient, q, k, v)))

    @_quietly
    def _multiply(self, x: Float32s, matrix: FrozenMatrix, bias: Float32s) -> Float32s:
        if isinstance(matrix, Packed):
            return self._kernels.matmul(x, matrix, bias)
        return bias + quantized.multiply(x, matrix.kind, matrix.blocks(np.arange(len(bias))))

    def _record(self, value: Float32s, *inputs: _Input) -> Node:
        trained = [(node, derive) for node, derive in inputs if node.is_trained]
        result = Node(value, is_trained=bool(trained))
        if trained:
            self._steps.append((result, trained))
        return result


def constant(values: npt.NDArray[Any]) -> Node:
    return Node(values.astype(np.float32))


def split_heads(x: Float32s, query_width: int) -> tuple[Float32s, Float32s, Float32s]:
    """Views of the queries, keys and values that stand side by side."""
    first_value = (query_width + x.shape[1]) // 2
    return x[:, :query_width], x[:, query_width:first_value], x[:, first_value:]


def _accumulate(node: Node, gradient: Float32s) -> None:
    node.gradient = gradient if node.gradient is None else node.gradient + gradient
