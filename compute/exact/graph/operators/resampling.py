"""Operators that read a tensor between its values: Resize and GridSample."""

from collections.abc import Callable
from functools import reduce
from itertools import product
from math import ceil
from typing import Final, Literal, TypeAlias

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.casting import cast
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    check_one_type,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    PRODUCT_WORK,
    VALUE_WORK,
    check,
)
from compute.exact.graph.operands import (
    FETCH_WORK,
    axes_of,
    charge_copy,
    listed,
    lying_along,
)
from compute.exact.graph.registry import (
    Flag,
    Floats,
    Indices,
    Ints,
    Numbers,
    Singles,
    operator,
)

_Coordinates: TypeAlias = Literal[
    "half_pixel", "half_pixel_symmetric", "pytorch_half_pixel", "align_corners", "asymmetric"
]
_Rounding: TypeAlias = Literal["round_prefer_floor", "round_prefer_ceil", "floor", "ceil"]
_HALF: Final = 0.5 + 1e-6
"""A place that misses the middle by a rounding error is still a tie."""
_ROUNDINGS: Final[dict[str, Callable[[Tensor], Tensor]]] = {
    "round_prefer_floor": lambda places: np.ceil(places - _HALF),
    "round_prefer_ceil": lambda places: np.floor(places + _HALF),
    "floor": np.floor,
    "ceil": np.ceil,
}

# ruff: noqa: ARG001  Only `tf_crop_and_resize`, which does not run, has a region and an outside.


@operator("Resize")
def resize(
    call: Call,
    x: Numbers,
    roi: Floats | None = None,
    scales: Singles | None = None,
    sizes: Indices | None = None,
    *,
    mode: Literal["nearest", "linear", "cubic"] = "nearest",
    coordinate_transformation_mode: _Coordinates = "half_pixel",
    nearest_mode: _Rounding = "round_prefer_floor",
    keep_aspect_ratio_policy: Literal["stretch", "not_larger", "not_smaller"] = "stretch",
    axes: Ints | None = None,
    antialias: Flag = 0,
    cubic_coeff_a: float = -0.75,
    exclude_outside: Flag = 0,
    extrapolation_value: float = 0.0,
) -> Tensor:
    """The axes are resized in turn. Places are float32, as in the libraries that train models."""
    check(mode == "nearest" or x.dtype.kind == "f", "only floats can be interpolated")
    call.spend(20 * CALL_WORK)
    named = range(1, x.ndim) if axes is None else axes_of(x, axes)
    olds = [x.shape[axis] for axis in named]
    targets = _find_targets(olds, scales, sizes, keep_aspect_ratio_policy)
    if olds == [new for new, _ in targets]:
        return x
    for axis, old, (new, scale) in zip(named, olds, targets, strict=True):
        if new == old and (scale == 1 or antialias):
            continue
        check(old and new > 0, "an axis is empty")
        call.make((new,), 40, 4 * PRODUCT_WORK)
        call.spend(40 * CALL_WORK)
        places = _find_places(coordinate_transformation_mode, old, new, scale)
        call.make_like(x, 2 * VALUE_WORK)
        x, shape = np.ascontiguousarray(x), (*x.shape[1:axis], new, *x.shape[axis + 1 :])
        if mode == "nearest":
            charge_copy(call, x, shape, 2 * VALUE_WORK)
            x = x.take(_ROUNDINGS[nearest_mode](places).astype(np.int64), axis, mode="clip")
            continue
        cubic = cubic_coeff_a if mode == "cubic" else None
        taps, weights = _find_taps(call, places, min(scale, 1) if antialias else 1, cubic)
        if exclude_outside:
            weights[(taps < 0) | (taps >= old)] = 0
        if exclude_outside or antialias:
            weights /= np.add.accumulate(weights)[-1]
        call.make(shape, 3 * x.itemsize, len(taps) * (PRODUCT_WORK + 2 * VALUE_WORK))
        y = np.zeros((len(x), *shape), x.dtype)
        for tap, weight in zip(taps, weights.astype(x.dtype), strict=True):
            y += x.take(tap, axis, mode="clip") * lying_along(weight, axis, x.ndim)
        x = y
    return x


@operator("GridSample")
def grid_sample(
    call: Call,
    x: Floats,
    grid: Floats,
    *,
    mode: Literal["linear", "nearest"] = "linear",
    padding_mode: Literal["zeros", "border"] = "zeros",
    align_corners: Flag = 0,
) -> Tensor:
    check_one_type(x, grid)
    lengths = x.shape[3:]
    fits = x.ndim == grid.ndim > 3 and (grid.shape[1], grid.shape[-1]) == (x.shape[1], len(lengths))
    check(fits and all(lengths), "the grid does not fit the input")
    corners = 2 ** len(lengths) if mode == "linear" else 1
    shape = (*grid.shape[1:-1], x.shape[2])
    call.make(grid.shape[1:], 96, (4 + corners) * 2 * PRODUCT_WORK)
    call.make(shape, 4 * x.itemsize, corners * (FETCH_WORK + PRODUCT_WORK))
    call.spend((40 + 5 * corners) * len(lengths) * CALL_WORK)
    neighbours = []
    for axis, length in enumerate(lengths, 1):
        share = (grid[..., -axis] + 1) / 2
        places = share * (length - 1) if align_corners else share * length - 0.5
        places = places.clip(*((0, length - 1) if padding_mode == "border" else (-1, length)))
        neighbours.append(_find_neighbours(places, length, mode))
    images = [lying_along(np.arange(x.shape[axis]), axis, grid.ndim - 1) for axis in (0, 1)]
    pixels, y = np.moveaxis(x, 2, -1), np.zeros((max(len(x), len(grid)), *shape), x.dtype)
    for corner in product(*neighbours):
        taps, weights = zip(*corner, strict=True)
        y += pixels[(*images, *taps)] * reduce(np.multiply, weights)[..., None]
    return np.moveaxis(y, -1, 2)


def _find_targets(
    olds: list[int], scales: Tensor | None, sizes: Tensor | None, policy: str
) -> list[tuple[int, float]]:
    """Find the new length and the scale of each axis."""
    factors, news = ([] if own is None else listed(own) for own in (scales, sizes))
    check(sorted((len(factors), len(news))) == [0, len(olds)], "it takes scales or sizes by axis")
    if factors:
        return [(int(np.float32(old * it)), it) for old, it in zip(olds, factors, strict=True)]
    factors = [1.0 if new == old else new / old for old, new in zip(olds, news, strict=True)]
    if policy == "stretch":
        return list(zip(news, factors, strict=True))
    scale = min(factors) if policy == "not_larger" else max(factors)
    return [(int(old * scale + 0.5), scale) for old in olds]


def _find_places(coordinates: str, old: int, new: int, scale: float) -> Tensor:
    """Say where each new value lies among the old ones."""
    steps: Tensor = np.arange(new).astype(np.float32)
    if coordinates == "align_corners":
        # ONNX's tests take the length before it is rounded, and ONNX Runtime the one after.
        is_whole = abs(old * scale - new) <= new * 2.0**-22
        check(is_whole, "align_corners is ambiguous if a scale gives no whole length; give sizes")
        places = steps * (old - 1) / max(new - 1, 1)
    elif coordinates == "asymmetric" or (coordinates == "pytorch_half_pixel" and new == 1):
        places = steps / scale
    else:
        places = (steps + 0.5) / scale - 0.5
    if coordinates == "half_pixel_symmetric":
        places += (old - new / scale) / 2
    floats: Tensor = places.astype(np.float64)
    return floats


def _find_taps(
    call: Call, places: Tensor, shrinking: float, cubic: float | None
) -> tuple[Tensor, Tensor]:
    """Find the neighbours of each place, in a column, and their weights.

    shrinking: below 1, it widens the filter. cubic: the parameter of Keys' filter, or else linear.
    """
    reach = ceil((1 if cubic is None else 2) / shrinking)
    call.make((2 * reach, len(places)), 64, 8 * PRODUCT_WORK)
    call.spend(2 * reach * 6 * CALL_WORK)
    taps = np.floor(places).astype(np.int64) + np.arange(1 - reach, 1 + reach)[:, None]
    gaps = abs(taps - places) * shrinking
    if cubic is None:
        return taps, np.where(gaps < 1, 1 - gaps, 0)
    near = ((cubic + 2) * gaps - (cubic + 3)) * gaps * gaps + 1
    far = (((gaps - 5) * gaps + 8) * gaps - 4) * cubic
    return taps, np.where(gaps <= 1, near, np.where(gaps < 2, far, 0))


def _find_neighbours(places: Tensor, length: int, mode: str) -> list[tuple[Tensor, Tensor]]:
    """Give indices and weights along one axis of an image. What lies outside weighs nothing."""
    if mode == "nearest":
        pairs = [(np.rint(places), np.ones_like(places))]
    else:
        low = np.floor(places)
        pairs = [(low, low + 1 - places), (low + 1, places - low)]
    return [
        (cast(taps, np.int64).clip(0, length - 1), weights * ((taps >= 0) & (taps < length)))
        for taps, weights in pairs
    ]
