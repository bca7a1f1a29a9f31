"""Sums, products and extremes along axes, each in one fixed order."""

from collections.abc import Callable
from functools import partial
from typing import Annotated, TypeAlias

import numpy as np

from compute.exact.graph import doubles, floats
from compute.exact.graph.calls import Call
from compute.exact.graph.casting import CAST_BYTES, cast
from compute.exact.graph.floats import LINE_WORK, as_lines, extreme, reduced_shape, total
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    axis_of,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    PRODUCT_WORK,
    VALUE_WORK,
    check,
)
from compute.exact.graph.operands import (
    along,
    charge_functions,
    listed,
    single,
)
from compute.exact.graph.registry import (
    Flag,
    Indices,
    Numbers,
    operator,
    types_of,
)

_Axes: TypeAlias = tuple[int, ...]
_Ordered: TypeAlias = Annotated[Tensor, types_of("fiub")]


def _reduce(
    function: Callable[[Call, Tensor, _Axes], Tensor],
    kinds: str,
    call: Call,
    x: _Ordered,
    axes: Indices | None = None,
    *,
    keepdims: Flag = 1,
    noop_with_empty_axes: Flag = 0,
) -> Tensor:
    """Run a function that keeps the axes. kinds: numpy's letters for the types that it takes."""
    check(x.dtype.kind in kinds, "it does not run on this type")
    call.spend(10 * CALL_WORK)
    named = () if axes is None else tuple(sorted({axis_of(x, axis) for axis in listed(axes)}))
    if not named and not noop_with_empty_axes:
        named = tuple(range(1, x.ndim))
    y = function(call, x, named)
    return y if keepdims else y.squeeze(named)


def _mean(call: Call, x: Tensor, axes: _Axes) -> Tensor:
    if x.dtype.kind == "f":
        return floats.mean(call, x, axes)
    call.make(x.shape[1:], 8 + CAST_BYTES, 2 * PRODUCT_WORK)
    return cast(floats.mean(call, x.astype(np.float64), axes), x.dtype)


def _l1(call: Call, x: Tensor, axes: _Axes) -> Tensor:
    call.make_like(x)
    return total(call, abs(x), axes)


def _sum_square(call: Call, x: Tensor, axes: _Axes) -> Tensor:
    call.make_like(x, 2 * PRODUCT_WORK)
    return total(call, x * x, axes)


def _l2(call: Call, x: Tensor, axes: _Axes) -> Tensor:
    y: Tensor = np.sqrt(_sum_square(call, x, axes))
    return y


def _log_sum(call: Call, x: Tensor, axes: _Axes) -> Tensor:
    sums = total(call, x, axes)
    charge_functions(call, sums.shape[1:])
    return doubles.log(sums).astype(x.dtype)


def _log_sum_exp(call: Call, x: Tensor, axes: _Axes) -> Tensor:
    largest = extreme(np.maximum, call, x, axes)
    charge_functions(call, x.shape[1:])
    shift = np.where(np.isfinite(largest), largest, 0)
    y: Tensor = shift + _log_sum(call, doubles.exp(x - shift), axes)
    return y.astype(x.dtype)


def _product(call: Call, x: Tensor, axes: _Axes) -> Tensor:
    call.make_like(x, LINE_WORK + PRODUCT_WORK, copies=2)
    shape = reduced_shape(x, axes)
    if not x.size:
        return np.ones(shape, x.dtype)
    return np.multiply.accumulate(as_lines(x, axes), 1, x.dtype)[:, -1].reshape(shape)


def _find(
    function: Callable[..., Tensor],
    call: Call,
    x: Numbers,
    *,
    axis: int = 0,
    keepdims: Flag = 1,
    select_last_index: Flag = 0,
) -> Tensor:
    """Find the place of an extreme. NaN counts as one."""
    axis = axis_of(x, axis)
    check(x.shape[axis], "the input is empty")
    call.make_like(x, 2 * VALUE_WORK)
    call.make(x.shape[1:axis] + x.shape[axis + 1 :], 16, LINE_WORK)
    if not select_last_index:
        return function(x, axis, keepdims=bool(keepdims))
    y: Tensor = x.shape[axis] - 1 - function(np.flip(x, axis), axis, keepdims=bool(keepdims))
    return y


def _accumulate(
    function: np.ufunc,
    call: Call,
    x: Numbers,
    axis: Indices,
    *,
    exclusive: Flag = 0,
    reverse: Flag = 0,
) -> Tensor:
    own = axis_of(x, single(axis))
    call.make_like(x, LINE_WORK + PRODUCT_WORK, copies=2)
    direction = along(own, slice(None, None, -1 if reverse else 1))
    y: Tensor = function.accumulate(x[direction], own, x.dtype)
    if exclusive:
        y, inclusive = np.full_like(y, function.identity), y
        y[along(own, slice(1, None))] = inclusive[along(own, slice(-1))]
    in_order: Tensor = y[direction]
    return in_order


operator("ReduceSum")(partial(_reduce, total, "fiu"))
operator("ReduceMean")(partial(_reduce, _mean, "fiu"))
operator("ReduceL1")(partial(_reduce, _l1, "fiu"))
operator("ReduceL2")(partial(_reduce, _l2, "f"))
operator("ReduceSumSquare")(partial(_reduce, _sum_square, "fiu"))
operator("ReduceLogSum")(partial(_reduce, _log_sum, "f"))
operator("ReduceLogSumExp")(partial(_reduce, _log_sum_exp, "f"))
operator("ReduceProd")(partial(_reduce, _product, "fiu"))
operator("ReduceMax")(partial(_reduce, partial(extreme, np.maximum), "fiub"))
operator("ReduceMin")(partial(_reduce, partial(extreme, np.minimum), "fiub"))
operator("ArgMax")(partial(_find, np.argmax))
operator("ArgMin")(partial(_find, np.argmin))
operator("CumSum")(partial(_accumulate, np.add))
operator("CumProd")(partial(_accumulate, np.multiply))
