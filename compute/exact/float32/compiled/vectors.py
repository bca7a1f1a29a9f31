"""Teaches Numba a vector of 16 float32, so that it can compile the `formulas` and sums along rows.

LLVM divides such a vector among the registers that the processor has. A number that meets a vector
is rounded to float32 and stands for all lanes, as it does in numpy.
"""

import operator
from collections.abc import Callable
from typing import Any, Final

from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.core.typing.templates import AbstractTemplate, infer_global
from numba.extending import lower_builtin, models, register_model

from compute.exact.float32 import formulas
from compute.exact.float32.compiled import instructions
from compute.exact.float32.compiled.decorators import inlined, written
from compute.exact.float32.compiled.instructions import FLOAT32, INT32, Array, Code, Value, call
from compute.exact.float32.kernels import CHAINS


class _VectorType(types.Type):  # type: ignore[misc]
    pass


_VECTOR: Final = _VectorType("float32x16")
_MASK: Final = _VectorType("boolx16")


@register_model(_VectorType)
class _VectorModel(models.PrimitiveModel):  # type: ignore[misc]
    def __init__(self, manager: Any, kind: _VectorType) -> None:
        lane = FLOAT32 if kind == _VECTOR else cgutils.bool_t
        super().__init__(manager, kind, ir.VectorType(lane, CHAINS))


@written(_VECTOR)
def filled(code: Code, number: Value) -> Value:
    """A vector with this float in all lanes."""
    return instructions.broadcast(code, code.fptrunc(number, FLOAT32), CHAINS)


@written(_VECTOR)
def load(code: Code, row: Array, start: Value) -> Value:
    """The values from `start` on. Beyond the end of the row, nothing is read and lanes are zero."""
    return instructions.load(code, row.at(start), CHAINS, code.sub(row.shape[0], start))


@written()
def store(code: Code, row: Array, start: Value, vector: Value) -> None:
    """Write the lanes that fit into the row."""
    instructions.store(code, row.at(start), vector, code.sub(row.shape[0], start))


@written()
def store_one(code: Code, row: Array, index: Value, number: Value) -> None:
    """Write one float."""
    code.store(code.fptrunc(number, FLOAT32), row.at(index))


@written(_MASK)
def first_lanes(code: Code, count: Value) -> Value:
    return instructions.first_lanes(code, count, CHAINS)


@written(types.float32)
def sum_lanes(code: Code, vector: Value) -> Value:
    return _fold(code, vector, code.fadd)


@written(types.float32)
def largest_lane(code: Code, vector: Value) -> Value:
    return _fold(code, vector, lambda a, b: code.select(code.fcmp_ordered(">", a, b), a, b))


def _fold(code: Code, vector: Value, combine: Callable[[Value, Value], Value]) -> Value:
    while half := vector.type.count // 2:
        low = instructions.shuffle(code, vector, vector, range(half))
        high = instructions.shuffle(code, vector, vector, range(half, 2 * half))
        vector = combine(low, high)
    return code.extract_element(vector, INT32(0))


def _polynomial(code: Code, coefficients: list[Value], x: Value) -> Value:
    total = coefficients[0]
    for coefficient in coefficients[1:]:
        total = instructions.fma(code, total, x, coefficient)
    return total


def _shift_to_exponent(code: Code, x: Value) -> Value:
    return instructions.shift_to_floats(code, code.bitcast(x, ir.VectorType(INT32, CHAINS)), 23)


def _as_vectors(context: Any, code: Code, kind: Any, value: Value) -> Value:
    if isinstance(kind, _VectorType):
        return value
    if isinstance(kind, types.UniTuple):
        items = cgutils.unpack_tuple(code, value)
        return [_as_vectors(context, code, kind.dtype, item) for item in items]
    return instructions.broadcast(code, context.cast(code, value, kind, types.float32), CHAINS)


def _define(function: Any, write: Callable[..., Value], result: _VectorType = _VECTOR) -> None:
    """Let compiled code call the function, if one of its first two arguments is a vector."""

    @infer_global(function)
    class Typing(AbstractTemplate):  # type: ignore[misc]
        def generic(self, kinds: Any, _: Any) -> Any:
            return result(*kinds) if {_VECTOR, _MASK}.intersection(kinds[:2]) else None

    def generate(context: Any, code: Code, signature: Any, values: Any) -> Value:
        arguments = zip(signature.args, values, strict=True)
        return write(code, *(_as_vectors(context, code, *argument) for argument in arguments))

    for before in ((), (types.Number,), (types.UniTuple,)):
        lower_builtin(function, *before, _VectorType, types.VarArg(types.Any))(generate)


_define(operator.add, ir.IRBuilder.fadd)
_define(operator.iadd, ir.IRBuilder.fadd)
_define(operator.sub, ir.IRBuilder.fsub)
_define(operator.mul, ir.IRBuilder.fmul)
_define(operator.truediv, ir.IRBuilder.fdiv)
_define(operator.neg, ir.IRBuilder.fneg)
_define(operator.lt, lambda code, a, b: code.fcmp_ordered("<", a, b), _MASK)
_define(operator.gt, lambda code, a, b: code.fcmp_ordered(">", a, b), _MASK)
_define(abs, lambda code, x: call(code, f"fabs.v{CHAINS}f32", x.type, x))
_define(formulas.sqrt, lambda code, x: call(code, f"sqrt.v{CHAINS}f32", x.type, x))
_define(formulas.where, ir.IRBuilder.select)
_define(formulas.fma, instructions.fma)
_define(formulas.polynomial, _polynomial)
_define(formulas.shift_to_exponent, _shift_to_exponent)

for _formula in (
    formulas.exp,
    formulas.norm_factor,
    formulas.relu,
    formulas.relu_gradient,
    formulas.normal_distribution,
    formulas.gelu,
    formulas.gelu_gradient,
    formulas.sigmoid,
    formulas.swiglu,
    formulas.swiglu_gradient,
    formulas.geglu,
    formulas.glu,
    formulas.soft_cap,
    formulas.softplus,
    formulas.rotate,
    formulas.cut_off,
    formulas.adamw,
):
    inlined(_formula)
