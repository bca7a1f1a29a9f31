"""A decoder as a list of shared operations, which the file of its architecture writes.

All else follows from this list: the tensors that a model must have, what its cache holds, the work
of a token, and the oldest version of the exact pass that runs it. `planned` runs it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from math import prod
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar

import numpy as np

from compute.exact.float32.cached import Attention, CacheLayout, KeyHeads
from compute.exact.float32.decoding import DecoderOperations, DeltaRule, Gate
from compute.exact.float32.tape import Node
from compute.exact.quantize import Float32s, Int64s
from compute.exact.transformer.architecture import (
    INNER_MAX,
    ROPE_DIVISORS,
    Architecture,
    Rope,
    check_range,
    unsupported,
)
from p2p_aios.errors import invariant

if TYPE_CHECKING:
    from compute.exact.transformer.frozen import Adapters, FrozenLinear, FrozenReader

WORDS: Final = "model.embed_tokens"
OUTPUTS_MAX: Final = 4 * INNER_MAX
"""Of a linear map within the layers."""
EXPERTS_MAX: Final = 1 << 15
"""In all layers together."""
USED_MAX: Final = 32
"""Experts for one token. Each takes memory for all rows of a step."""
Shapes = Mapping[str, tuple[int, ...]]
_T = TypeVar("_T", covariant=True)


@dataclass(frozen=True, slots=True)
class Weight[T]:
    """What a network makes of some tensors when it loads."""

    number: int
    read: Callable[["FrozenReader"], T]


@dataclass(frozen=True, slots=True, eq=False)
class Value:
    """A row of floats for each token."""

    width: int
    calculate: Callable[["Run"], Node]


class Run(Protocol):
    """One pass through a plan."""

    operations: DecoderOperations
    adapters: "Adapters"

    def __getitem__(self, value: Value, /) -> Node:
        """An earlier result."""

    def weight(self, weight: Weight[_T], /) -> _T: ...

    def table(self, number: int, /) -> Node:
        """The tokens' rows in one of `Plan.tables`."""

    def turns(self, number: int, /) -> Node:
        """The cosines and sines of the tokens' angles by one of `Plan.ropes`."""


class Plan:
    """Its methods are the `DecoderOperations`, with the names of tensors in place of weights.

    Tensors have the names that transformers gives them. Raises Invalid(`pretrained_unsupported`).
    """

    def __init__(self, sizes: Architecture, gain_offset: float = 0.0) -> None:
        """gain_offset: what the file has subtracted from the gains of its norms."""
        self.sizes, self._gain_offset = sizes, gain_offset
        self.shapes: dict[str, tuple[int, ...]] = {}
        self.weights: list[Weight[Any]] = []
        self.stages: list[list[Value]] = [[]]
        """What precedes the layers, each layer, and the head. Each ends with its result."""
        self.tables: list[Weight[FrozenLinear]] = []
        self.ropes: list[tuple[Rope, int]] = []
        """Each with the width that it rotates."""
        self.idle_parameters = 0
        """Those that one token does not need: other experts, and other rows of a table."""
        self.is_extended = False
        """Whether it has an operation that versions 2 and 3 of the pass lack."""
        self._cached: list[KeyHeads] = []
        self._state_size = self._experts = 0

    @property
    def cache_layout(self) -> CacheLayout:
        type_name = "F16" if self.sizes.is_gguf else "F32"
        return CacheLayout(tuple(self._cached), type_name, self._state_size)

    def declare(self, shapes: Shapes, read: Callable[["FrozenReader"], _T]) -> Weight[_T]:
        """Ask for these tensors, and say what to make of them."""
        self.shapes.update(shapes)
        self.weights.append(weight := Weight(len(self.weights), read))
        return weight

    def vector(self, name: str, width: int) -> Weight[Float32s]:
        return self.declare({name: (width,)}, lambda read: read.array(name))

    def constant(self, value: float, width: int) -> Weight[Float32s]:
        return self.declare({}, lambda _: np.full(width, value, np.float32))

    def gain(self, name: str, width: int) -> Weight[Float32s]:
        """That of an RMS norm."""
        tensor, offset = f"{name}.weight", self._gain_offset
        if not offset:
            return self.vector(tensor, width)
        return self.declare({tensor: (width,)}, lambda read: read.array(tensor) + offset)

    def embed(self, name: str = WORDS, width: int | None = None) -> Value:
        """Look the tokens up in a table, by default in that of the words."""
        number, width = len(self.tables), width or self.sizes.width
        self.tables.append(self._matrix(width, {name: self.sizes.vocabulary}))
        if name != WORDS:
            self.idle_parameters += self.sizes.vocabulary * width
            self.is_extended = True
        return self._add(width, lambda run: run.table(number))

    def layers(self) -> Iterator[tuple[int, str]]:
        """Begin each layer, and give its number and the beginning of its tensors' names."""
        for number in range(self.sizes.layers):
            self.stages.append([])
            yield number, f"model.layers.{number}"

    def logits(self, x: Value) -> Value:
        """Begin the head: the last norm, and a logit for each token."""
        invariant(x is self.stages[-1][-1], "the head follows the last layer")
        self.stages.append([])
        normed = self.norm(x, "model.norm")
        name = "lm_head" if self.sizes.has_own_output else WORDS
        return self._multiply(normed, {name: self.sizes.vocabulary}, has_bias=False)

    def linear(self, x: Value, outputs: Mapping[str, int], has_bias: bool = False) -> Value:
        """Apply several linear maps, each with its number of outputs. They stand side by side."""
        check_range("widest layer", sum(outputs.values()), 1, OUTPUTS_MAX)
        return self._multiply(x, outputs, has_bias)

    def norm(self, x: Value, gain: str | Weight[Float32s]) -> Value:
        """An RMS norm. gain: its name will do."""
        own = self.gain(gain, x.width) if isinstance(gain, str) else gain
        epsilon = self.sizes.epsilon
        return self._add(
            x.width, lambda run: run.operations.norm(run[x], run.weight(own), None, epsilon)
        )

    def norm_heads(
        self, x: Value, columns: slice, gain: Weight[Float32s], epsilon: float | None = None
    ) -> Value:
        """An RMS norm of each head in these columns. Nothing else may use x."""
        own = epsilon or self.sizes.epsilon
        return self._add(
            x.width, lambda run: run.operations.norm_heads(run[x], columns, run.weight(gain), own)
        )

    def add(self, a: Value, b: Value) -> Value:
        return self._add(a.width, lambda run: run.operations.add(run[a], run[b]))

    def swiglu(self, x: Value) -> Value:
        return self._add(x.width // 2, lambda run: run.operations.swiglu(run[x]))

    def attend(
        self,
        x: Value,
        heads: KeyHeads,
        rope: Rope | None,
        *,
        scale: float | None = None,
        window: int = 0,
        limit: float = 0.0,
        shared_layer: int | None = None,
    ) -> Value:
        """The options are those of `Attention`.

        shared_layer: x has only queries, and uses the keys and values of this attending layer.
        """
        has_keys = shared_layer is None
        layer = len(self._cached) if shared_layer is None else shared_layer
        self._cached += [heads] if has_keys else []
        width = x.width - 2 * prod(heads) if has_keys else x.width
        if width % prod(heads):
            raise unsupported(f"its heads cannot share {heads.number} heads of keys")
        how = Attention(layer, has_keys, True, scale, window, limit)
        self.is_extended |= how != Attention(layer)
        turns = self._turns(rope, heads.width) if rope else None

        def attend(run: Run) -> Node:
            return run.operations.attend(run[x], None if turns is None else run.turns(turns), how)

        return self._add(width, attend)

    def columns(self, x: Value, first: int, width: int) -> Value:
        own = slice(first, first + width)
        return self._extend(width, lambda run: run.operations.columns(run[x], own))

    def pick(self, x: Value, columns: Int64s) -> Value:
        return self._extend(len(columns), lambda run: run.operations.pick(run[x], columns))

    def scale(self, x: Value, factor: float | Weight[Float32s]) -> Value:
        """factor: a number, or a tensor with one."""

        def scale(run: Run) -> Node:
            number = float(run.weight(factor)[0]) if isinstance(factor, Weight) else factor
            return run.operations.scale(run[x], number)

        return self._extend(x.width, scale)

    def soft_cap(self, x: Value, limit: float) -> Value:
        return self._extend(x.width, lambda run: run.operations.soft_cap(run[x], limit))

    def gate(self, formula: Gate, gate: Value, up: Value) -> Value:
        return self._extend(up.width, lambda run: run.operations.gate(formula, run[gate], run[up]))

    def mix_experts(
        self,
        x: Value,
        logits: Value,
        at: str,
        *,
        inner: int,
        used: int,
        formula: Gate,
        scales: Weight[Float32s] | None = None,
    ) -> Value:
        """Each logit has an expert: a gated feed-forward network with this inner width."""
        self._experts += logits.width
        check_range("number of experts in all layers", self._experts, 1, EXPERTS_MAX)
        check_range("number of experts for a token", used, 1, min(logits.width, USED_MAX))
        maps = [
            (
                self._matrix(x.width, {f"{stem}.gate_proj": inner, f"{stem}.up_proj": inner}),
                self._matrix(inner, {f"{stem}.down_proj": x.width}),
            )
            for stem in (f"{at}.{number}" for number in range(logits.width))
        ]
        self.idle_parameters += (logits.width - used) * 3 * inner * x.width
        factors = scales or self.constant(1, logits.width)

        def mix(run: Run) -> Node:
            parts = [
                partial(_apply_expert, formula, run.weight(up), run.weight(down))
                for up, down in maps
            ]
            return run.operations.mix_experts(run[x], run[logits], parts, run.weight(factors), used)

        return self._extend(x.width, mix)

    def convolve(self, x: Value, name: str, tokens: int) -> Value:
        shapes, held = {name: (x.width, tokens)}, self._hold(tokens * x.width)
        taps = self.declare(shapes, lambda read: read.array(name).T.copy())
        return self._extend(
            x.width, lambda run: run.operations.convolve(run[x], run.weight(taps), held)
        )

    def recur(self, x: Value, gates: Value, rule: Weight[DeltaRule], shape: Sequence[int]) -> Value:
        """shape: the rule's heads, the width of a key, and that of a value."""
        (heads, _, value_width), held = shape, self._hold(prod(shape))
        return self._extend(
            heads * value_width,
            lambda run: run.operations.recur(run[x], run[gates], run.weight(rule), held),
        )

    def _multiply(self, x: Value, outputs: Mapping[str, int], has_bias: bool) -> Value:
        matrix = self._matrix(x.width, outputs, has_bias)
        return self._add(
            sum(outputs.values()),
            lambda run: run.weight(matrix)(run.operations, run[x], run.adapters),
        )

    def _matrix(
        self, inputs: int, outputs: Mapping[str, int], has_bias: bool = False
    ) -> Weight["FrozenLinear"]:
        check_range("longest row of a matrix", inputs, 1, INNER_MAX)
        shapes: dict[str, tuple[int, ...]] = {
            f"{name}.weight": (count, inputs) for name, count in outputs.items()
        }
        if has_bias:
            shapes |= {f"{name}.bias": (count,) for name, count in outputs.items()}
        return self.declare(shapes, lambda read: read.linear(*outputs, has_bias=has_bias))

    def _turns(self, rope: Rope, head_width: int) -> int:
        rope.check(head_width)
        key = rope, rope.width or head_width
        self.is_extended |= rope.is_extended or key[1] != head_width
        if rope.has_divisors:
            self.shapes[ROPE_DIVISORS] = (key[1] // 2,)
        if key not in self.ropes:
            self.ropes.append(key)
        return self.ropes.index(key)

    def _hold(self, size: int) -> int:
        """Find a place among the recurrent states."""
        self._state_size += size
        return self._state_size - size

    def _extend(self, width: int, calculate: Callable[[Run], Node]) -> Value:
        self.is_extended = True
        return self._add(width, calculate)

    def _add(self, width: int, calculate: Callable[[Run], Node]) -> Value:
        self.stages[-1].append(value := Value(width, calculate))
        return value


def _apply_expert(
    formula: Gate, up: "FrozenLinear", down: "FrozenLinear", operations: DecoderOperations, x: Node
) -> Node:
    both = up(operations, x)
    gate, values = (operations.columns(both, columns) for columns in up.places.values())
    return down(operations, operations.gate(formula, gate, values))
