"""The operators of `ai.onnx.ml` that prepare the columns of a table."""

from math import isnan, prod
from typing import Final, Literal

import numpy as np

from compute.exact.graph import floats
from compute.exact.graph.calls import Call
from compute.exact.graph.casting import cast
from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.hidden import check_rows
from compute.exact.graph.meter import CALL_WORK, PRODUCT_WORK, VALUE_WORK, check
from compute.exact.graph.registry import Flag, Floats, Indices, Numbers, Singles, Texts, operator
from compute.exact.graph.tables.lists import MISS_WORK, Longs, Lookup, check_lists, one_of
from compute.exact.graph.tables.scores import as_samples

_LOWEST: Final = np.finfo(np.float32).min


@operator("Scaler")
def scaler(call: Call, x: Numbers, *, offset: Singles, scale: Singles) -> Tensor:
    call.make(x.shape[1:], 20, 3 * PRODUCT_WORK)
    y: Tensor = (x if x.dtype.kind == "f" else cast(x, np.float32)) - _by_column(x, offset)
    y *= _by_column(x, scale)
    return y.astype(np.float32, copy=False)


@operator("Imputer")
def imputer(
    call: Call,
    x: Numbers,
    *,
    imputed_value_floats: Singles | None = None,
    imputed_value_int64s: Longs | None = None,
    replaced_value_float: float = 0.0,
    replaced_value_int64: int = 0,
) -> Tensor:
    values = _by_column(x, one_of(imputed_value_floats, imputed_value_int64s))
    check(values.dtype.kind == x.dtype.kind, "the input and the values differ in their types")
    call.make_like(x, 3 * VALUE_WORK, copies=3)
    replaced = replaced_value_float if x.dtype.kind == "f" else replaced_value_int64
    return np.where(np.isnan(x) if isnan(replaced) else x == replaced, values.astype(x.dtype), x)


@operator("Normalizer")
def normalizer(call: Call, x: Numbers, *, norm: Literal["MAX", "L1", "L2"] = "MAX") -> Tensor:
    """Divide each sample by its norm, unless that is zero. MAX is the largest value, with sign."""
    samples = as_samples(x)
    call.make(x.shape[1:], 12, 3 * PRODUCT_WORK)
    call.make(samples.shape[1:2], 12, floats.LINE_WORK)
    y: Tensor = cast(samples, np.float32)
    if norm == "MAX":
        norms = np.where(np.isnan(y), _LOWEST, y).max(axis=2, keepdims=True, initial=_LOWEST)
    elif norm == "L1":
        norms = floats.total(call, np.abs(y), (2,))
    else:
        norms = np.sqrt(floats.total(call, y * y, (2,)))
    norms[norms == 0] = 1
    y = y / norms
    return y.reshape(x.shape)


@operator("Binarizer")
def binarizer(call: Call, x: Floats, *, threshold: float = 0.0) -> Tensor:
    call.make_like(x, 3 * VALUE_WORK, copies=2)
    check_rows(~np.isnan(x), "a value is missing")
    return (x > threshold).astype(x.dtype)


@operator("OneHotEncoder")
class OneHotEncoder:
    def __init__(
        self,
        call: Call,
        *,
        cats_int64s: Longs | None = None,
        cats_strings: Texts | None = None,
        zeros: Flag = 1,
    ) -> None:
        categories = one_of(cats_int64s, cats_strings)
        self._lookup, self._width = Lookup(call, categories), len(categories)
        self._takes_unknown = zeros

    def __call__(self, call: Call, x: Tensor) -> Tensor:
        call.make(x.shape[1:], 32, 8 * VALUE_WORK)
        call.make((*x.shape[1:], self._width), 4)
        if x.dtype.kind == "f":
            # What x86 makes of NaN and of huge numbers, also when a converter lists categories.
            x = np.where(np.abs(x) < 2.0**63, x, -(2.0**63))
        places = self._lookup.find(call, x if x.dtype == TEXT else x.astype(np.int64))
        if not self._takes_unknown:
            check_rows(places >= 0, "a category is unknown to the model")
        y = np.zeros((x.size, self._width), np.float32)
        y[np.arange(x.size), places.ravel()] = places.ravel() >= 0
        return y.reshape(*x.shape, self._width)


@operator("LabelEncoder")
class LabelEncoder:
    def __init__(
        self,
        call: Call,
        *,
        keys_floats: Singles | None = None,
        keys_int64s: Longs | None = None,
        keys_strings: Texts | None = None,
        keys_tensor: Tensor | None = None,
        values_floats: Singles | None = None,
        values_int64s: Longs | None = None,
        values_strings: Texts | None = None,
        values_tensor: Tensor | None = None,
        default_float: float = -0.0,
        default_int64: int = -1,
        default_string: str = "_Unused",
        default_tensor: Tensor | None = None,
    ) -> None:
        keys = one_of(keys_floats, keys_int64s, keys_strings, keys_tensor)
        values = one_of(values_floats, values_int64s, values_strings, values_tensor)
        check_lists(keys, values)
        plain = {"f": default_float, "O": default_string}.get(values.dtype.kind, default_int64)
        default = one_of(default_tensor, default=np.array([plain], values.dtype))
        check(default.dtype == values.dtype and len(default) == 1, "the default does not fit")
        call.make(values.shape, values.itemsize, MISS_WORK)
        self._lookup, self._values = Lookup(call, keys), np.concatenate((values, default))

    def __call__(self, call: Call, x: Tensor) -> Tensor:
        call.make(x.shape[1:], self._values.itemsize, MISS_WORK)
        y: Tensor = self._values[self._lookup.find(call, x)]
        return y


@operator("CategoryMapper")
class CategoryMapper:
    def __init__(
        self,
        call: Call,
        *,
        cats_int64s: Longs,
        cats_strings: Texts,
        default_int64: int = -1,
        default_string: str = "_Unused",
    ) -> None:
        self._to_numbers = LabelEncoder(
            call, keys_strings=cats_strings, values_int64s=cats_int64s, default_int64=default_int64
        )
        self._to_texts = LabelEncoder(
            call,
            keys_int64s=cats_int64s,
            values_strings=cats_strings,
            default_string=default_string,
        )

    def __call__(self, call: Call, x: Tensor) -> Tensor:
        return self._to_numbers(call, x) if x.dtype == TEXT else self._to_texts(call, x)


@operator("ArrayFeatureExtractor")
def array_feature_extractor(call: Call, x: Tensor, indices: Indices) -> Tensor:
    """Choose along the last axis. A vector gives a matrix with one row."""
    count = prod(indices.shape[1:])
    check(x.ndim > 1 and count, "there is nothing to choose")
    x = x[:, None] if x.ndim == 2 else x
    call.make((*x.shape[1:-1], count), x.itemsize + 24, MISS_WORK)
    check_rows((indices >= 0) & (indices < x.shape[-1]), "there is no such column")
    return np.take_along_axis(x, indices.reshape(len(indices), *[1] * (x.ndim - 2), count), -1)


@operator("FeatureVectorizer")
def feature_vectorizer(call: Call, *xs: Numbers, inputdimensions: Longs) -> Tensor:
    """Set inputs side by side. Each is cut to its width, or filled with zeros."""
    check(inputdimensions.shape == (len(xs),), "each input needs one width")
    parts, widths = list(map(as_samples, xs)), inputdimensions.tolist()
    check(len({x.shape[1] for x in parts}) == 1 and min(widths) > 0, "the inputs do not fit")
    shape = parts[0].shape[1], sum(widths)
    call.make(shape, 16, 2 * PRODUCT_WORK)
    call.spend(CALL_WORK * len(xs))
    y, start = np.zeros((max(map(len, xs)), *shape), np.float32), 0
    for x, width in zip(parts, widths, strict=True):
        y[..., start : start + min(width, x.shape[2])] = cast(x[..., :width], np.float32)
        start += width
    return y


def _by_column(x: Tensor, values: Tensor) -> Tensor:
    """Check that there is one value for all columns, or one for each."""
    is_fitting = values.size == 1 or values.size == as_samples(x).shape[2]
    check(is_fitting, f"the model takes {values.size:,} features")
    return values.ravel()
