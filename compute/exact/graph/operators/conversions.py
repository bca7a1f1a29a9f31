"""Casts between types, and linear quantization."""

import re
from typing import Any, Final, Literal, TypeAlias

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.casting import CAST_BYTES, cast
from compute.exact.graph.form import TEXT, TYPES, Tensor
from compute.exact.graph.hidden import (
    axis_of,
    check_one_type,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    OBJECT_WORK,
    PRODUCT_WORK,
    VALUE_WORK,
    check,
    count_values,
)
from compute.exact.graph.operands import (
    FETCH_WORK,
)
from compute.exact.graph.registry import (
    Flag,
    Integers,
    Singles,
    operator,
)

# ruff: noqa: ARG001  Some attributes matter only for types that do not run.

_Type: TypeAlias = Literal[1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 13]
_NUMERAL_MAX: Final = 64
_NUMERAL_BYTES: Final = 128
_NUMERAL_WORK: Final = 20 * OBJECT_WORK
_INTEGER: Final = re.compile(r"[+-]?[0-9]+")
_DECIMAL: Final = re.compile(r"(?ai)[+-]?((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|inf(inity)?|nan)")
_SPELLINGS: Final = {"nan": "NaN", "inf": "INF", "-inf": "-INF"}


@operator("Cast")
def cast_to(
    call: Call, x: Tensor, *, to: _Type, saturate: Flag = 1, round_mode: str = "up"
) -> Tensor:
    return _convert(call, x, TYPES[to])


@operator("CastLike")
def cast_like(
    call: Call, x: Tensor, like: Tensor, *, saturate: Flag = 1, round_mode: str = "up"
) -> Tensor:
    return _convert(call, x, like.dtype)


@operator("QuantizeLinear")
def quantize_linear(
    call: Call,
    x: Singles,
    scale: Singles,
    zero: Integers | None = None,
    *,
    axis: int = 1,
    block_size: int = 0,
    output_dtype: Literal[0, 2, 3, 4, 5] = 0,
    precision: Literal[0, 1] = 0,
    saturate: Flag = 1,
) -> Tensor:
    if zero is None:
        zero = np.zeros(1, TYPES.get(output_dtype, np.uint8))
    check(zero.itemsize <= 2, "it gives integers of 8 or 16 bits")
    scale, zero = (_spread(call, own, x, axis, block_size) for own in (scale, zero))
    return _quantize(call, x, scale, zero)


@operator("DequantizeLinear")
def dequantize_linear(
    call: Call,
    x: Integers,
    scale: Singles,
    zero: Integers | None = None,
    *,
    axis: int = 1,
    block_size: int = 0,
    output_dtype: Literal[0, 1] = 0,
) -> Tensor:
    check_one_type(x, zero)
    check(x.itemsize <= 4, "it takes integers of at most 32 bits")
    call.make(x.shape[1:], 12, PRODUCT_WORK + 2 * VALUE_WORK)
    y: Tensor = x.astype(np.float32)
    if zero is not None:
        y = y - _spread(call, zero, x, axis, block_size).astype(np.float32)
    y = y * _spread(call, scale, x, axis, block_size)
    return y


def _convert(call: Call, x: Tensor, dtype: np.dtype[Any]) -> Tensor:
    if x.dtype == dtype:
        return x
    if TEXT not in (x.dtype, dtype):
        saturates = x.dtype.kind == "f" and dtype.kind in "iu"
        call.make(x.shape[1:], CAST_BYTES, (6 if saturates else 2) * VALUE_WORK)
        return cast(x, dtype)
    call.make(x.shape[1:], _NUMERAL_BYTES, _NUMERAL_WORK)
    values = x.ravel().tolist()
    if x.dtype == TEXT:
        return _read_numerals(values, dtype).reshape(x.shape)
    call.keep_texts(_NUMERAL_BYTES * count_values(x.shape[1:]))
    texts = (format(value, ".8g" if x.dtype.kind == "f" else "d") for value in values)
    return np.array([_SPELLINGS.get(text, text) for text in texts], TEXT).reshape(x.shape)


def _read_numerals(texts: list[str], dtype: np.dtype[Any]) -> Tensor:
    """Take only ASCII, because Python's other digits depend on its version of Unicode."""
    form, read = (_DECIMAL, float) if dtype.kind == "f" else (_INTEGER, int)
    are_numerals = all(len(text) <= _NUMERAL_MAX and form.fullmatch(text) for text in texts)
    check(are_numerals, "a text is not a number of this type")
    return np.array([read(text) for text in texts], dtype)


def _quantize(call: Call, x: Tensor, scale: Tensor, zero: Tensor) -> Tensor:
    call.make_like(x, PRODUCT_WORK + 4 * VALUE_WORK, copies=3)
    call.spend(10 * CALL_WORK)
    limits = np.iinfo(zero.dtype)
    steps: Tensor = np.rint(x / scale) + zero.astype(np.float32)
    steps.clip(limits.min, limits.max, out=steps)
    np.copyto(steps, 0, where=np.isnan(steps))
    return steps.astype(zero.dtype)


def _spread(call: Call, values: Tensor, x: Tensor, axis: int, block_size: int) -> Tensor:
    """Shape scales or zero points for x: one in all, one for each slice, or one for each block."""
    shape = [1] * x.ndim
    if values.size != len(values):
        axis = axis_of(x, axis)
        length = shape[axis] = x.shape[axis]
        if block_size > 0:
            blocks = (*x.shape[1:axis], -(-length // block_size), *x.shape[axis + 1 :])
            check(values.shape[1:] == blocks, "the scales do not fit the blocks")
            call.make(x.shape[1:], 20, FETCH_WORK)
            return values.take(np.arange(length) // block_size, axis)
        check(values.shape[1:] == (length,), "the scales do not fit the axis")
    return values.reshape(len(values), *shape[1:])
