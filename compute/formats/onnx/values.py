"""Gives a user's values the type and the shape of an input. No whole number changes on the way."""

import math
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import TEXT, Tensor
from compute.formats.onnx.document import GraphInput, Shape
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

_EXACT_MAX: Final = 2**53 - 1
"""A larger float may have been rounded."""


def fit_shape(own: GraphInput, given: Shape) -> Shape:
    """Find the shape in which the graph sees the values of one row.

    They may lack the axis of the rows and others of length 1, or be flat. Raises
    Invalid(`cell_unfit`).
    """
    axes, size = own.axes or (), math.prod(given)
    fixed = math.prod(length for length in axes if length is not None)
    shapes = [(1, *given), given]
    if len(given) <= 1 and axes.count(None) <= 1 and fixed:
        shapes.append(tuple(size // fixed if length is None else length for length in axes))
    if len(given) == sum(length != 1 for length in axes):
        lengths = iter(given)
        shapes.append(tuple(1 if length == 1 else next(lengths) for length in axes))
    for shape in shapes:
        if own.takes(shape) and math.prod(shape) == size:
            return shape
    raise _unfit(own, f"{describe_input(own)}, not {' × '.join(map(str, given)) or 1}")


def describe_input(own: GraphInput) -> str:
    """Say what an input takes for each row, such as `3 × any × any numbers`."""
    axes = (None,) if own.axes is None else own.axes
    lengths = [str(length or "any") for length in (axes[1:] if axes[:1] == (1,) else axes)]
    kind = "text" if own.is_text else "number"
    return f"one {kind}" if own.size == 1 else f"{' × '.join(lengths)} {kind}s"


def narrow(numbers: Tensor, dtype: np.dtype[Any]) -> tuple[Tensor, Tensor]:
    """Convert numbers, and tell for each whether the type cannot hold it. Floats are rounded."""
    with np.errstate(all="ignore"):
        if dtype.kind == "f":
            floats = numbers.astype(dtype)
            floats[np.isnan(floats)] = np.nan  # The bytes of a row must not depend on the machine.
            return floats, np.zeros(numbers.shape, np.bool_)
        low, high = _bounds(dtype)
        if numbers.dtype.kind == "f":
            numbers = numbers.astype(np.float64)
            is_unfit = numbers != np.trunc(numbers).clip(
                max(low, -_EXACT_MAX), min(high, _EXACT_MAX)
            )
        else:
            own_low, own_high = _bounds(numbers.dtype)
            is_unfit = (numbers < max(low, own_low)) | (numbers > min(high, own_high))
        return np.where(is_unfit, 0, numbers).astype(dtype), is_unfit


def describe_range(dtype: np.dtype[Any]) -> str:
    """Say which numbers `narrow` takes for a type without fractions."""
    return "true or false" if dtype == np.bool_ else f"a whole number ({dtype.name})"


def read_value(own: GraphInput, value: Any) -> Tensor:
    """Make an input of a number, a text, None, or lists of them. Raises Invalid(`cell_unfit`)."""
    shape, items = list[int](), [value]
    while items and all(isinstance(item, list) for item in items):
        if len(lengths := {*map(len, items)}) > 1:
            raise _unfit(own, "lists of equal length")
        shape, items = [*shape, *lengths], [inner for item in items for inner in item]
    fitted = fit_shape(own, tuple(shape))
    try:
        if own.is_text:
            texts = ["" if item is None else item for item in items]
            "".join(texts).encode()
            return np.array(texts, TEXT).reshape(fitted)
        if not all(item is None or isinstance(item, int | float) for item in items):
            raise _unfit(own, describe_input(own))
        are_whole = own.sent_dtype.kind != "f" and all(isinstance(item, int) for item in items)
        numbers = np.array(items, np.int64 if are_whole else np.float64)
    except TypeError, UnicodeError, OverflowError:
        raise _unfit(own, describe_input(own)) from None
    x, is_unfit = narrow(numbers, own.sent_dtype)
    if is_unfit.any():
        raise _unfit(own, f"{describe_range(own.sent_dtype)} for each value")
    return x.reshape(fitted)


def _bounds(dtype: np.dtype[Any]) -> tuple[int, int]:
    return (0, 1) if dtype == np.bool_ else (int(np.iinfo(dtype).min), int(np.iinfo(dtype).max))


def _unfit(own: GraphInput, what: str) -> Invalid:
    return Invalid("cell_unfit", f"the input {quoted(own.name)} takes {what}")
