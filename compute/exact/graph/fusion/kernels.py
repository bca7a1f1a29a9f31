"""Calculates an expression block by block, so that only its inputs and its result pass memory.

The sandbox cannot compile. So one kernel interprets instructions, each of which is a loop over a
block of lines that stays in the first cache. It trusts the addresses and the tables of `plans`.
"""

from collections.abc import Callable
from enum import IntEnum
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias

from llvmlite import ir
from numba import types
from numba.extending import intrinsic

from compute.exact.float32.compiled import instructions
from compute.exact.float32.compiled.decorators import (
    Lengths,
    hash_sources,
    inlined,
    kernel,
    subroutine,
    written,
)
from compute.exact.float32.compiled.instructions import FLOAT32, INT32, INT64, Array, Code, Value
from compute.exact.float32.compiled.vectors import filled, load, store
from compute.exact.float32.formulas import Values, sqrt
from compute.exact.float32.kernels import CHAINS
from compute.exact.graph.loops import functions, kernels

Table: TypeAlias = Annotated[Any, types.Array(types.int64, 2, "C", readonly=True)]
_Block: TypeAlias = tuple[int, int, int]
"""An address, and the bytes from line to line and from value to value.

The latter are 0 in a narrow block, which has one value for each line, in all lanes of a vector.
"""

AXES: Final = 4
"""Two outer ones, the lines, and the values of a line."""
VALUE_BYTES: Final = 4


class Operation(IntEnum):
    """What an instruction does with its blocks a, b and c."""

    SPREAD = 0
    """Makes a narrow block of the first value of each line."""
    CONVERT = 1
    """Reads int32."""
    ADD = 2
    SUBTRACT = 3
    MULTIPLY = 4
    DIVIDE = 5
    CUBE = 6
    SQRT = 7
    CLIP = 8
    RELU = 9
    SIGMOID = 10
    TANH = 11
    ERF = 12
    GELU = 13
    MEAN = 14
    SOFTMAX = 15


@intrinsic  # type: ignore[untyped-decorator]
def _floats_at(_: Any, address: Any, count: Any) -> Any:  # noqa: ARG001
    """Make an array of so many floats. Numba's `carray` needs its runtime, which kernels lack."""
    kind = types.Array(types.float32, 1, "C")

    def generate(context: Any, code: Code, _: Any, arguments: Any) -> Any:
        array, size = context.make_array(kind)(context, code), INT64(VALUE_BYTES)
        data = code.inttoptr(arguments[0], FLOAT32.as_pointer())
        shape, strides = [arguments[1]], [size]
        context.populate_array(
            array, data=data, shape=shape, strides=strides, itemsize=size, meminfo=None
        )
        return array._getvalue()

    return kind(types.int64, types.int64), generate


@written()
def _convert_vector(code: Code, y: Array, x: Array, start: Value) -> None:
    count = code.sub(y.shape[0], start)
    bits = instructions.load(code, x.at(start), CHAINS, count)
    floats = code.sitofp(code.bitcast(bits, ir.VectorType(INT32, CHAINS)), bits.type)
    instructions.store(code, y.at(start), floats, count)


@inlined
def _at(block: _Block, line: int, start: int) -> int:
    return block[0] + line * block[1] + start * block[2]


def _for_each_value(name: str, function: Callable[..., Values]) -> Callable[..., None]:
    """The loop over whole vectors is apart from the last one, so that it needs no masks."""
    inlined(function)

    def calculate(y: _Block, a: _Block, b: _Block, c: _Block, line: int, i: int, n: int) -> None:
        first = load(_floats_at(_at(a, line, i), n), 0)
        second = load(_floats_at(_at(b, line, i), n), 0)
        third = load(_floats_at(_at(c, line, i), n), 0)
        store(_floats_at(_at(y, line, i), n), 0, function(first, second, third))

    def loop(y: _Block, a: _Block, b: _Block, c: _Block, lines: int, width: int) -> None:
        vectors, rest = divmod(width, CHAINS)
        for line in range(lines):
            for vector in range(vectors):
                calculate(y, a, b, c, line, vector * CHAINS, CHAINS)
            if rest:
                calculate(y, a, b, c, line, width - rest, rest)

    function.__qualname__ = f"{name}_vector"
    calculate.__qualname__, loop.__qualname__ = f"{name}_place", f"{name}_block"
    inlined(calculate)
    return subroutine(loop)


_add = _for_each_value("add", lambda a, b, _c: a + b)
_subtract = _for_each_value("subtract", lambda a, b, _c: a - b)
_multiply = _for_each_value("multiply", lambda a, b, _c: a * b)
_divide = _for_each_value("divide", lambda a, b, _c: a / b)
_cube = _for_each_value("cube", lambda a, _b, _c: a * a * a)
_sqrt = _for_each_value("sqrt", lambda a, _b, _c: sqrt(a))
_clip = _for_each_value("clip", lambda a, b, c: functions.clip(a, b, c))
_relu = _for_each_value("relu", lambda a, _b, _c: functions.relu(a))
_sigmoid = _for_each_value("sigmoid", lambda a, _b, _c: functions.sigmoid(a))
_tanh = _for_each_value("tanh", lambda a, _b, _c: functions.tanh(a))
_erf = _for_each_value("erf", lambda a, _b, _c: functions.erf(a))
_gelu = _for_each_value("gelu", lambda a, _b, _c: functions.gelu(a))


@subroutine
def _for_each_line(operation: int, y: _Block, a: _Block, lines: int, width: int) -> None:
    for line in range(lines):
        x = _floats_at(_at(a, line, 0), width)
        if operation == Operation.SPREAD:
            store(_floats_at(_at(y, line, 0), CHAINS), 0, filled(x[0]))
        elif operation == Operation.MEAN:
            store(_floats_at(_at(y, line, 0), CHAINS), 0, filled(kernels.sum_line(x)) / width)
        elif operation == Operation.SOFTMAX:
            kernels.softmax_line(_floats_at(_at(y, line, 0), width), x)
        else:
            for i in range(0, width, CHAINS):
                _convert_vector(_floats_at(_at(y, line, 0), width), x, i)


@inlined
def _execute(
    operation: int, y: _Block, a: _Block, b: _Block, c: _Block, lines: int, width: int
) -> None:
    count = width if y[2] else CHAINS
    if operation == Operation.ADD:
        _add(y, a, b, c, lines, count)
    elif operation == Operation.SUBTRACT:
        _subtract(y, a, b, c, lines, count)
    elif operation == Operation.MULTIPLY:
        _multiply(y, a, b, c, lines, count)
    elif operation == Operation.DIVIDE:
        _divide(y, a, b, c, lines, count)
    elif operation == Operation.CUBE:
        _cube(y, a, b, c, lines, count)
    elif operation == Operation.SQRT:
        _sqrt(y, a, b, c, lines, count)
    elif operation == Operation.CLIP:
        _clip(y, a, b, c, lines, count)
    elif operation == Operation.RELU:
        _relu(y, a, b, c, lines, count)
    elif operation == Operation.SIGMOID:
        _sigmoid(y, a, b, c, lines, count)
    elif operation == Operation.TANH:
        _tanh(y, a, b, c, lines, count)
    elif operation == Operation.ERF:
        _erf(y, a, b, c, lines, count)
    elif operation == Operation.GELU:
        _gelu(y, a, b, c, lines, count)
    else:
        _for_each_line(operation, y, a, lines, width)


@inlined
def _locate(operands: Table, addresses: Lengths, number: int, place: tuple[int, ...]) -> _Block:
    address = addresses[operands[number, 0]] + operands[number, 1]
    for axis in range(AXES):
        address += place[axis] * operands[number, 4 + axis]
    return address, operands[number, 2], operands[number, 3]


def _run_chain(program: Table, operands: Table, sizes: Lengths, addresses: Lengths) -> None:
    """program: for each instruction, its operation and the numbers of its operands y, a, b, c.

    operands: for each, the number of its address, the bytes from there, the two distances of a
    `_Block`, and the bytes by which it moves along each axis.
    sizes: the lengths of the axes, and then the lines and the width of a block.
    """
    for outer in range(sizes[0] * sizes[1]):
        for line in range(0, sizes[2], sizes[4]):
            for start in range(0, sizes[3], sizes[5]):
                place = outer // sizes[1], outer % sizes[1], line, start
                lines, width = min(sizes[4], sizes[2] - line), min(sizes[5], sizes[3] - start)
                for at in range(len(program)):
                    y = _locate(operands, addresses, program[at, 1], place)
                    a = _locate(operands, addresses, program[at, 2], place)
                    b = _locate(operands, addresses, program[at, 3], place)
                    c = _locate(operands, addresses, program[at, 4], place)
                    _execute(program[at, 0], y, a, b, c, lines, width)


run_chain: Final = kernel(
    _run_chain, hash_sources(Path(functions.__file__), Path(kernels.__file__))
)
