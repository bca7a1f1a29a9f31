"""The network of every decoder since version 2: it loads the weights of a `Plan`, and runs it."""

from collections.abc import Callable, Iterable, Sequence
from copy import copy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Self, TypeVar, cast

import numpy as np

from compute.exact.architectures import plan_of
from compute.exact.float32.decoding import DecoderOperations, DecoderTape
from compute.exact.float32.kernels import Kernels
from compute.exact.float32.tape import Node, Tape
from compute.exact.quantize import Float32s, Float64s, Int64s
from compute.exact.quantized.layouts import PLAIN_LAYOUT, Layout
from compute.exact.transformer.architecture import ROPE_DIVISORS, Architecture, Rope, unsupported
from compute.exact.transformer.decoder import Caches, KeyValueCache, token_places
from compute.exact.transformer.frozen import (
    ADAPTER_TYPES,
    Adapters,
    Arranged,
    FrozenLinear,
    FrozenReader,
    constant_adapters,
)
from compute.exact.transformer.functions import cos_sin, rope_speeds
from compute.exact.transformer.layers import Tensors, Tokens
from compute.exact.transformer.lora import LoraFactors
from compute.exact.transformer.plan import Value, Weight

if TYPE_CHECKING:
    from compute.exact.steps.program import Program

_T = TypeVar("_T")


@dataclass(slots=True)
class _Run:
    """A `Run`."""

    operations: DecoderOperations
    weights: Sequence[Any]
    adapters: Adapters
    tables: Sequence[Node] = ()
    angles: Sequence[Node] = ()
    nodes: dict[Value, Node] = field(default_factory=dict)

    def __getitem__(self, value: Value) -> Node:
        return self.nodes[value]

    def weight(self, weight: Weight[_T]) -> _T:
        return cast(_T, self.weights[weight.number])

    def table(self, number: int) -> Node:
        return self.tables[number]

    def turns(self, number: int) -> Node:
        return self.angles[number]

    def calculate(self, values: Iterable[Value]) -> Node:
        """Gives the last of them."""
        for value in values:
            node = self.nodes[value] = value.calculate(self)
        return node


@dataclass(frozen=True, slots=True)
class _Programs:
    layers: "Program"
    head: "Program"


class PlannedNetwork:
    """A `DecoderNetwork`. A training calls `forward` and `head` with its own tape."""

    def __init__(
        self,
        architecture: Architecture,
        tensors: Tensors,
        kernels: Kernels,
        has_steps: Callable[[str], bool] = lambda _: False,
        layouts: Callable[[str], Layout] = lambda _: PLAIN_LAYOUT,
        arranged: Arranged | None = None,
    ) -> None:
        """Read the weights. Raises Invalid(`pretrained_unsupported`).

        has_steps: whether weights of this type may run in compiled steps, in place of a tape.
        layouts, arranged: as in `FrozenReader`.
        """
        self.architecture, self._kernels = architecture, kernels
        self._plan = plan = plan_of(architecture)
        arranged = {} if arranged is None else arranged
        read = FrozenReader(kernels, tensors, architecture.epsilon, layouts, arranged)
        self._speeds = [_read_speeds(tensors, rope, width) for rope, width in plan.ropes]
        self._weights = [weight.read(read) for weight in plan.weights]
        self._adapters: Adapters = {}
        self.type_names = sorted(read.type_names)
        """Of its matrices."""
        self._layout = plan.cache_layout
        self._needs_cache = architecture.is_gguf or plan.is_extended
        """Only the operations of version 2 have a form without one."""
        self._has_steps = has_steps
        self._programs: _Programs | None = None

    def __getstate__(self) -> dict[str, object]:
        """A copy records its own steps, because these have addresses of this process."""
        return self.__dict__ | {"_programs": None, "_plan": None}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.__dict__.update(state, _plan=plan_of(state["architecture"]))

    def embedded(self, sequences: Sequence[Tokens]) -> Float32s:
        """The tokens' rows in all tables, side by side."""
        tokens = np.concatenate(sequences)
        return np.hstack([table.weights[0].columns(tokens) for table in self._tables])

    def forward(
        self,
        tape: Tape,
        x: Node,
        lengths: Sequence[int],
        layers: range,
        adapters: Adapters,
        caches: Caches = (),
    ) -> Node:
        """As `Bert.forward`. Caches are only for inference: no gradient passes through them."""
        sized = zip(caches, lengths, strict=False)
        pieces = [cache.reserve(self._layout, length) for cache, length in sized]
        operations = DecoderTape(tape, self._layout, lengths, pieces)
        tables = [x] if len(self._tables) == 1 else list(map(Node, self._split(x.value)))
        angles = list(map(Node, self._turns(lengths, caches)))
        return self._pass_layers(_Run(operations, self._weights, adapters, tables, angles), layers)

    def head(self, tape: Tape, x: Node) -> Node:
        """The logits of what follows each token: (tokens, vocabulary)."""
        return self._pass_head(DecoderTape(tape, self._layout, ()), x, self._plan.stages[-1])

    def final_states(self, x: Float32s) -> Float32s:
        """Apply the last norm."""
        tape = DecoderTape(Tape(self._kernels), self._layout, ())
        return self._pass_head(tape, Node(x), self._plan.stages[-1][:1]).value

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._adapters = constant_adapters(factors)
        return other

    def run(
        self, x: Float32s, lengths: Sequence[int], layers: range, caches: Caches, unwanted: int = 0
    ) -> Float32s:
        if self._needs_cache and not caches:
            sequences = np.split(x, np.cumsum(lengths[:-1], dtype=int))
            states = [self.run(own, [len(own)], layers, [KeyValueCache()]) for own in sequences]
            return np.concatenate(states)
        has_own_caches = len(set(caches)) == len(lengths)
        is_whole = len(layers) == self.architecture.layers
        if has_own_caches and is_whole and (steps := self._find_steps()):
            sized = zip(caches, lengths, strict=True)
            pieces = [cache.reserve(self._layout, length) for cache, length in sized]
            inputs = [*self._split(x), *self._turns(lengths, caches)]
            return steps.layers.run(inputs, pieces, unwanted)
        tape = Tape(self._kernels)
        return self.forward(tape, Node(x), lengths, layers, self._adapters, caches).value

    def logits(self, x: Float32s) -> Float32s:
        steps = self._find_steps() if self._needs_cache else self._programs
        return steps.head.run([x]) if steps else self.head(Tape(self._kernels), Node(x)).value

    def cross_entropy(self, logits: Float32s, labels: Int64s) -> Float32s:
        return self._kernels.cross_entropy(logits, labels)[0]

    @property
    def token_bytes(self) -> int:
        return self._layout.token_bytes

    @property
    def _tables(self) -> list[FrozenLinear]:
        return [self._weights[table.number] for table in self._plan.tables]

    def _pass_layers(self, run: _Run, layers: range) -> Node:
        """Unless it begins with the first layer, the table of words stands for the one before."""
        stages, x = self._plan.stages, run.table(0)
        if layers.start == 0:
            x = run.calculate(stages[0])
        shared = dict(run.nodes)
        for number in layers:
            run.nodes = {stages[number][-1]: x} | shared
            x = run.calculate(stages[number + 1])
        return x

    def _pass_head(self, operations: DecoderOperations, x: Node, values: Sequence[Value]) -> Node:
        last_layer = self._plan.stages[-2]
        return _Run(operations, self._weights, {}, nodes={last_layer[-1]: x}).calculate(values)

    def _find_steps(self) -> _Programs | None:
        """They are recorded on first use, so a training or a scoring compiles none."""
        if self._programs is None:
            adapter_types = ADAPTER_TYPES if self._adapters else ()
            if all(map(self._has_steps, (*self.type_names, *adapter_types))):
                self._programs = self._record()
        return self._programs

    def _record(self) -> _Programs:
        from compute.exact.steps.recording import Recorder

        sizes, layers, head = self.architecture, Recorder(self._layout), Recorder()
        tables = [layers.input(table.weights[0].shape[0]) for table in self._tables]
        angles = [layers.input(width) for _, width in self._plan.ropes]
        run = _Run(layers, self._weights, self._adapters, tables, angles)
        states = self._pass_layers(run, range(sizes.layers))
        logits = self._pass_head(head, head.input(sizes.width), self._plan.stages[-1])
        return _Programs(layers.finish(states), head.finish(logits))

    def _split(self, x: Float32s) -> list[Float32s]:
        """Divide what `embedded` gives among the tables."""
        widths = [table.weights[0].shape[0] for table in self._tables[:-1]]
        return np.hsplit(x, np.cumsum(widths)) if widths else [x]

    def _turns(self, lengths: Sequence[int], caches: Caches) -> list[Float32s]:
        """For each rope and each token, the cosines and then the sines of its angles."""
        places = token_places(lengths, caches)[:, np.newaxis]
        return [
            (np.hstack(cos_sin(places * speeds)) * rope.magnitude).astype(np.float32)
            for (rope, _), speeds in zip(self._plan.ropes, self._speeds, strict=True)
        ]


def _read_speeds(tensors: Tensors, rope: Rope, width: int) -> Float64s:
    speeds = rope_speeds(rope, width)
    if not rope.has_divisors:
        return speeds
    # They are no weights: one of 1e30 stands for a pair that does not turn.
    divisors = tensors(ROPE_DIVISORS).astype(np.float32)
    if not (np.isfinite(divisors).all() and divisors.min() >= 0.5):
        raise unsupported("the factors of its rotary positions (rope_freqs) are below 0.5, or NaN")
    return speeds / divisors
