"""Reads the tensors and attributes of an ONNX file, and counts their size before it does."""

import math
import os
import re
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

import numpy as np
from onnx import AttributeProto, TensorProto

from compute.exact.graph.form import RANK_MAX, TEXT, TYPES, Attribute, Tensor
from compute.exact.graph.meter import count_values
from compute.formats.onnx.canonical import check_size
from compute.formats.onnx.importing.refusal import Refusal
from compute.formats.onnx.packing import malformed

_FIELDS: Final = {
    "float32": "float_data",
    "float64": "double_data",
    "int64": "int64_data",
    "uint32": "uint64_data",
    "uint64": "uint64_data",
    "object": "string_data",
}
"""Where values lie that are not raw. All other types use `int32_data`."""
_LISTS: Final[dict[int, tuple[str, np.dtype[Any]]]] = {
    AttributeProto.INTS: ("ints", np.dtype(np.int64)),
    AttributeProto.FLOATS: ("floats", np.dtype(np.float32)),
    AttributeProto.STRINGS: ("strings", TEXT),
}
_POINTER: Final = b"version https://git-lfs"


class TensorReader:
    def __init__(self, path: Path | None, refusal: Refusal) -> None:
        """path: of the model. Without it, external data is refused."""
        self._path, self._refusal = path, refusal
        self._size_bytes = 0

    def read_attribute(self, attribute: AttributeProto) -> Attribute | None:
        """Give None for graphs, sparse tensors and types, which no operator takes."""
        if attribute.type == AttributeProto.TENSOR:
            return self.read(attribute.t)
        if attribute.type == AttributeProto.INT:
            return int(attribute.i)
        if attribute.type == AttributeProto.FLOAT:
            return math.nan if math.isnan(attribute.f) else float(attribute.f)
        if attribute.type == AttributeProto.STRING:
            self._count(len(attribute.s))
            return read_text(attribute.s)
        if attribute.type in _LISTS:
            field, dtype = _LISTS[attribute.type]
            self._count(len(getattr(attribute, field)) * dtype.itemsize)
            return self._read_list(getattr(attribute, field), dtype)
        return None

    def read(self, tensor: TensorProto) -> Tensor:
        dtype, shape = self._refusal.read_type(tensor.data_type), tuple(tensor.dims)
        if len(shape) > RANK_MAX:
            self._refusal.add(f"a tensor with more than {RANK_MAX} axes")
        if len(shape) > RANK_MAX or tensor.data_type not in TYPES:
            return np.zeros(1, dtype)
        misfit = malformed(f"the values of the tensor {tensor.name[:80]!a} do not fit its shape")
        if min(shape, default=0) < 0:
            raise misfit
        self._count(count_values(shape) * dtype.itemsize)
        size_bytes = math.prod(shape) * dtype.itemsize
        is_external = tensor.data_location == TensorProto.EXTERNAL
        raw = self._read_external(tensor, size_bytes) if is_external else tensor.raw_data
        if not raw:
            x = self._read_list(getattr(tensor, _FIELDS.get(dtype.name, "int32_data")), dtype)
        elif dtype == TEXT or len(raw) != size_bytes:
            raise misfit
        else:
            x = np.frombuffer(raw, np.uint8) > 0 if dtype.kind == "b" else np.frombuffer(raw, dtype)
        if x.nbytes != size_bytes:
            raise misfit
        return x.reshape(shape)

    def _count(self, size_bytes: int) -> None:
        self._size_bytes += size_bytes
        check_size(self._size_bytes)

    def _read_list(self, values: Sequence[Any], dtype: np.dtype[Any]) -> Tensor:
        if dtype == TEXT:
            self._count(sum(map(len, values)))
            return np.fromiter(map(lru_cache(read_text), values), TEXT, len(values))
        try:
            x = np.fromiter(values, dtype, len(values))
        except OverflowError:
            raise malformed(f"a tensor of {dtype} holds a value beyond that type") from None
        if dtype.kind == "f":
            x[np.isnan(x)] = np.nan  # Only some builds of protobuf keep the bits of a NaN.
        return x

    def _read_external(self, tensor: TensorProto, size_bytes: int) -> bytes:
        entries = {entry.key: read_text(entry.value) for entry in tensor.external_data}
        location, offset = entries.get("location", ""), entries.get("offset", "0")
        name = f"the model's external data {location[:200]!a}"
        if self._path is None or (target := _locate(self._path, location)) is None:
            raise malformed(f"{name} must lie inside the model's folder")
        if not os.path.isfile(target):  # Path raises for a name that is too long.
            raise malformed(f"{name} is missing; keep it beside {self._path.name}")
        is_whole = entries.get("length", "0") in ("0", str(size_bytes))
        if not (is_whole and re.fullmatch("[0-9]{1,18}", offset)):
            raise malformed(f"an offset or a length in {name} does not fit its tensor")
        with target.open("rb") as file:
            refuse_pointer(name, file.read(len(_POINTER)))
            if int(offset) + size_bytes > target.stat().st_size:
                raise malformed(f"{name} is cut short; copy or export it again")
            file.seek(int(offset))
            return file.read(size_bytes)


def read_text(text: str | bytes) -> str:
    """Decode a text. Protobuf gives bytes also for a name, if that is not UTF-8."""
    try:
        return text if isinstance(text, str) else text.decode()
    except UnicodeDecodeError:
        raise malformed("a text in the model is not UTF-8") from None


def refuse_pointer(name: str, start: bytes) -> None:
    if start.startswith(_POINTER):
        raise malformed(f"{name} is only a pointer of Git LFS; fetch the file with `git lfs pull`")


def _locate(model: Path, location: str) -> Path | None:
    """Find external data. It is sent with a job, so a model must not name any other file."""
    if "\0" in location or Path(location).is_absolute() or ".." in Path(location).parts:
        return None
    target = Path(os.path.realpath(model.parent / location))
    # In the cache of Hugging Face, the model and its data are both links into a folder `blobs`.
    store = next((it for it in model.resolve().parents[:2] if it.name == "blobs"), None)
    is_cached = model.is_symlink() and store is not None and target.is_relative_to(store)
    return target if is_cached or target.is_relative_to(model.parent.resolve()) else None
