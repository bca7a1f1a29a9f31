"""Turns the operations that a network calls into a `Program`."""

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.float32 import compiled
from compute.exact.float32.cached import Attention, CacheLayout
from compute.exact.float32.compiled.tiles import PANEL_WIDTH
from compute.exact.float32.decoding import DeltaRule, Expert, Gate
from compute.exact.float32.kernels import Packed
from compute.exact.float32.tape import FrozenMatrix, Node
from compute.exact.quantize import Float32s, Int64s
from compute.exact.quantized.matrix import QuantizedMatrix
from compute.exact.quantized.tiles import TILE_ROWS
from compute.exact.steps import STEP_ROWS, attention, experts, products, recurrence, rows
from compute.exact.steps.experts import ExpertRoom
from compute.exact.steps.program import LINE_COLUMNS, Program
from compute.exact.steps.table import GROUP_BANDS, OPERATION, SPAN_BANDS, Task
from p2p_aios.errors import invariant, require

_BAND_ROWS: Final = 4
"""Of the operations that treat each row by itself."""
_PART_BYTES: Final = 128 << 10
"""So much of a quantized matrix stays in the second cache, beside the inputs."""
_PARTS_UNIT: Final = 4


@dataclass(slots=True, eq=False, kw_only=True)
class _View(Node):
    """Some columns of another node."""

    whole: Node
    first: int


@dataclass(frozen=True, slots=True)
class _Columns:
    node: Node
    first: int
    width: int

    @classmethod
    def of(cls, node: Node, columns: slice = slice(None)) -> "_Columns":
        first, end, _ = columns.indices(node.value.shape[1])
        if isinstance(node, _View):
            return cls(node.whole, node.first + first, end - first)
        return cls(node, first, end - first)


@dataclass(frozen=True, slots=True)
class _Delegated:
    """One operation of each expert."""

    operations: npt.NDArray[Any]
    programs: Sequence[Program]
    """They own what its addresses point to."""


class Recorder:
    """`DecoderOperations` on nodes without rows. It checks the shapes, because tasks trust them."""

    def __init__(self, layout: CacheLayout | None = None) -> None:
        """layout: of the caches, if it attends."""
        self._layout, self._experts = layout, list[ExpertRoom]()
        self._inputs: list[Node] = []
        self._operations: list[dict[str, Any]] = []
        """The fields of each `OPERATION`, with objects in place of addresses and columns."""
        self._zeros: dict[int, Float32s] = {}
        self._row_work = self._caching = 0

    def input(self, width: int) -> Node:
        """Declare the next argument of `Program.run`."""
        self._inputs.append(_empty(width))
        return self._inputs[-1]

    def finish(self, result: Node) -> Program:
        """Make the program, and compile the tasks that no earlier one had."""
        starts, width = self._place_nodes(result)
        table, constants = np.zeros(len(self._operations), OPERATION), list[object]()
        for record, fields in zip(table, self._operations, strict=True):
            for name, value in fields.items():
                if isinstance(value, _Columns):
                    record[name] = starts[value.node] + value.first
                elif isinstance(value, Task):
                    constants.append(value)
                    record[name] = value.address
                elif isinstance(value, np.ndarray):
                    invariant(value.flags.c_contiguous, "an address says where all values are")
                    constants.append(value)
                    record[name] = value.ctypes.data
                elif isinstance(value, _Delegated):
                    constants.append(value)
                    record[name] = value.operations.ctypes.data
                elif value is not None:
                    record[name] = value
        ends = [slice(starts[own], starts[own] + _width(own)) for own in (*self._inputs, result)]
        room = ExpertRoom(*map(max, zip(*self._experts, strict=True))) if self._experts else None
        work = self._row_work
        return Program(table, self._caching, ends[:-1], ends[-1], width, work, constants, room)

    def linear(self, x: Node, weight: Node) -> Node:
        return self.frozen_linear(x, [compiled.pack(weight.value.T)], None)

    def frozen_linear(self, x: Node, parts: Sequence[FrozenMatrix], bias: Float32s | None) -> Node:
        width, first = sum(part.shape[1] for part in parts), 0
        y = _empty(width)
        if bias is None:
            bias = self._zeros.setdefault(width, np.zeros(width, np.float32))
        invariant(bias.shape == (width,), "each output has a bias")
        rounded_for = None
        for part in parts:
            if isinstance(part, QuantizedMatrix) and (part.kind, part.layout.tiles) != rounded_for:
                rounded_for = part.kind, part.layout.tiles
                rounding = products.rounding(*rounded_for)
                self._record(rounding, _Columns.of(y), _Columns.of(x), TILE_ROWS)
            columns = slice(first, first + part.shape[1])
            self._multiply(_Columns.of(y, columns), _Columns.of(x), part, bias=bias[columns])
            first = columns.stop
        return y

    def add_linear(self, total: Node, columns: slice, x: Node, weight: Node) -> Node:
        self._multiply(_Columns.of(total, columns), _Columns.of(x), compiled.pack(weight.value.T))
        return total

    def add(self, a: Node, b: Node) -> Node:
        invariant(_width(a) == _width(b), "the terms have one width")
        y = _empty(_width(a))
        self._record(rows.add, _Columns.of(y), _Columns.of(a), other=_Columns.of(b))
        return y

    def norm(self, x: Node, gain: Float32s, bias: Float32s | None, epsilon: float) -> Node:
        y = _empty(_width(x))
        self._norm(_Columns.of(y), _Columns.of(x), gain, bias, epsilon)
        return y

    def norm_heads(self, x: Node, columns: slice, gain: Float32s, epsilon: float) -> Node:
        """It overwrites x, which nothing else may use."""
        self._norm(_Columns.of(x, columns), _Columns.of(x, columns), gain, None, epsilon)
        return x

    def gelu(self, x: Node) -> Node:
        y = _empty(_width(x))
        self._record(rows.gelu, _Columns.of(y), _Columns.of(x))
        return y

    def swiglu(self, x: Node) -> Node:
        y = _empty(_width(x) // 2)
        self._record(rows.swiglu, _Columns.of(y), _Columns.of(x))
        return y

    def columns(self, x: Node, columns: slice) -> Node:
        place = _Columns.of(x, columns)
        return _View(_empty(place.width).value, whole=place.node, first=place.first)

    def pick(self, x: Node, columns: Int64s) -> Node:
        invariant(0 <= int(columns.min()) <= int(columns.max()) < _width(x), "x has these columns")
        y = _empty(len(columns))
        self._record(rows.pick, _Columns.of(y), _Columns.of(x), weights=columns.astype(np.int64))
        return y

    def scale(self, x: Node, factor: float) -> Node:
        y = _empty(_width(x))
        self._record(rows.scale, _Columns.of(y), _Columns.of(x), scale=factor)
        return y

    def soft_cap(self, x: Node, limit: float) -> Node:
        y = _empty(_width(x))
        self._record(rows.cap, _Columns.of(y), _Columns.of(x), limit=limit)
        return y

    def gate(self, formula: Gate, gate: Node, up: Node) -> Node:
        invariant(_width(gate) == _width(up), "each value has its gate")
        y = _empty(_width(gate))
        self._record(rows.gating(formula), _Columns.of(y), _Columns.of(gate), other=_Columns.of(up))
        return y

    def attend(self, x: Node, turns: Node | None, how: Attention) -> Node:
        layout = require(self._layout, "a network that attends has a cache")
        key_heads, head_width = layout.layers[how.layer]
        key_width, turn_width = key_heads * head_width, _width(turns) if turns else 0
        invariant(_width(x) % key_width == 0 and turn_width <= head_width, "the cache fits")
        y = _empty(_width(x) - 2 * key_width if how.has_keys else _width(x))
        for make_task in (attention.remembering, attention.attending):
            self._record(
                make_task(layout.type_name),
                _Columns.of(y),
                _Columns.of(x),
                band_rows=SPAN_BANDS,
                parts=key_heads,
                other=_Columns.of(turns) if turns else None,
                sees_all=not how.is_causal,
                head_width=head_width,
                turn_width=turn_width,
                held=layout.starts[how.layer],
                window=how.window,
                scale=1 / math.sqrt(head_width) if how.scale is None else how.scale,
                limit=how.limit,
            )
        if how.has_keys:
            self._caching = len(self._operations) - 1
        return y

    def mix_experts(
        self, x: Node, logits: Node, parts: Sequence[Expert], scales: Float32s, used: int
    ) -> Node:
        invariant(used <= _width(logits) == len(parts) == len(scales), "each expert has a logit")
        programs = [self._record_expert(expert, _width(x)) for expert in parts]
        first, operations = programs[0], np.stack([own.operations for own in programs], axis=1)
        is_alike = all((own.width, own.result) == (first.width, first.result) for own in programs)
        invariant(is_alike and np.ptp(operations["parts"], axis=1).max() == 0, "experts are alike")
        widest = int(operations["x_width"].max())
        self._experts.append(ExpertRoom(len(parts), used, first.width, widest))
        self._row_work += used * first.row_work
        y, choices = _empty(first.result.stop - first.result.start), _empty(3 * used)
        chosen = _Columns.of(choices)
        self._record(experts.choose, chosen, _Columns.of(logits), weights=scales)
        self._record(experts.group, chosen, _Columns.of(logits), STEP_ROWS)
        self._record(experts.deal, chosen, _Columns.of(x), held=first.inputs[0].start)
        for same in operations:
            table, count = _Delegated(same, programs), same["parts"][0]
            self._record(experts.delegate, chosen, chosen, GROUP_BANDS, count, weights=table)
        self._record(experts.combine, _Columns.of(y), chosen, held=first.result.start)
        return y

    def convolve(self, x: Node, taps: Float32s, held: int) -> Node:
        self._check_state(held + taps.size)
        invariant(taps.shape[1] == _width(x), "each column has its taps")
        y, parts = _empty(_width(x)), -(-_width(x) // recurrence.PART_COLUMNS)
        fields = {"weights": taps, "window": len(taps), "held": held}
        self._record(
            recurrence.convolve, _Columns.of(y), _Columns.of(x), SPAN_BANDS, parts, **fields
        )
        self._caching = len(self._operations)
        return y

    def recur(self, x: Node, gates: Node, rule: DeltaRule, held: int) -> Node:
        self._check_state(held + rule.state_size)
        y = _empty(rule.heads * rule.value_width)
        keys = 2 * (int(rule.key_heads.max()) + 1) * rule.key_width
        invariant((_width(x), _width(gates)) == (keys + _width(y), 2 * rule.heads), "the heads fit")
        self._record(
            recurrence.recur,
            _Columns.of(y),
            _Columns.of(x),
            band_rows=SPAN_BANDS,
            parts=rule.heads,
            other=_Columns.of(gates),
            weights=rule.rates,
            bias=rule.biases,
            factors=rule.key_heads,
            head_width=rule.key_width,
            held=held,
        )
        self._caching = len(self._operations)
        return y

    def _check_state(self, end: int) -> None:
        invariant(self._layout is not None and end <= self._layout.state_size, "the state fits")

    def _record_expert(self, expert: Expert, width: int) -> Program:
        recorder = Recorder()
        recorder._zeros = self._zeros
        return recorder.finish(expert(recorder, recorder.input(width)))

    def _norm(
        self, y: _Columns, x: _Columns, gain: Float32s, bias: Float32s | None, epsilon: float
    ) -> None:
        invariant(x.width % len(gain) == 0, "a row consists of whole heads")
        invariant(bias is None or bias.shape == gain.shape, "each value has a bias")
        self._record(
            rows.norm, y, x, weights=gain, bias=bias, head_width=len(gain), epsilon=epsilon
        )

    def _multiply(self, y: _Columns, x: _Columns, matrix: FrozenMatrix, **fields: Any) -> None:
        invariant(matrix.shape == (x.width, y.width), "the factors fit each other")
        self._row_work += x.width * y.width
        if isinstance(matrix, QuantizedMatrix):
            parts = -(-matrix.words.nbytes // (_PART_BYTES * _PARTS_UNIT)) * _PARTS_UNIT
            fields |= {"weights": matrix.words, "factors": matrix.factors}
            layout = matrix.layout
            task = products.quantized_product(matrix.kind, layout.tiles, layout.streams)
            self._record(task, y, x, TILE_ROWS, parts, ahead_bytes=layout.ahead_bytes, **fields)
        else:
            parts = -(-y.width // products.PART_COLUMNS)
            fields |= {"weights": _panels_of(matrix)}
            self._record(products.float_product(matrix.type_name), y, x, STEP_ROWS, parts, **fields)

    def _record(
        self,
        task: Task,
        y: _Columns,
        x: _Columns,
        band_rows: int = _BAND_ROWS,
        parts: int = 1,
        **fields: Any,
    ) -> None:
        fields |= {"task": task, "band_rows": band_rows, "parts": parts}
        self._operations.append(fields | {"y": y, "y_width": y.width, "x": x, "x_width": x.width})

    def _place_nodes(self, result: Node) -> tuple[dict[Node, int], int]:
        """The first column of each node, and the width of all. Later nodes reuse free columns."""
        uses = [
            [value.node for value in fields.values() if isinstance(value, _Columns)]
            for fields in self._operations
        ]
        uses = [self._inputs, *uses, [result]]
        last_uses = {node: number for number, nodes in enumerate(uses) for node in nodes}
        starts: dict[Node, int] = {}
        free: dict[int, list[int]] = defaultdict(list)
        total = 0
        for number, nodes in enumerate(uses):
            for node in nodes:
                if node in starts:
                    continue
                if free[_width(node)]:
                    starts[node] = free[_width(node)].pop()
                else:
                    starts[node] = total
                    total += -(-_width(node) // LINE_COLUMNS) * LINE_COLUMNS
            for node in dict.fromkeys(nodes):
                if last_uses[node] == number:
                    free[_width(node)].append(starts[node])
        return starts, total


def _empty(width: int) -> Node:
    return Node(np.empty((0, width), np.float32))


def _width(node: Node) -> int:
    return int(node.value.shape[1])


def _panels_of(matrix: Packed) -> npt.NDArray[Any]:
    is_ours = matrix.panels.shape[2] == PANEL_WIDTH and not matrix.is_transposed
    invariant(is_ours, "the compiled kernels have packed the factor")
    return matrix.panels
