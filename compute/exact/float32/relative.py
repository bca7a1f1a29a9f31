"""Attention whose scores get a frozen bias for the distance from the query to the key.

It is composed of `Kernels`, one head of one sequence at a time. It is never causal.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from compute.exact.float32.kernels import Kernels
from compute.exact.quantize import Float32s


@dataclass(frozen=True, slots=True)
class RelativeAttention:
    """q, k, v and g: (sum of lengths, heads × head_width)."""

    kernels: Kernels
    lengths: Sequence[int]
    head_width: int
    biases: Float32s
    """(heads, 2 × context - 1), by the key's position minus the query's. 0 is in the middle."""

    def attend(self, q: Float32s, k: Float32s, v: Float32s) -> Float32s:
        result = np.empty(q.shape, np.float32)
        for own, weights in self._weights(q, k):
            result[own] = self.kernels.matmul(weights, v[own])
        return result

    def gradient(self, q: Float32s, k: Float32s, v: Float32s, g: Float32s) -> Float32s:
        """The gradients of q, k and v, side by side."""
        matmul = self.kernels.matmul
        dq, dk, dv = (np.empty(q.shape, np.float32) for _ in range(3))
        for own, weights in self._weights(q, k):
            d_weights = matmul(g[own], v[own].T)
            means = self.kernels.sum_rows((d_weights * weights).T, [len(weights)]).T
            d_scores = (d_weights - means) * weights * self._scale
            dq[own] = matmul(d_scores, k[own])
            dk[own] = matmul(d_scores.T, q[own])
            dv[own] = matmul(weights.T, g[own])
        return np.hstack([dq, dk, dv])

    @property
    def _scale(self) -> np.float32:
        return np.float32(1 / np.sqrt(self.head_width))

    def _weights(self, q: Float32s, k: Float32s) -> Iterator[tuple[tuple[slice, slice], Float32s]]:
        """Where each head of each sequence is, and its weights: (queries, keys)."""
        middle, width, scale = self.biases.shape[1] // 2, self.head_width, self._scale
        for start, stop in pairwise(accumulate(self.lengths, initial=0)):
            length = stop - start
            near = self.biases[:, middle - length + 1 : middle + length]
            # The window of each query begins one place further left than that of the one before.
            for head, bias in enumerate(sliding_window_view(near, length, axis=1)[:, ::-1]):
                own = slice(start, stop), slice(head * width, (head + 1) * width)
                scores = self.kernels.matmul(q[own], k[own].T) * scale + bias
                yield own, self.kernels.softmax(scores)[0]
