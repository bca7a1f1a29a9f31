"""The loops of attention, for a block of queries at a time, so that memory grows with the length
and not with its square.

The heads of all sequences are numbered, head by head. A thread takes those from `first` to `end`.
"""

import math
from typing import Final

from compute.exact.float32.compiled.decorators import Lengths, Matrix, Panels, kernel
from compute.exact.float32.compiled.products import multiply
from compute.exact.float32.compiled.rows import softmax_row, sum_products
from compute.exact.float32.compiled.vectors import load, store
from compute.exact.float32.kernels import CHAINS, QUERY_BLOCK

FORWARD_BLOCK: Final = 2 * QUERY_BLOCK
"""Only the bits of gradients depend on the size of a block."""


@kernel
def attend(
    y: Matrix,
    q: Matrix,
    k: Matrix,
    v: Matrix,
    lengths: Lengths,
    width: int,
    is_causal: bool,
    first: int,
    end: int,
    zeros: Matrix,
    scores: Matrix,
    room: Panels,
) -> None:
    """zeros, scores: as wide as the longest sequence."""
    cached, group_size, scale = len(k) - len(q), q.shape[1] // k.shape[1], 1 / math.sqrt(width)
    stop = 0
    for sequence in range(len(lengths)):
        start, stop = stop, stop + lengths[sequence]
        first_key = cached + start if sequence else 0
        for head in range(q.shape[1] // width):
            if not first <= head * len(lengths) + sequence < end:
                continue
            group = head // group_size
            seen = slice(first_key, cached + stop), slice(group * width, (group + 1) * width)
            keys, values = k[seen], v[seen]
            for top in range(start, stop, FORWARD_BLOCK):
                bottom = min(top + FORWARD_BLOCK, stop)
                own = slice(top, bottom), slice(head * width, (head + 1) * width)
                count = cached + (bottom if is_causal else stop) - first_key
                least = cached + top + 1 - first_key if is_causal else count
                weights, result = scores[: bottom - top, :count], y[own]
                multiply(weights, zeros, q[own], keys[:count].T, room)
                for row in range(len(weights)):
                    softmax_row(weights[row], weights[row], min(least + row, count), scale)
                multiply(result, zeros, weights, values[:count], room)
                # A hidden value has the weight 0, which only changes a sum if it is not finite.
                if is_causal and math.isnan(sum_products(result[0], zeros[0])):
                    for row in range(len(weights)):
                        one, visible = slice(row, row + 1), slice(least + row)
                        multiply(result[one], zeros, weights[one, visible], values[visible], room)


@kernel
def attend_backward(
    dq: Matrix,
    dk: Matrix,
    dv: Matrix,
    q: Matrix,
    k: Matrix,
    v: Matrix,
    g: Matrix,
    lengths: Lengths,
    width: int,
    is_causal: bool,
    first: int,
    end: int,
    zeros: Matrix,
    scores: Matrix,
    d_scores: Matrix,
    room: Panels,
) -> None:
    """Here the key heads are numbered, since all heads of a group add to the same gradients."""
    group_size, scale = q.shape[1] // k.shape[1], 1 / math.sqrt(width)
    stop = 0
    for sequence in range(len(lengths)):
        start, stop = stop, stop + lengths[sequence]
        for head in range(q.shape[1] // width):
            group = head // group_size
            if not first <= group * len(lengths) + sequence < end:
                continue
            for top in range(start, stop, QUERY_BLOCK):
                bottom = min(top + QUERY_BLOCK, stop)
                count = (bottom if is_causal else stop) - start
                own = slice(top, bottom), slice(head * width, (head + 1) * width)
                seen = slice(start, start + count), slice(group * width, (group + 1) * width)
                weights, slopes = scores[: bottom - top, :count], d_scores[: bottom - top, :count]
                multiply(weights, zeros, q[own], k[seen].T, room)
                multiply(slopes, zeros, g[own], v[seen].T, room)
                for row in range(len(weights)):
                    weight, slope = weights[row], slopes[row]
                    softmax_row(
                        weight, weight, top + row + 1 - start if is_causal else count, scale
                    )
                    mean = sum_products(slope, weight)
                    for i in range(0, count, CHAINS):
                        store(slope, i, (load(slope, i) - mean) * load(weight, i) * scale)
                multiply(dq[own], zeros, slopes, k[seen], room)
                multiply(dk[seen], dk[seen], slopes.T, q[own], room)
                multiply(dv[seen], dv[seen], weights.T, g[own], room)
