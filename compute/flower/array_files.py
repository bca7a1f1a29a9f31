"""Named arrays in a safetensors file, read and written in pieces, so that memory stays flat.

The safetensors library wants all arrays at once, and forgets their order. This module imports
nothing of AIOS, because `host` loads it in the environment of an app.
"""

import json
import math
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from types import TracebackType
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

TYPE_NAMES: Final = {
    "b1": "BOOL",
    "u1": "U8",
    "i1": "I8",
    "u2": "U16",
    "i2": "I16",
    "u4": "U32",
    "i4": "I32",
    "u8": "U64",
    "i8": "I64",
    "f2": "F16",
    "f4": "F32",
    "f8": "F64",
}
HEADER_BYTES_MAX: Final = 16 << 20
_METADATA: Final = "__metadata__"


class ArrayForm(NamedTuple):
    kind: str
    """A key of `TYPE_NAMES`."""
    shape: tuple[int, ...]

    @property
    def size(self) -> int:
        return math.prod(self.shape)

    @property
    def item_bytes(self) -> int:
        return int(self.kind[1])


class ArrayFile:
    """Its methods raise OSError, and ValueError for a file that is malformed or has other types."""

    def __init__(self, path: Path) -> None:
        self.path = path
        with path.open("rb") as file:
            header_bytes = int.from_bytes(file.read(8), "little")
            if header_bytes > HEADER_BYTES_MAX:
                raise ValueError("it is no safetensors file")
            header, file_bytes = file.read(header_bytes), file.seek(0, os.SEEK_END)
        self.forms: dict[str, ArrayForm] = {}
        """In the order of the header."""
        self._offsets: dict[str, int] = {}
        for name, form, start in _read_header(header, file_bytes - 8 - header_bytes):
            self.forms[name], self._offsets[name] = form, 8 + header_bytes + start

    @property
    def values(self) -> int:
        return sum(form.size for form in self.forms.values())

    def read(self, name: str, start: int, count: int) -> NDArray[Any]:
        """Read consecutive values of the flattened array."""
        form = self.forms[name]
        values = np.empty(count, f"<{form.kind}")
        with self.path.open("rb") as file:
            file.seek(self._offsets[name] + start * form.item_bytes)
            if file.readinto(values.view(np.uint8).data) != values.nbytes:
                raise ValueError("the file has been cut short")
        return values

    def load(self, name: str) -> NDArray[Any]:
        form = self.forms[name]
        return self.read(name, 0, form.size).reshape(form.shape)

    def load_all(self) -> dict[str, NDArray[Any]]:
        return {name: self.load(name) for name in self.forms}


class ArrayWriter:
    """A new file, whose values may come in any order. The same arrays give the same bytes."""

    def __init__(self, path: Path, forms: Mapping[str, ArrayForm]) -> None:
        """Raises OSError, and ValueError for a name or type that the format lacks."""
        if _METADATA in forms or any(form.kind not in TYPE_NAMES for form in forms.values()):
            raise ValueError("an array has a reserved name, or no real numbers")
        self._forms, self._offsets, end = forms, dict[str, int](), 0
        # The widest types come first, because PyTorch needs each array aligned.
        for name in sorted(forms, key=lambda name: -forms[name].item_bytes):
            self._offsets[name], end = end, end + forms[name].size * forms[name].item_bytes
        header = json.dumps({name: self._describe(name) for name in forms}, separators=(",", ":"))
        header += " " * (-len(header) % 8)
        self._start = 8 + len(header)
        self._file = open(path, "wb", opener=_open_private)  # noqa: SIM115  # `__exit__` closes it
        self._file.write(len(header).to_bytes(8, "little") + header.encode())
        self._file.truncate(self._start + end)

    def write(self, name: str, start: int, values: NDArray[Any]) -> None:
        """Write consecutive values of the flattened array, in the type of its form."""
        form = self._forms[name]
        self._file.seek(self._start + self._offsets[name] + start * form.item_bytes)
        flat = np.ascontiguousarray(values, f"<{form.kind}").reshape(-1)
        self._file.write(flat.view(np.uint8).data)

    def __enter__(self) -> "ArrayWriter":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, fault: object, trace: TracebackType | None
    ) -> None:
        self._file.close()

    def _describe(self, name: str) -> dict[str, object]:
        form, start = self._forms[name], self._offsets[name]
        offsets = [start, start + form.size * form.item_bytes]
        return {"dtype": TYPE_NAMES[form.kind], "shape": form.shape, "data_offsets": offsets}


def form_of(array: NDArray[Any]) -> ArrayForm:
    return ArrayForm(array.dtype.str[1:], array.shape)


def write_arrays(path: Path, arrays: Mapping[str, NDArray[Any]]) -> None:
    """Raises as `ArrayWriter`."""
    with ArrayWriter(path, {name: form_of(array) for name, array in arrays.items()}) as writer:
        for name, array in arrays.items():
            writer.write(name, 0, array)


def _read_header(header: bytes, data_bytes: int) -> Iterable[tuple[str, ArrayForm, int]]:
    kinds, found = {name: kind for kind, name in TYPE_NAMES.items()}, []
    try:
        for name, entry in json.loads(header).items():
            if name == _METADATA:
                continue
            if entry["dtype"] not in kinds:
                kind = str(entry["dtype"])[:16]
                raise ValueError(f"it has the type {kind!r}, which numpy lacks; save it as float32")
            form = ArrayForm(kinds[entry["dtype"]], tuple(entry["shape"]))
            start, end = entry["data_offsets"]
            if not all(type(number) is int and number >= 0 for number in (start, *form.shape)):
                raise ValueError("it is no safetensors file")
            if end - start != form.size * form.item_bytes or end > data_bytes:
                raise ValueError("the file has been cut short")
            found.append((name, form, start))
    except (AttributeError, LookupError, RecursionError, TypeError, UnicodeError):
        raise ValueError("it is no safetensors file") from None
    except json.JSONDecodeError:
        raise ValueError("it is no safetensors file") from None
    return found


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
