"""An .npz file of rows can name the features document with which they were made.

Its array `features` then holds the bytes of the CID. Such rows serve no other document.
"""

from pathlib import Path
from typing import IO, Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float32s
from compute.models.local_data import LocalData, checked_data
from p2p_aios.codec.cid import is_cid
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.tables.archive import read_arrays
from p2p_aios.units import Cid

STAMP: Final = "features"


def write_prepared(file: IO[bytes], data: LocalData, features: Cid) -> None:
    np.savez(file, x=data.x, y=data.y, features=np.frombuffer(features, np.uint8))


def read_prepared(path: Path) -> tuple[Float32s, npt.NDArray[Any], Cid | None]:
    """`x`, `y`, and the document if the file names one. `y` may hold any numbers.

    Raises Invalid(`data_malformed`), Unavailable: `data_missing`, `data_unreadable`.
    """
    try:
        arrays = read_arrays(path, ("x", "y"))
        x, y = arrays["x"], arrays["y"]
        is_numbers = y.dtype.kind == "f" and y.shape == x.shape[:1] and np.isfinite(y).all()
        data = checked_data(x, np.zeros(y.shape, np.int64) if is_numbers else y)
    except FileMissing as fault:
        raise Unavailable("data_missing", str(fault)) from None
    except FileUnreadable as fault:
        raise Unavailable("data_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise Invalid("data_malformed", f"{path}: {fault}") from None
    features = _read_stamp(path)
    if not is_numbers:
        return data.x, data.y, features
    return data.x, y.astype(np.float64 if features is None else np.float32), features


def _read_stamp(path: Path) -> Cid | None:
    """People also keep other things under this name, such as the names of columns."""
    try:
        stamp = read_arrays(path, (STAMP,))[STAMP].tobytes()
    except FileMalformed:
        return None
    return Cid(stamp) if is_cid(stamp) else None
