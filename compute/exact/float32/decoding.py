"""The operations that decoders are written in, and the definition of their every bit, in numpy.

`Operations` has those that a training can follow. The others serve only inference, and run in
compiled steps, which are tested against a `DecoderTape`.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import numpy as np

from compute.exact.float32 import formulas, reference
from compute.exact.float32.cached import Attention, CachedPiece, CacheLayout
from compute.exact.float32.formulas import Values, fma
from compute.exact.float32.kernels import CHAINS, SUM_BLOCK, Kernels
from compute.exact.float32.tape import Node, Operations, Tape
from compute.exact.quantize import Float32s, Int64s
from p2p_aios.errors import require

STATE_MIN: Final = 1e-30
"""A smaller value of a recurrent state becomes zero, before it can become subnormal."""
Gate = Callable[[Values, Values], Values]
"""`swiglu`, `geglu` or `glu` of the `formulas`."""
Expert = Callable[["DecoderOperations", Node], Node]
"""It treats each row by itself."""

_quietly: Final = np.errstate(all="ignore")


@dataclass(frozen=True, slots=True)
class DeltaRule:
    """The heads of a Gated DeltaNet (Yang et al. 2024, arXiv:2412.06464)."""

    key_width: int
    value_width: int
    """A multiple of CHAINS."""
    key_heads: Int64s
    """For each head of values, the head of queries and keys that it uses."""
    rates: Float32s
    """At most 0. A head's state decays by exp(rate × softplus(its second gate + bias))."""
    biases: Float32s

    @property
    def heads(self) -> int:
        return len(self.key_heads)

    @property
    def state_size(self) -> int:
        return self.heads * self.key_width * self.value_width


class DecoderOperations(Operations, Protocol):
    """A `DecoderTape` runs them, and a `Recorder` notes them."""

    def columns(self, x: Node, columns: slice) -> Node:
        """A view, which follows what later overwrites x."""

    def pick(self, x: Node, columns: Int64s) -> Node:
        """A copy of these columns, in this order."""

    def scale(self, x: Node, factor: float, /) -> Node: ...

    def soft_cap(self, x: Node, limit: float) -> Node: ...

    def gate(self, formula: Gate, gate: Node, up: Node) -> Node: ...

    def attend(self, x: Node, turns: Node | None, how: Attention) -> Node:
        """Rotate queries and keys, extend the caches, and attend to them. It overwrites x.

        x: as in `Tape.attention`, or only the queries. turns: the cosines and then the sines of the
        angles for the first values of each head. None rotates nothing.
        """

    def mix_experts(
        self, x: Node, logits: Node, parts: Sequence[Expert], scales: Float32s, used: int
    ) -> Node:
        """Give each row to the experts with the largest logits, and add their results.

        Of equal logits, the earlier expert's counts as larger. A share is the softmax among the
        chosen, times the expert's scale. The sum begins with the largest logit.
        """

    def convolve(self, x: Node, taps: Float32s, held: int) -> Node:
        """The SiLU of a causal convolution of each column. taps: (tokens, columns), oldest first.

        held: where its state begins among those of the cache. It has the size of the taps.
        """

    def recur(self, x: Node, gates: Node, rule: DeltaRule, held: int) -> Node:
        """Apply the gated delta rule, token by token: a form in chunks would round differently.

        x: queries, keys and values. gates: for all heads the logit of the share by which a value
        is learned, and then for all the input of their decay. held: as in `convolve`.
        """


class DecoderTape(Tape):
    """The `DecoderOperations` for sequences that follow each other. No gradient passes a cache."""

    def __init__(
        self,
        tape: Tape,
        layout: CacheLayout,
        lengths: Sequence[int],
        pieces: Sequence[CachedPiece] = (),
    ) -> None:
        """It records on this tape. pieces: one for each sequence. Only a Llama can do without."""
        self._kernels, self._steps = tape._kernels, tape._steps
        self._layout, self._lengths, self._pieces = layout, lengths, pieces

    def columns(self, x: Node, columns: slice) -> Node:
        return Node(x.value[:, columns])

    def pick(self, x: Node, columns: Int64s) -> Node:
        return Node(x.value.take(columns, axis=1))

    @_quietly
    def soft_cap(self, x: Node, limit: float) -> Node:
        return Node(formulas.soft_cap(x.value, np.float32(limit)))

    @_quietly
    def gate(self, formula: Gate, gate: Node, up: Node) -> Node:
        return Node(formula(gate.value, up.value))

    def attend(self, x: Node, turns: Node | None, how: Attention) -> Node:
        key_heads, width = self._layout.layers[how.layer]
        key_width = key_heads * width if how.has_keys else 0
        query_width = x.value.shape[1] - 2 * key_width
        if turns is not None:
            x = self._rotate_heads(x, (query_width + key_width) // width, width, turns.value)
        if not self._pieces:
            return self.attention(x, self._lengths, query_width // width, width, how.is_causal)
        attended = []
        for piece, rows in self._split(x):
            q, k, v = np.hsplit(rows, [query_width, query_width + key_width])
            if how.has_keys:
                piece.heads.write(how.layer, piece.place, k, v)
            k, v = piece.heads.read(how.layer, piece.place + piece.length)
            if how.scale is None and not how.window and not how.limit:
                attended.append(self._kernels.attention(q, k, v, [len(q)], width, is_causal=True))
            else:
                attended.append(_attend_in_window(self._kernels, q, k, v, width, how))
        return Node(np.concatenate(attended))

    @_quietly
    def mix_experts(
        self, x: Node, logits: Node, parts: Sequence[Expert], scales: Float32s, used: int
    ) -> Node:
        chosen = np.argsort(-logits.value, axis=1, kind="stable")[:, :used]
        shares, _ = self._kernels.softmax(np.take_along_axis(logits.value, chosen, axis=1))
        shares = shares * scales[chosen] + reference.row_sums(logits.value - logits.value)
        results = np.empty((*chosen.shape, x.value.shape[1]), np.float32)
        for expert in np.unique(chosen):
            rows, ranks = np.nonzero(chosen == expert)
            results[rows, ranks] = parts[expert](self, Node(x.value[rows])).value
        total = np.zeros_like(x.value)
        for rank in range(used):
            total = fma(results[:, rank], shares[:, rank, np.newaxis], total)
        return Node(total)

    @_quietly
    def convolve(self, x: Node, taps: Float32s, held: int) -> Node:
        y, window = np.zeros_like(x.value), len(taps)
        for row, place, state in self._walk(held, taps.size):
            inputs = state.reshape(taps.shape)
            inputs[place % window] = x.value[row]
            for number, tap in enumerate(taps, place + 1):
                y[row] = fma(inputs[number % window], tap, y[row])
        return Node(y * formulas.sigmoid(y))

    @_quietly
    def recur(self, x: Node, gates: Node, rule: DeltaRule, held: int) -> Node:
        y = np.empty((len(x.value), rule.heads * rule.value_width), np.float32)
        keys_width = (x.value.shape[1] - y.shape[1]) // 2
        learned, fading = np.hsplit(gates.value, 2)
        shares = formulas.sigmoid(learned)
        decays = formulas.exp(formulas.softplus(fading + rule.biases) * rule.rates)
        for row, _, state in self._walk(held, rule.state_size):
            queries, keys, values = np.split(x.value[row], [keys_width, 2 * keys_width])
            q, k = (own.reshape(-1, rule.key_width)[rule.key_heads] for own in (queries, keys))
            lines = state.reshape(rule.heads, -1, rule.key_width, CHAINS)
            decay, share = decays[row].reshape(-1, 1, 1), shares[row].reshape(-1, 1, 1)
            change = (values.reshape(rule.heads, -1, CHAINS) - _recall(lines, k) * decay) * share
            faded = lines * decay[..., np.newaxis]
            changed = fma(change[:, :, np.newaxis], k[:, np.newaxis, :, np.newaxis], faded)
            lines[:] = formulas.cut_off(changed, STATE_MIN)
            y[row] = _recall(lines, q).ravel()
        return Node(y)

    def _rotate_heads(self, x: Node, heads: int, width: int, turns: Float32s) -> Node:
        cos, sin = np.hsplit(turns, 2)
        if turns.shape[1] == width:
            return self.rotate(x, heads, cos, sin)
        for first in range(0, heads * width, width):
            self._kernels.rotate(x.value[:, first : first + turns.shape[1]], cos, sin)
        return x

    def _split(self, x: Node) -> Iterator[tuple[CachedPiece, Float32s]]:
        return zip(
            self._pieces, np.split(x.value, np.cumsum(self._lengths[:-1], dtype=int)), strict=True
        )

    def _walk(self, held: int, size: int) -> Iterator[tuple[int, int, Float32s]]:
        """Give each token's row, its place, and a layer's state. It also fills the checkpoints."""
        row, own = 0, slice(held, held + size)
        for _, first, length, states, checkpoint in self._pieces:
            state = require(states, "a recurrent network has states")[own]
            for place in range(first, first + length):
                yield row, place, state
                row += 1
                if checkpoint and checkpoint.place == place + 1:
                    checkpoint.states[own] = state


def _recall(lines: Float32s, keys: Float32s) -> Float32s:
    """Multiply each head's state by its key, in one chain. lines: (heads, vectors, key, CHAINS)."""
    total = np.zeros_like(lines[:, :, 0])
    for i in range(keys.shape[1]):
        total = fma(lines[:, :, i], keys[:, i, np.newaxis, np.newaxis], total)
    return total


@_quietly
def _attend_in_window(
    kernels: Kernels, q: Float32s, k: Float32s, v: Float32s, width: int, how: Attention
) -> Float32s:
    """The softmax begins with the window, and the sum of values with the window's SUM_BLOCK."""
    y, group = np.empty_like(q), q.shape[1] // k.shape[1]
    scale = 1 / math.sqrt(width) if how.scale is None else how.scale
    for row, end in enumerate(range(len(k) - len(q) + 1, len(k) + 1)):
        hidden = max(0, end - how.window) if how.window else 0
        start = hidden - hidden % SUM_BLOCK
        for first in range(0, k.shape[1], width):
            head, heads = slice(first, first + width), slice(group * first, group * (first + width))
            scores = kernels.matmul(q[row, heads].reshape(group, width), k[hidden:end, head].T)
            if how.limit:
                scores = formulas.soft_cap(scores, np.float32(how.limit))
            weights, _ = reference.scaled_softmax(scores, scale, True)
            weights = np.pad(weights, ((0, 0), (hidden - start, 0)))
            y[row, heads] = kernels.matmul(weights, v[start:end, head]).ravel()
    return y
