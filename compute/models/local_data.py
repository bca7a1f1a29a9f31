"""Reads a contributor's data from an .npz file."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float32s
from compute.exact.shard import LABEL_MAX
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.tables.archive import read_arrays

FEATURE_MAX: Final = float(np.finfo(np.float32).max)
Labels = npt.NDArray[Any]
"""Class numbers from 0 as int64. For a regression, the scaled numbers as float32."""


@dataclass(frozen=True, slots=True)
class LocalData:
    """Rows with labels. They never leave the owner's process."""

    x: Float32s = field(repr=False)
    """(rows, columns)."""
    y: Labels = field(repr=False)
    """(rows,)."""


NO_DATA: Final = LocalData(np.zeros((0, 0), np.float32), np.zeros(0, np.int64))
"""For somebody who never trains."""


def load_local_data(path: Path) -> LocalData:
    """Read `x` (rows × columns of numbers) and `y` (a class number for each row).

    Raises Invalid(`data_malformed`), Unavailable: `data_missing`, `data_unreadable`.
    """
    try:
        arrays = read_arrays(path, ("x", "y"))
        return checked_data(arrays["x"], arrays["y"])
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
