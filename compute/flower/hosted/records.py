"""Between numpy's arrays and Flower's records, and the packed arrays of superseded studies."""

import io
import json
import math
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.flower.array_files import TYPE_NAMES, ArrayFile, write_arrays
from compute.flower.hosted.answers import refuse_reply

NUMPY: Final = "numpy.ndarray"
"""Flower's name for the format of `numpy.save`."""

NamedArrays = Mapping[str, Any]


def pack_arrays(arrays: NamedArrays) -> bytes:
    """A line of JSON with names, types and shapes, and then the values, little-endian."""
    head = [(name, array.dtype.str[1:], array.shape) for name, array in arrays.items()]
    values = (array.astype(array.dtype.newbyteorder("<")).tobytes() for array in arrays.values())
    return b"".join([json.dumps(head).encode(), b"\n", *values])


def unpack_arrays(data: bytes) -> NamedArrays:
    """Raises ValueError, TypeError."""
    arrays, start = {}, data.index(b"\n") + 1
    for name, kind, shape in json.loads(data[:start]):
        if kind not in TYPE_NAMES or min(shape, default=0) < 0:
            raise ValueError("an array has no real numbers")
        array = np.frombuffer(data, f"<{kind}", math.prod(shape), start)
        arrays[str(name)], start = array.reshape(shape), start + array.nbytes
    return arrays


def read_record(path: Path) -> Any:
    """Make an ArrayRecord of an array file. Only one array at a time is held twice."""
    file = ArrayFile(path)
    return record_of((name, file.load(name)) for name in file.forms)


def save_arrays(path: Path, arrays: NamedArrays) -> None:
    _check_types(arrays)
    try:
        write_arrays(path, arrays)
    except ValueError:
        refuse_reply("no array may have the name __metadata__")


def record_of(arrays: Iterable[tuple[str, Any]]) -> Any:
    from flwr.app import Array, ArrayRecord

    return ArrayRecord(
        {
            name: Array(str(array.dtype), array.shape, NUMPY, _serialize(array))
            for name, array in arrays
        }
    )


def arrays_of(record: Any) -> NamedArrays:
    """The arrays share the record's memory, and cannot be changed."""
    arrays = {
        name: view_array(array.data) if array.stype == NUMPY else array.numpy()
        for name, array in record.items()
        if array.data
    }
    _check_types(arrays)
    return arrays


def view_array(data: bytes) -> Any:
    """As `numpy.load`, without its copies."""
    file = io.BytesIO(data)
    if np.lib.format.read_magic(file) != (1, 0):
        return np.load(io.BytesIO(data))
    shape, is_fortran, kind = np.lib.format.read_array_header_1_0(file)
    values = np.frombuffer(data, kind, math.prod(shape), file.tell())
    return values.reshape(shape, order="F" if is_fortran else "C")


def _serialize(array: Any) -> bytes:
    """As `numpy.save`, with a single copy."""
    header = io.BytesIO()
    form = {"descr": array.dtype.str, "fortran_order": False, "shape": array.shape}
    np.lib.format.write_array_header_1_0(header, form)
    return b"".join([header.getvalue(), array.ravel().view(np.uint8).data])


def _check_types(arrays: NamedArrays) -> None:
    if any(array.dtype.str[1:] not in TYPE_NAMES for array in arrays.values()):
        refuse_reply("all arrays must have real numbers of at most 64 bits")
