"""Helps operators with the hidden first axis, so that no row sees another."""

from collections.abc import Hashable, Sequence
from typing import Final

import numpy as np

from compute.exact.graph.form import NODE_VALUES_MAX, Tensor
from compute.exact.graph.meter import Apart, check

_ALL: Final = (slice(None),)


def axis_of(x: Tensor, axis: int, further: int = 0) -> int:
    """Turn an axis of the graph into one of numpy. further: axes that the result adds."""
    rank = x.ndim - 1 + further
    check(-rank <= axis < rank, "there is no such axis")
    return axis % rank + 1


def aligned(*xs: Tensor) -> list[Tensor]:
    """Give tensors one rank, so that broadcasting matches their hidden axes with each other."""
    rank = max(x.ndim for x in xs)
    return [x if x.ndim == rank else x[_ALL + (None,) * (rank - x.ndim)] for x in xs]


def joint_shape(*shapes: tuple[int, ...]) -> tuple[int, ...]:
    """Broadcast shapes of one rank. Unlike numpy's function, it takes any size."""
    joint = shapes[0]
    for shape in shapes[1:]:
        if shape != joint:
            lengths = []
            for a, b in zip(joint, shape, strict=True):
                check(a == b or a == 1 or b == 1, "the shapes do not fit each other")
                lengths.append(b if a == 1 else a)
            joint = tuple(lengths)
    return joint


def for_all_rows(*xs: Tensor) -> list[Tensor]:
    """Give tensors one length of the hidden axis."""
    rows = max(map(len, xs))
    return [x if len(x) == rows else np.broadcast_to(x, (rows, *x.shape[1:])) for x in xs]


def agreed[Key: Hashable](keys: Sequence[Key]) -> Key:
    """Get what decides a shape or a charge, from one key for each row. Raises Apart."""
    if len(set(keys)) > 1:
        raise Apart(keys)
    return keys[0]


def known(x: Tensor) -> Tensor:
    """Get a few numbers that decide a shape, without the hidden axis. Raises Apart."""
    check(x.size // len(x) <= NODE_VALUES_MAX, "too many values decide a shape")
    if len(x) > 1:
        agreed([row.tobytes() for row in x[:, None]])
    return x[0, ...]


def shared(x: Tensor) -> Tensor:
    """Get weights without the hidden axis. Raises Apart if each row has its own."""
    if len(x) > 1:
        raise Apart(range(len(x)))
    return x[0, ...]


def check_rows(holds: Tensor, why: str) -> None:
    """Fail the rows in which a condition is false anywhere. The others stay together."""
    if not holds.all():
        check(agreed([bool(row.all()) for row in holds]), why)


def check_one_type(*xs: Tensor | None) -> None:
    check(len({x.dtype for x in xs if x is not None}) == 1, "the inputs differ in their types")
