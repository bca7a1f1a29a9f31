"""Reads the header of a GGUF file: its metadata, and the places of its tensors.

The format is that of ggml's `gguf.cpp`, in versions 2 and 3. Each count and length is compared with
the rest of the file, and with a limit, before anything of that size is read or allocated.
"""

import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.exact.architectures.settings import shown as shown
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.transformer.architecture import unsupported
from compute.pretrained.config import malformed
from compute.pretrained.stored import FLOAT_TYPES, LFS_POINTER, StoredTensor
from p2p_aios.errors import Invalid

MAGIC: Final = b"GGUF"
HEADER_BYTES_MAX: Final = 64 << 20
KEYS_MAX: Final = 1 << 12
TENSORS_MAX: Final = 1 << 12
STRINGS_MAX: Final = 1 << 21
"""In all arrays together: mostly tokens and merges."""
DIMENSIONS_MAX: Final = 4
ALIGNMENT_MAX: Final = 1 << 16
FIRST_BYTES: Final = 1 << 16
"""So much is read at first. Each further read doubles it."""
TYPE_NAMES: Final = (
    *("F32", "F16", "Q4_0", "Q4_1", "Q4_2", "Q4_3", "Q5_0", "Q5_1", "Q8_0", "Q8_1"),
    *("Q2_K", "Q3_K", "Q4_K", "Q5_K", "Q6_K", "Q8_K", "IQ2_XXS", "IQ2_XS", "IQ3_XXS", "IQ1_S"),
    *("IQ4_NL", "IQ3_S", "IQ2_S", "IQ4_XS", "I8", "I16", "I32", "I64", "F64", "IQ1_M", "BF16"),
    *("Q4_0_4_4", "Q4_0_4_8", "Q4_0_8_8", "TQ1_0", "TQ2_0", "IQ4_NL_4_4", "IQ4_NL_4_8"),
    *("IQ4_NL_8_8", "MXFP4", "NVFP4", "Q1_0", "Q2_0", "F8_E4M3"),
)
"""Of tensors, by their numbers in ggml."""
_ITEMS: Final = {
    **{name: (kind.dtype, kind.weights) for name, kind in BLOCK_TYPES.items()},
    **{name: (dtype, 1) for name, dtype in FLOAT_TYPES.items()},
}
_UNKNOWN_ITEM: Final = np.dtype([]), 1
"""It has no bytes."""
_STRING: Final = 8
_ARRAY: Final = 9
_NUMBERS: Final = {**dict(enumerate("BbHhIif?")), 10: "Q", 11: "q", 12: "d"}
"""The other types of metadata, as `struct` and numpy name them."""
_LENGTH: Final = struct.Struct("<Q")

ReadBeginning = Callable[[int], bytes]
"""Gives the first so many bytes of a file."""


@dataclass(frozen=True, slots=True)
class GgufHeader:
    metadata: dict[str, Any]
    """An array is a list of strings, or a numpy array. Bad UTF-8 is kept by `surrogateescape`."""
    tensors: dict[str, StoredTensor]
    size: int
    """Of the header itself, in bytes."""
    unknown_types: frozenset[str] = frozenset()
    """If there are any, the tensors have only their shapes, and `check_types` refuses the file."""


def read_header(path: Path, bytes_max: int = HEADER_BYTES_MAX) -> GgufHeader:
    """Read the header of a file on this machine. Raises as `parse_header`, and OSError."""

    def read(size: int) -> bytes:
        with path.open("rb") as file:
            return file.read(size)

    return parse_header(path, path.stat().st_size, read, bytes_max)


def parse_header(
    path: Path, file_bytes: int, read: ReadBeginning, bytes_max: int = HEADER_BYTES_MAX
) -> GgufHeader:
    """Parse the header of a file, which need not have arrived at `path` yet.

    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`.
    """
    cursor = _Cursor(path, file_bytes, read, bytes_max)
    _check_version(cursor)
    tensors, keys = cursor.count("tensors", TENSORS_MAX), cursor.count("keys", KEYS_MAX)
    metadata: dict[str, Any] = {}
    for _ in range(keys):
        if (key := cursor.string()) in metadata:
            raise cursor.fault(f"has the key {shown(key)} twice")
        metadata[key] = _read_value(cursor, key)
    alignment = metadata.get("general.alignment", 32)
    if (
        type(alignment) is not int
        or not 0 < alignment <= ALIGNMENT_MAX
        or ALIGNMENT_MAX % alignment
    ):
        raise cursor.fault(f"needs a power of 2 up to {ALIGNMENT_MAX} as its general.alignment")
    listed, unknown_types = _read_tensors(cursor, tensors)
    if unknown_types:
        return GgufHeader(metadata, listed, cursor.at, frozenset(unknown_types))
    return GgufHeader(metadata, _place_tensors(cursor, listed, alignment), cursor.at)


def check_types(headers: Iterable[GgufHeader]) -> None:
    """Refuse a model for the types of its tensors. Raises Invalid(`pretrained_unsupported`).

    It advises another quantization, so it comes after all checks that one would fail too.
    """
    unknown_types = {name for header in headers for name in header.unknown_types}
    if named := ", ".join(sorted(unknown_types)[: len(TYPE_NAMES)]):
        raise unsupported(
            f"it has tensors of the type {named}; AIOS runs its architecture, but only in "
            f"{', '.join(sorted(_ITEMS))}. Choose another file of it, such as Q4_K_M or Q8_0"
        )


class _Cursor:
    """Moves through the beginning of a file, and gets more of it when it must."""

    def __init__(self, path: Path, file_bytes: int, read: ReadBeginning, bytes_max: int) -> None:
        self.path, self.file_bytes, self._read, self._bytes_max = path, file_bytes, read, bytes_max
        self.data, self.at = read(min(FIRST_BYTES, file_bytes)), 0
        self._strings = 0

    def fault(self, why: str) -> Invalid:
        return malformed(f"{self.path.name} {why}")

    def take(self, size: int) -> bytes:
        start, self.at = self.at, self.at + size
        return self._reach(self.at)[start : self.at]

    def number(self, code: str) -> Any:
        return struct.unpack(f"<{code}", self.take(struct.calcsize(f"<{code}")))[0]

    def count(self, what: str, most: int, code: str = "Q") -> int:
        if (count := int(self.number(code))) > most:
            raise self.fault(f"claims {count:,} {what}, but may have at most {most:,}")
        return count

    def string(self) -> str:
        return self.take(self.number("Q")).decode("utf-8", "surrogateescape")

    def strings(self) -> list[str]:
        """Read an array. It is most of a header, so the loop does not call `string`."""
        count = self.count("strings in an array", STRINGS_MAX - self._strings)
        self._strings += count
        data, end, unpack, strings = (
            self._reach(self.at + 8 * count),
            self.at,
            _LENGTH.unpack_from,
            [],
        )
        for _ in range(count):
            if (start := end + 8) > len(data):
                data = self._reach(start)
            if (end := start + unpack(data, end)[0]) > len(data):
                data = self._reach(end)
            strings.append(data[start:end].decode("utf-8", "surrogateescape"))
        self.at = end
        return strings

    def _reach(self, end: int) -> bytes:
        if end > self.file_bytes:
            raise self.fault("is cut or damaged: its header goes beyond its end")
        if end > self._bytes_max:
            raise self.fault(f"claims a header of more than {self._bytes_max:,} bytes")
        if end > len(self.data):
            wanted = max(end, 2 * len(self.data))
            self.data = self._read(min(wanted, self.file_bytes, self._bytes_max))
        if end > len(self.data):
            raise self.fault("was cut while it was read")
        return self.data


def _check_version(cursor: _Cursor) -> None:
    if cursor.data.startswith(LFS_POINTER):
        raise cursor.fault("is a pointer; run `git lfs pull`")
    if not cursor.data.startswith(MAGIC):
        why = "it does not begin with the letters GGUF" if cursor.data else "it is empty"
        if cursor.data.lstrip().startswith(b"<"):
            why = "it looks like a web page; download the model's file itself"
        raise cursor.fault(f"is no GGUF file: {why}")
    cursor.take(len(MAGIC))
    if (version := cursor.number("I")) == 3 << 24:
        raise unsupported(f"{cursor.path.name} is for big-endian processors")
    if version not in (2, 3):
        raise unsupported(f"{cursor.path.name} has version {version} of GGUF, not 2 or 3")


def _read_value(cursor: _Cursor, key: str) -> Any:
    kind = cursor.number("I")
    if is_array := kind == _ARRAY:
        kind = cursor.number("I")
    if kind == _STRING:
        return cursor.strings() if is_array else cursor.string()
    if kind not in _NUMBERS:
        what = "an array of arrays" if kind == _ARRAY else f"a value of the unknown type {kind}"
        raise cursor.fault(f"has {what} as its {shown(key)}")
    if not is_array:
        return cursor.number(_NUMBERS[kind])
    dtype = np.dtype(f"<{_NUMBERS[kind]}")
    return np.frombuffer(cursor.take(cursor.number("Q") * dtype.itemsize), dtype)


def _read_tensors(cursor: _Cursor, count: int) -> tuple[dict[str, StoredTensor], set[str]]:
    """Read the table of tensors, whose offsets count from the first of them, and unknown types."""
    tensors: dict[str, StoredTensor] = {}
    unknown = set()
    for _ in range(count):
        if (name := cursor.string()) in tensors:
            raise cursor.fault(f"has the tensor {shown(name)} twice")
        dimensions = cursor.count(f"dimensions of {shown(name)}", DIMENSIONS_MAX, "I")
        shape = tuple(cursor.number("Q") for _ in range(dimensions))[::-1]
        number, offset = cursor.number("I"), cursor.number("Q")
        kind = TYPE_NAMES[number] if number < len(TYPE_NAMES) else f"number {number}"
        if kind not in _ITEMS:
            unknown.add(kind)
        tensors[name] = StoredTensor(cursor.path, offset, shape, *_ITEMS.get(kind, _UNKNOWN_ITEM))
        if not shape or 0 in shape or shape[-1] % tensors[name].block:
            raise cursor.fault(f"gives {shown(name)} the shape {list(shape)}, unfit for {kind}")
    return tensors, unknown


def _place_tensors(
    cursor: _Cursor, tensors: dict[str, StoredTensor], alignment: int
) -> dict[str, StoredTensor]:
    """Check that the tensors follow each other and fill the file, so that they bound its size."""
    placed, end = {}, cursor.at
    first = end + -end % alignment
    for name, tensor in tensors.items():
        start = end + -end % alignment
        if first + tensor.offset != start:
            raise cursor.fault(f"is damaged: {shown(name)} does not follow the tensor before it")
        placed[name], end = replace(tensor, offset=start), start + tensor.size
    if not end <= cursor.file_bytes <= end + -end % alignment:
        state = "cut" if cursor.file_bytes < end else "too long"
        raise cursor.fault(f"is {state}: it has {cursor.file_bytes:,} bytes, but describes {end:,}")
    return placed
