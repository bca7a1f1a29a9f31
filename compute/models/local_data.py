"""Rows with labels, in memory and in an .npz file.

The file can name the features document with which its rows were made. Its array `features` then
holds the bytes of the CID. Such rows serve no other document. If it names sensitive columns, the
array `groups` has the groups of each row.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float32s, Int64s
from compute.exact.shard import LABEL_MAX
from p2p_aios.codec.cid import is_cid
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.tables.archive import read_arrays
from p2p_aios.units import Cid

FEATURE_MAX: Final = float(np.finfo(np.float32).max)
Labels = npt.NDArray[Any]
"""Class numbers from 0 as int64. For a regression, the scaled numbers as float32."""
STAMP: Final = "features"
GROUPS: Final = "groups"


@dataclass(frozen=True, slots=True)
class LocalData:
    """Rows with labels. They never leave the owner's process."""

    x: Float32s = field(repr=False)
    """(rows, columns)."""
    y: Labels = field(repr=False)
    """(rows,)."""
    groups: Int64s | None = field(default=None, repr=False)
    """(rows, sensitive columns): numbers of groups, if the features name such columns."""

    def select(self, rows: slice | npt.NDArray[Any]) -> "LocalData":
        """rows: places in any shape, which then stands before the columns."""
        groups = None if self.groups is None else self.groups[rows]
        return LocalData(self.x[rows], self.y[rows], groups)


NO_DATA: Final = LocalData(np.zeros((0, 0), np.float32), np.zeros(0, np.int64))
"""For somebody who never trains."""


def load_local_data(path: Path) -> LocalData:
    """Read `x` (rows × columns of numbers) and `y` (a class number for each row).

    Raises Invalid(`data_malformed`), Unavailable: `data_missing`, `data_unreadable`.
    """
    with _reading(path) as (x, y):
        return checked_data(x, y)


@contextmanager
def _reading(path: Path) -> Iterator[tuple[npt.NDArray[Any], npt.NDArray[Any]]]:
    """`x` and `y` of a file. Faults of the file get their codes, also those found in the block."""
    try:
        arrays = read_arrays(path, ("x", "y"))
        yield arrays["x"], arrays["y"]
    except FileMissing as fault:
        raise Unavailable("data_missing", str(fault)) from None
    except FileUnreadable as fault:
        raise Unavailable("data_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise Invalid("data_malformed", f"{path}: {fault}") from None


def checked_data(x: npt.NDArray[Any], y: npt.NDArray[Any]) -> LocalData:
    """Raises FileMalformed if they are no rows with class numbers."""
    return LocalData(_features(x), _labels(y, len(x)))


def _features(x: npt.NDArray[Any]) -> Float32s:
    """Raises FileMalformed."""
    if x.ndim != 2 or not x.size or x.dtype.kind not in "iuf":
        raise FileMalformed(f"x must be rows × columns of numbers, not {_form_of(x)}")
    if not np.isfinite(x).all():
        raise FileMalformed("x contains NaN or infinity")
    largest = max(float(x.max()), -float(x.min()))
    if largest > FEATURE_MAX:
        raise FileMalformed(f"x contains {largest:g}; scale each column to about -1…1")
    return x.astype(np.float32, copy=False)


def _labels(y: npt.NDArray[Any], rows: int) -> npt.NDArray[np.int64]:
    """Raises FileMalformed."""
    if y.shape != (rows,):
        raise FileMalformed(f"y must be a class number for each of {rows} rows, not {_form_of(y)}")
    if y.dtype.kind not in "iu":
        raise FileMalformed(f"y must be integers, not {y.dtype}; convert them with y.astype(int)")
    # Compare before the conversion to int64, because large unsigned numbers would become negative.
    least, most = int(y.min()), int(y.max())
    if least < 0 or most > LABEL_MAX:
        wrong = least if least < 0 else most
        raise FileMalformed(f"y contains {wrong}; class numbers must be from 0 to {LABEL_MAX}")
    return y.astype(np.int64, copy=False)


def _form_of(array: npt.NDArray[Any]) -> str:
    return f"{array.dtype} of shape {array.shape}"


def save_local_data(path: Path, data: LocalData) -> None:
    """Write a file for `load_local_data`."""
    with path.open("wb") as file:
        np.savez(file, x=data.x, y=data.y)


def write_prepared(file: IO[bytes], data: LocalData, features: Cid) -> None:
    groups: dict[str, Any] = {} if data.groups is None else {GROUPS: data.groups.astype(np.uint8)}
    np.savez(file, x=data.x, y=data.y, features=np.frombuffer(features, np.uint8), **groups)


def read_prepared(path: Path) -> tuple[LocalData, Cid | None]:
    """The rows, and the document if the file names one. `y` may hold any numbers.

    Raises Invalid(`data_malformed`), Unavailable: `data_missing`, `data_unreadable`.
    """
    with _reading(path) as (x, y):
        is_numbers = y.dtype.kind == "f" and y.shape == x.shape[:1] and np.isfinite(y).all()
        data = checked_data(x, np.zeros(y.shape, np.int64) if is_numbers else y)
    # People also keep other things under these names, such as the names of columns.
    stamp, groups = _read_optional(path, STAMP).tobytes(), _read_optional(path, GROUPS)
    features = Cid(stamp) if is_cid(stamp) else None
    if is_numbers:
        data = replace(data, y=y.astype(np.float64 if features is None else np.float32))
    if features and groups.dtype == np.uint8 and groups.shape[:-1] == y.shape:
        data = replace(data, groups=groups.astype(np.int64))
    return data, features


def _read_optional(path: Path, name: str) -> npt.NDArray[Any]:
    """Empty if the file has no such array."""
    try:
        return read_arrays(path, (name,))[name]
    except FileMalformed:
        return np.zeros(0)
