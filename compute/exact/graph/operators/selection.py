"""Operators that choose values. All sorts are stable, so the lowest index wins a tie."""

from typing import Annotated, TypeAlias

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.floats import LINE_WORK
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    agreed,
    axis_of,
    shared,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    PRODUCT_WORK,
    VALUE_WORK,
    check,
)
from compute.exact.graph.operands import (
    FETCH_WORK,
    along,
    charge_copy,
    comparing_work,
    single,
)
from compute.exact.graph.operators.indexing import gather
from compute.exact.graph.registry import (
    Bools,
    Flag,
    Indices,
    Numbers,
    Singles,
    operator,
    types_of,
)

_Countable: TypeAlias = Annotated[Tensor, types_of("fiub")]


@operator("TopK", outputs_max=2)
def top_k(
    call: Call,
    x: Numbers,
    k: Indices,
    *,
    axis: int = -1,
    largest: Flag = 1,
    sorted: Flag = 1,  # noqa: ARG001  A sorted result serves both.
) -> tuple[Tensor, Tensor]:
    """NaN is chosen last."""
    axis, count = axis_of(x, axis), single(k)
    check(0 <= count <= x.shape[axis], "k is out of range")
    call.make(x.shape[1:], 48, _sorting_work(x.shape[axis]))
    call.spend(10 * CALL_WORK)
    keys = x
    if largest:
        keys = 0 - x if x.dtype.kind == "f" else ~x
    places = keys.argsort(axis, kind="stable")[along(axis, slice(count))]
    return np.take_along_axis(x, places, axis), places


@operator("NonZero")
def non_zero(call: Call, x: _Countable) -> Tensor:
    """It is charged as if all values were chosen, so that a sample of rows foretells the cost."""
    call.make(x.shape[1:], 16 * x.ndim, 2 * VALUE_WORK * x.ndim)
    call.spend(10 * CALL_WORK)
    is_chosen = x != 0
    count = _count_chosen(is_chosen)
    places = np.array(is_chosen.nonzero()[1:], np.int64)
    return places.reshape(x.ndim - 1, len(x), count).swapaxes(0, 1)


@operator("Compress")
def compress(call: Call, x: Tensor, condition: Bools, *, axis: int | None = None) -> Tensor:
    check(condition.ndim == 2, "the condition must be a list")
    if axis is None:
        charge_copy(call, x, x.shape[1:])
        x, axis = x.reshape(len(x), -1), 0
    return gather(call, x, non_zero(call, condition)[:, 0], axis=axis)


@operator("Unique", outputs_max=4)
def unique(
    call: Call, x: Tensor, *, axis: int | None = None, sorted: Flag = 1
) -> tuple[Tensor, ...]:
    """Each NaN differs from all others."""
    charge_copy(call, x, (3, *x.shape[1:]), FETCH_WORK)
    x, axis = (x.reshape(len(x), -1), 1) if axis is None else (x, axis_of(x, axis))
    count = x.shape[axis]
    if count <= 1:
        zeros = np.zeros((1, count), np.int64)
        return x, zeros, zeros, zeros + 1
    items = np.moveaxis(shared(x), axis - 1, 0).reshape(count, -1)
    call.make(items.shape, 96, 2 * _sorting_work(count, comparing_work(call, x)))
    call.spend(CALL_WORK * (40 + 4 * items.shape[1]))
    order = np.arange(count)
    for column in items.T[::-1]:
        order = order[column[order].argsort(kind="stable")]
    items = items[order]
    is_first = np.concatenate([[True], (items[1:] != items[:-1]).any(axis=1)])
    firsts, inverse = order[is_first], np.empty(count, np.int64)
    inverse[order] = is_first.cumsum() - 1
    if not sorted:
        order = firsts.argsort(kind="stable")
        firsts, inverse = firsts[order], order.argsort(kind="stable")[inverse]
    return x[along(axis, firsts)], firsts[None], inverse[None], np.bincount(inverse)[None]


@operator("NonMaxSuppression")
def non_max_suppression(
    call: Call,
    boxes: Singles,
    scores: Singles,
    count_max: Indices | None = None,
    overlap_max: Singles | None = None,
    score_min: Singles | None = None,
    *,
    center_point_box: Flag = 0,
) -> Tensor:
    """Its work depends on the values, so rows run one by one, and pay for each box that is kept."""
    fits = scores.ndim == 4 and boxes.shape[1:] == (scores.shape[1], scores.shape[3], 4)
    check(fits, "the boxes do not fit the scores")
    most = 0 if count_max is None else single(count_max)
    overlap = 0.0 if overlap_max is None else single(overlap_max)
    least = -np.inf if score_min is None else single(score_min)
    boxes, scores = shared(boxes), shared(scores)
    call.make(boxes.shape, 40, 2 * PRODUCT_WORK)
    call.make(scores.shape, 0, FETCH_WORK)
    call.make(scores.shape[:2], 0, 20 * CALL_WORK)
    a, b = boxes[..., :2].swapaxes(1, 2), boxes[..., 2:].swapaxes(1, 2)
    low, high = (a - b / 2, a + b / 2) if center_point_box else (np.minimum(a, b), np.maximum(a, b))
    sides = high - low
    table = np.concatenate([low, high, sides[:, :1] * sides[:, 1:]], axis=1)
    kept: list[tuple[int, int, int]] = []
    for image, classes in enumerate(scores):
        for label, own in enumerate(classes):
            (places,) = (own > least).nonzero()
            call.spend(len(places) * _sorting_work(len(places)))
            places = places[(-own[places]).argsort(kind="stable")]
            chosen = _suppress(call, table[image], places, most, overlap)
            kept.extend((image, label, place) for place in chosen)
    return np.array(kept, np.int64).reshape(1, len(kept), 3)


def _suppress(
    call: Call, table: Tensor, places: Tensor, count_max: int, overlap_max: float
) -> list[int]:
    """Keep boxes in the given order, but none that overlaps a kept one too much.

    table: for each box a column with its low corner, its high corner and its area.
    """
    kept: list[int] = []
    while len(places) and len(kept) < count_max:
        call.make((), 256, 20 * CALL_WORK + 8 * PRODUCT_WORK * len(places))
        kept.append(int(places[0]))
        best, others = table[:, kept[-1], None], np.ascontiguousarray(table[:, places[1:]])
        sides = np.minimum(best[2:4], others[2:4]) - np.maximum(best[:2], others[:2])
        common = np.maximum(sides[0], 0) * np.maximum(sides[1], 0)
        places = places[1:][~(common / (best[4] + others[4] - common) > overlap_max)]
    return kept


def _count_chosen(is_chosen: Tensor) -> int:
    count: int = agreed(is_chosen.reshape(len(is_chosen), -1).sum(axis=1).tolist())
    return count


def _sorting_work(length: int, comparing: int = VALUE_WORK) -> int:
    """For each value of a list."""
    return 2 * LINE_WORK + (comparing + 2 * VALUE_WORK) * length.bit_length()
