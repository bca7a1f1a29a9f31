"""Operators that read or write at the places that another tensor names."""

from typing import Final, Literal, TypeAlias

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    axis_of,
    check_one_type,
    check_rows,
    for_all_rows,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    VALUE_WORK,
    check,
)
from compute.exact.graph.operands import (
    FETCH_WORK,
    along,
    charge_copy,
    check_indices,
    lying_along,
)
from compute.exact.graph.registry import (
    Flag,
    Indices,
    operator,
)

_Reduction: TypeAlias = Literal["none", "add", "mul", "max", "min"]
_REDUCTIONS: Final[dict[str, np.ufunc]] = {
    "add": np.add,
    "mul": np.multiply,
    "max": np.maximum,
    "min": np.minimum,
}


@operator("Gather")
def gather(call: Call, x: Tensor, indices: Indices, *, axis: int = 0) -> Tensor:
    axis = axis_of(x, axis)
    check_indices(call, indices, x.shape[axis])
    charge_copy(call, x, x.shape[1:axis] + indices.shape[1:] + x.shape[axis + 1 :], FETCH_WORK)
    if len(indices) == 1:
        # `take` is faster, but would first copy all of a table that lies in another order.
        is_plain = x.flags.c_contiguous and x.flags.aligned
        return x.take(indices[0, ...], axis) if is_plain else x[along(axis, indices[0, ...])]
    rows = lying_along(np.arange(len(x)), 0, indices.ndim)
    y: Tensor = x[(rows, *along(axis - 1, indices))]
    # numpy has put the axes of the indices first.
    rank, after = indices.ndim, indices.ndim + axis - 1
    return y.transpose(0, *range(rank, after), *range(1, rank), *range(after, y.ndim))


@operator("GatherElements")
def gather_elements(call: Call, x: Tensor, indices: Indices, *, axis: int = 0) -> Tensor:
    index = _index_elements(call, x, indices, axis_of(x, axis))
    charge_copy(call, x, indices.shape[1:], FETCH_WORK)
    return x[index]


@operator("GatherND")
def gather_nd(call: Call, x: Tensor, indices: Indices, *, batch_dims: int = 0) -> Tensor:
    index = _index_slices(call, x, indices, batch_dims)
    charge_copy(call, x, indices.shape[1:-1] + x.shape[len(index) :], FETCH_WORK)
    return x[index]


@operator("ScatterElements")
def scatter_elements(
    call: Call,
    x: Tensor,
    indices: Indices,
    updates: Tensor,
    *,
    axis: int = 0,
    reduction: _Reduction = "none",
) -> Tensor:
    check(indices.shape[1:] == updates.shape[1:], "the updates do not fit the indices")
    x, indices, updates = for_all_rows(x, indices, updates)
    index = _index_elements(call, x, indices, axis_of(x, axis))
    return _scatter(call, x, index, updates, reduction)


@operator("ScatterND")
def scatter_nd(
    call: Call, x: Tensor, indices: Indices, updates: Tensor, *, reduction: _Reduction = "none"
) -> Tensor:
    x, indices, updates = for_all_rows(x, indices, updates)
    index = _index_slices(call, x, indices, 0)
    fits = updates.shape == indices.shape[:-1] + x.shape[len(index) :]
    check(fits, "the updates do not fit the indices")
    return _scatter(call, x, index, updates, reduction)


@operator("ReverseSequence")
def reverse_sequence(
    call: Call, x: Tensor, lengths: Indices, *, batch_axis: Flag = 1, time_axis: Flag = 0
) -> Tensor:
    check(x.ndim > 2 and batch_axis != time_axis, "it needs an axis for sequences and one for time")
    x = x.swapaxes(1, 1 + batch_axis)
    check(lengths.shape[1:] == x.shape[1:2], "each sequence needs a length")
    call.make(x.shape[1:3], 40, 6 * VALUE_WORK)
    check_rows((lengths >= 0) & (lengths <= x.shape[2]), "a length is out of range")
    times, ends = np.arange(x.shape[2]), lengths[..., None]
    places = np.where(times < ends, ends - 1 - times, times)
    return gather_nd(call, x, places[..., None], batch_dims=1).swapaxes(1, 1 + batch_axis)


def _index_elements(call: Call, x: Tensor, indices: Tensor, axis: int) -> tuple[Tensor, ...]:
    """Make numpy's index for places that differ from those of the indices along one axis."""
    others = [other for other in range(1, x.ndim) if other != axis]
    fits = x.ndim == indices.ndim and all(indices.shape[it] <= x.shape[it] for it in others)
    check(fits, "the indices do not fit the input")
    check_indices(call, indices, x.shape[axis])
    call.make(indices.shape[1:], 8, VALUE_WORK * x.ndim)
    call.spend(4 * CALL_WORK * x.ndim)
    return tuple(
        indices if other == axis else lying_along(np.arange(length), other, x.ndim)
        for other, length in enumerate((len(x), *indices.shape[1:]))
    )


def _index_slices(call: Call, x: Tensor, indices: Tensor, batch_dims: int) -> tuple[Tensor, ...]:
    """Make numpy's index from coordinates along the last axis of the indices."""
    first, rank = batch_dims + 1, indices.ndim - 1
    fits = 0 < first <= rank and 0 < indices.shape[-1] <= x.ndim - first
    check(fits and x.shape[1:first] == indices.shape[1:first], "the indices do not fit the input")
    call.make(indices.shape[1:-1], 8, VALUE_WORK * x.ndim)
    call.spend(6 * CALL_WORK * x.ndim)
    index = [lying_along(np.arange(x.shape[axis]), axis, rank) for axis in range(first)]
    for place in range(indices.shape[-1]):
        check_indices(call, indices[..., place], x.shape[first + place])
        index.append(indices[..., place])
    return tuple(index)


def _scatter(
    call: Call, x: Tensor, index: tuple[Tensor, ...], updates: Tensor, reduction: str
) -> Tensor:
    """Apply the updates as one flat list, so that their order is fixed where a place repeats."""
    check_one_type(x, updates)
    check(reduction == "none" or x.dtype.kind in "fiu", "only numbers can be reduced")
    for own, work in ((x, VALUE_WORK), (updates, 2 * FETCH_WORK)):
        charge_copy(call, own, own.shape[1:], work)
        call.make(own.shape[1:], 16, work)
    y, places = x.flatten(), np.arange(x.size).reshape(x.shape)[index].ravel()
    if reduction == "none":
        y[places] = updates.ravel()
    else:
        _REDUCTIONS[reduction].at(y, places, updates.ravel())
        y += 0  # Processors differ in the larger of -0 and +0.
    return y.reshape(x.shape)
