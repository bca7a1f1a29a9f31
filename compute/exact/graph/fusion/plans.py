"""Fits a chain to the shapes and strides of its tensors, as tables for `kernels.run_chain`.

The steps of the chain have already run for these shapes, so the shapes fit each other.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import prod
from typing import Any, Final, NamedTuple

import numpy as np

from compute.exact.float32.compiled.products import ROOM_SHAPE, scratch
from compute.exact.float32.kernels import CHAINS, aligned
from compute.exact.graph.form import Tensor
from compute.exact.graph.fusion.chains import Chain, Term
from compute.exact.graph.fusion.kernels import AXES, VALUE_BYTES, Operation, run_chain
from compute.exact.graph.hidden import joint_shape

_BLOCK_VALUES: Final = 1536
"""A few blocks stay in the first cache."""
_VECTOR_BYTES: Final = CHAINS * VALUE_BYTES
_ROOM_BYTES: Final = prod(ROOM_SHAPE) * VALUE_BYTES
_ALONG_LINES: Final = (Operation.MEAN, Operation.SOFTMAX)
_ROOM, _RESULT, _FIRST_INPUT = range(3)
"""The numbers of the addresses that the kernel gets."""


class Unfit(Exception):
    """The kernel cannot calculate the chain for these tensors."""


class Layout(NamedTuple):
    """How a tensor lies in memory."""

    shape: tuple[int, ...]
    strides: tuple[int, ...]
    dtype: np.dtype[Any]


@dataclass(frozen=True, slots=True)
class Plan:
    """A chain that is ready to run for tensors of certain layouts."""

    inputs: list[int]
    result: int
    layout: Layout
    """Of the result."""
    overwritten: int | None
    """The input whose memory the result takes."""
    vectors: int
    """So many are calculated, by all instructions together."""
    tables: tuple[Tensor, Tensor, Tensor]

    def run(self, values: Mapping[int, Tensor], constants: Mapping[int, Tensor]) -> Tensor:
        """Calculate the result. The inputs must have the layouts of the plan."""
        shape, strides, dtype = self.layout
        if self.overwritten is None:
            y = np.ndarray(shape, dtype, aligned((prod(shape),)), strides=strides)
        else:
            y = values[self.overwritten].view(dtype)
        inputs = [values[value] if value in values else constants[value] for value in self.inputs]
        addresses = [x.ctypes.data for x in (scratch.room, y, *inputs)]
        run_chain(*self.tables, np.array(addresses, np.int64))
        return y


def plan_chain(chain: Chain, layouts: Mapping[int, Layout], may_overwrite: bool) -> Plan:
    """Make the plan. layouts: of its inputs, among others. Raises Unfit."""
    shape, result = _find_shape(chain, layouts), chain.terms[-1].result
    has_lines = any(term.operation in _ALONG_LINES for term in chain.terms)
    strides = {value: _broadcast(layouts[value], len(shape)) for value in chain.inputs}
    largest = max(chain.inputs, key=lambda value: prod(layouts[value].shape))
    order = sorted(range(len(shape)), key=lambda axis: -abs(strides[largest][axis]))
    if has_lines:
        order.sort(key=lambda axis: axis == len(shape) - 1)
    layout = _lay_out(shape, order)
    strides[result] = _broadcast(layout, len(shape))
    alike = (it for it in chain.spent if layouts[it].shape == shape)
    overwritten = next((it for it in alike if strides[it] == strides[result]), None)
    axes = _merge_axes(shape, order, list(strides.values()), has_lines)
    writer = _Writer([length for length, _ in axes], has_lines)
    for number, value in enumerate([result, *chain.inputs], _RESULT):
        moves = [0 if axis is None else strides[value][axis] for _, axis in axes]
        writer.add_tensor(value, number, moves)
    writer.add_terms(chain.terms)
    overwritten = overwritten if may_overwrite else None
    return Plan(chain.inputs, result, layout, overwritten, writer.vectors, writer.make_tables())


def _find_shape(chain: Chain, layouts: Mapping[int, Layout]) -> tuple[int, ...]:
    """Give the shape of the result, to which all tensors of the chain must be broadcast."""
    shapes = {value: layouts[value].shape for value in chain.inputs}
    for term in chain.terms:
        dtypes = {layouts[value].dtype for value in term.operands if value in chain.inputs}
        if term.operation == Operation.CONVERT:
            _require(dtypes == {np.dtype(np.int32)})
        else:
            _require(dtypes <= {np.dtype(np.float32)})
        first = shapes[term.operands[0]]
        # These have operands that are not broadcast, or not named in the term.
        _require(len(first) > 1 or term.step.node.operator not in ("Pow", "Clip"))
        if term.operation in _ALONG_LINES:
            _require(term.axis in (-1, len(first) - 2) and first[-1] > 1)
        if term.operation == Operation.MEAN:
            shapes[term.result] = (*first[:-1], 1)
        else:
            shapes[term.result] = _join([shapes[value] for value in term.operands])
    shape = shapes[chain.terms[-1].result]
    _require(prod(shape) and chain.terms[-1].operation != Operation.MEAN)
    rank = len(shape)
    for own in shapes.values():
        _require(all(a in (1, b) for a, b in zip(_raise(own, rank, 1), shape, strict=True)))
    return shape


def _require(is_true: object) -> None:
    if not is_true:
        raise Unfit


def _raise(numbers: tuple[int, ...], rank: int, filler: int) -> tuple[int, ...]:
    """Add axes after the hidden one."""
    return (numbers[0], *[filler] * (rank - len(numbers)), *numbers[1:])


def _join(shapes: Sequence[tuple[int, ...]]) -> tuple[int, ...]:
    rank = max(map(len, shapes))
    return joint_shape(*(_raise(shape, rank, 1) for shape in shapes))


def _broadcast(layout: Layout, rank: int) -> tuple[int, ...]:
    """Give the strides, with 0 for an axis that the tensor lacks or along which it is repeated."""
    pairs = zip(layout.shape, layout.strides, strict=True)
    return _raise(tuple(stride if length > 1 else 0 for length, stride in pairs), rank, 0)


def _lay_out(shape: tuple[int, ...], order: Sequence[int]) -> Layout:
    """Describe floats without gaps. Axes of the length 1 get the strides that numpy gives them."""
    strides, stride = [0] * len(shape), VALUE_BYTES
    for axis in reversed(order):
        strides[axis] = stride
        stride *= shape[axis]
    return Layout(shape, tuple(strides), np.dtype(np.float32))


def _merge_axes(
    shape: tuple[int, ...], order: Sequence[int], tensors: list[tuple[int, ...]], has_lines: bool
) -> list[tuple[int, int | None]]:
    """Give the kernel's axes: the length of each, and the axis whose strides it has."""
    merged: list[tuple[int, int | None]] = []
    outer = None
    for axis in (axis for axis in order if shape[axis] > 1):
        length = shape[axis]
        follows = outer is not None and all(it[outer] == it[axis] * length for it in tensors)
        if follows and not (has_lines and axis == len(shape) - 1):
            length *= merged.pop()[0]
        merged.append((length, axis))
        outer = axis
    _require(0 < len(merged) <= AXES)
    return [(1, None)] * (AXES - len(merged)) + merged


class _Writer:
    """Writes the instructions of a chain, and gives its inner results blocks of the room."""

    def __init__(self, lengths: list[int], has_lines: bool) -> None:
        width = lengths[-1] if has_lines else min(lengths[-1], _BLOCK_VALUES)
        self._line_vectors = -(-width // CHAINS)
        self._lines = max(1, _BLOCK_VALUES // (CHAINS * self._line_vectors))
        self._sizes = [*lengths, self._lines, width]
        self._line_count = prod(lengths[:-1]) * -(-lengths[-1] // width)
        self._program: list[list[int]] = []
        self._operands: list[list[int]] = []
        self._numbers: dict[int, int] = {}
        """The operand that holds each value of the graph."""
        self._free: dict[bool, list[int]] = {False: [], True: []}
        """Blocks of the room, by whether they are wide."""
        self._room_bytes = self.vectors = 0

    def add_tensor(self, value: int, address: int, moves: list[int]) -> None:
        """Add the result, or an input. moves: its strides along the kernel's axes."""
        _require(moves[-1] in (0, VALUE_BYTES))
        number = len(self._operands)
        self._operands.append([address, 0, moves[-2], moves[-1], *moves])
        if not moves[-1]:
            self._numbers[value] = self._take_block(is_wide=False)
            self._write(Operation.SPREAD, self._numbers[value], [number])
        else:
            self._numbers[value] = number

    def add_terms(self, terms: Sequence[Term]) -> None:
        last_readers = {value: term for term in terms for value in term.operands}
        for term in terms:
            sources = [self._numbers[value] for value in term.operands]
            is_wide = any(map(self._is_wide, sources))
            _require(is_wide or term.operation not in (*_ALONG_LINES, Operation.CONVERT))
            for value in dict.fromkeys(term.operands):
                number = self._numbers[value]
                if last_readers[value] is term and self._operands[number][0] == _ROOM:
                    self._free[self._is_wide(number)].append(number)
            if term is not terms[-1]:
                is_wide = is_wide and term.operation != Operation.MEAN
                self._numbers[term.result] = self._take_block(is_wide)
            self._write(term.operation, self._numbers[term.result], sources)

    def make_tables(self) -> tuple[Tensor, Tensor, Tensor]:
        _require(self._room_bytes <= _ROOM_BYTES)
        program, operands = np.array(self._program, np.int64), np.array(self._operands, np.int64)
        return program, operands, np.array(self._sizes, np.int64)

    def _is_wide(self, number: int) -> bool:
        return self._operands[number][3] != 0

    def _take_block(self, is_wide: bool) -> int:
        if self._free[is_wide]:
            return self._free[is_wide].pop()
        line_bytes = _VECTOR_BYTES * (self._line_vectors if is_wide else 1)
        distances = line_bytes, VALUE_BYTES if is_wide else 0
        self._operands.append([_ROOM, self._room_bytes, *distances, *[0] * AXES])
        self._room_bytes += self._lines * line_bytes
        return len(self._operands) - 1

    def _write(self, operation: Operation, target: int, sources: list[int]) -> None:
        """An instruction names three sources, also if it reads fewer."""
        self._program.append([operation, target, *(sources * 3)[:3]])
        is_wide = any(map(self._is_wide, [target, *sources]))
        self.vectors += self._line_count * (self._line_vectors if is_wide else 1)
