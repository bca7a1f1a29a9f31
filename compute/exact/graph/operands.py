"""Reads and charges the kinds of inputs that many operators have: pairs, axes, indices, texts."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from compute.exact.graph.calls import Call
from compute.exact.graph.doubles import FUNCTION_CALLS, FUNCTION_WORK
from compute.exact.graph.form import RANK_MAX, TEXT, Tensor
from compute.exact.graph.hidden import agreed, aligned, axis_of, check_rows, joint_shape, known
from compute.exact.graph.meter import CALL_WORK, OBJECT_WORK, VALUE_WORK, check

FETCH_WORK: Final = 4 * VALUE_WORK
"""Reading or writing a value at a place that the caches cannot foresee."""
_TEXT_STEP: Final = 256


def paired(
    call: Call, a: Tensor, b: Tensor, work: int = VALUE_WORK, copies: int = 1
) -> tuple[Tensor, Tensor]:
    """Align two tensors of one type, and charge for arrays of their joint shape."""
    check(a.dtype == b.dtype, "the inputs differ in their types")
    if a.ndim != b.ndim:
        a, b = aligned(a, b)
    call.make(joint_shape(a.shape[1:], b.shape[1:]), copies * a.itemsize, work)
    return a, b


def charge_copy(call: Call, x: Tensor, shape: Iterable[int], work: int = VALUE_WORK) -> None:
    """Charge for an array of values from x. Each text also has its references counted."""
    call.make(shape, x.itemsize, work + 2 * FETCH_WORK if x.dtype == TEXT else work)


def charge_functions(call: Call, shape: Iterable[int], count: int = 1) -> None:
    """Charge for so many functions of `doubles` in turn, and a few passes between them."""
    call.make(shape, 12 * 8, count * FUNCTION_WORK)
    call.spend(count * FUNCTION_CALLS * CALL_WORK)


def comparing_work(call: Call, x: Tensor) -> int:
    """Say what it takes to compare a value of x. For texts, the longest decides. Raises Apart."""
    if x.dtype != TEXT:
        return VALUE_WORK
    call.make_like(x, OBJECT_WORK, copies=2)
    rows = x.reshape(len(x), -1).tolist()
    steps = agreed([max(map(len, row), default=0) // _TEXT_STEP for row in rows])
    return 2 * OBJECT_WORK * (1 + steps)


def listed(x: Tensor, length_max: int = 2 * RANK_MAX) -> list[Any]:
    """Read a short list that decides a shape. Raises Apart."""
    check(x.ndim <= 2 and x.size <= length_max * len(x), "an input must be a short list")
    numbers: list[Any] = known(x).ravel().tolist()
    return numbers


def single(x: Tensor) -> Any:
    """Read one number that decides a shape or a charge. Raises Apart."""
    check(x.size == len(x), "an input must be a single value")
    return known(x).item()


def axes_of(x: Tensor, axes: Sequence[int], further: int = 0) -> list[int]:
    """Turn different axes of the graph into those of numpy, as `axis_of`."""
    own = [axis_of(x, axis, further) for axis in axes]
    check(len(set(own)) == len(own), "an axis is named twice")
    return own


def check_indices(call: Call, indices: Tensor, length: int) -> None:
    """Fail the rows that point beyond an axis. Negative indices count from its end."""
    call.make(indices.shape[1:], 8, 2 * VALUE_WORK)
    if indices.size != 1 or not -length <= indices.item() < length:
        check_rows((indices >= -length) & (indices < length), "an index is out of range")


def along(axis: int, index: slice | Tensor) -> tuple[Any, ...]:
    """Make an index for one axis of numpy."""
    return (*[slice(None)] * axis, index)


def lying_along(vector: Tensor, axis: int, rank: int) -> Tensor:
    """Shape a vector so that it is broadcast along one axis of numpy."""
    return vector.reshape([len(vector) if other == axis else 1 for other in range(rank)])
