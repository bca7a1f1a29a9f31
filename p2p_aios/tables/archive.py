"""Reads arrays of plain numbers from an .npz file, which is a zip archive of .npy files."""

import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from p2p_aios.documents import FileMalformed, open_regular

ARRAY_BYTES_MAX: Final = 4 << 30
"""Largest size of an array. Unpacked data can be a thousand times larger than its archive."""
EXPECTED: Final = "write it with numpy.savez(FILE, x=x, y=y)"


def read_arrays(
    path: Path, names: Sequence[str], optional: Sequence[str] = ()
) -> dict[str, npt.NDArray[Any]]:
    """Read the arrays with these names, and ignore others.

    optional: arrays that are read if they are there.
    Raises FileMissing, FileUnreadable, FileMalformed.
    """
    with open_regular(path) as file:
        try:
            with zipfile.ZipFile(file) as archive:
                present = [name for name in optional if f"{name}.npy" in archive.namelist()]
                return {name: _read_array(archive, name) for name in (*names, *present)}
        except FileMalformed:
            raise
        except MemoryError:
            why = "it is damaged, or too large for memory"
        except Exception:  # noqa: BLE001 - damage makes zipfile and NumPy raise unrelated types
            # NumPy's own message may recommend pickle, which runs the code in a file.
            why = "it is no .npz file, is damaged or incomplete, or has objects, not plain numbers"
    raise FileMalformed(f"{why}; {EXPECTED}")


def _read_array(archive: zipfile.ZipFile, name: str) -> npt.NDArray[Any]:
    found = [member for member in archive.infolist() if member.filename in (name, f"{name}.npy")]
    if len(found) != 1:
        held = ", ".join(repr(own.removesuffix(".npy")[:32]) for own in archive.namelist()[:8])
        count = "more than one" if found else "no"
        raise FileMalformed(f"it contains {count} {name!r}, but {held or 'nothing'}; {EXPECTED}")
    if found[0].file_size > ARRAY_BYTES_MAX:
        raise FileMalformed(f"{name!r} is larger than {ARRAY_BYTES_MAX >> 30} GiB")
    with archive.open(found[0]) as member:
        array: npt.NDArray[Any] = np.lib.format.read_array(member, allow_pickle=False)
        # `numpy.load` stops where a damaged shape ends, before the checksum could show the damage.
        if member.read(1):
            raise ValueError("the array is longer than its shape")
    if array.dtype.kind not in "biuf":
        raise FileMalformed(f"{name!r} contains {array.dtype}, not plain numbers")
    return array
