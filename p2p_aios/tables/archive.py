"""Reads arrays from an .npz file (a zip archive of .npy files), also if it is damaged.

`numpy.load` has three problems with wrong files. It allocates the memory that a header asks for. If
two arrays have the same name, it takes the last one. For a CSV file, its error message recommends
an unsafe option. The functions here use only as much memory as there is data, and their error
messages say what is expected.
"""

import math
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Any, Final

import numpy as np
import numpy.typing as npt

from p2p_aios.documents import FileMalformed, open_regular

ARRAY_BYTES_MAX: Final = 4 << 30
"""Largest size of an array. Unpacked data can be a thousand times larger than its archive."""
HEADER_BYTES_MAX: Final = 4096
MEMBERS_MAX: Final = 1024
_CHUNK_BYTES: Final = 1 << 20
_IN_NUMPY: Final = (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
"""The compression types of `numpy.savez` and `savez_compressed`."""
_KINDS: Final = "biuf"
"""The accepted kinds of numpy types: bools, integers and floats."""
EXPECTED: Final = "write it with numpy.savez(FILE, x=x, y=y)"


def read_arrays(
    path: Path, names: Sequence[str], optional: Sequence[str] = ()
) -> dict[str, npt.NDArray[Any]]:
    """Read the arrays with these names. They must contain plain numbers. Ignores other arrays.

    optional: arrays that are read if they are there.

    Raises FileMissing, FileUnreadable, FileMalformed.
    """
    with open_regular(path) as file:
        _check_kind(file)
        try:
            archive = zipfile.ZipFile(file)
        except Exception:  # noqa: BLE001 - a damaged directory makes it raise many unrelated types
            archive = None
        if archive is None:
            raise FileMalformed(f"the archive is damaged or incomplete; {EXPECTED}")
        with archive:
            present = [name for name in optional if f"{name}.npy" in archive.namelist()]
            return {name: _read_array(archive, name) for name in (*names, *present)}


def _check_kind(file: IO[bytes]) -> None:
    """Raises FileMalformed for other kinds of file, with a message that names the kind."""
    start = file.read(8)
    file.seek(0)
    if start.startswith(b"PK"):
        return
    if start.startswith(b"\x93NUMPY"):
        raise FileMalformed(f"it is an .npy file with one array, not an .npz; {EXPECTED}")
    if not start:
        raise FileMalformed(f"it is empty; {EXPECTED}")
    is_text = all(byte >= 32 or byte in b"\t\r\n" for byte in start)
    kind = "text, such as CSV" if is_text else "something else"
    raise FileMalformed(f"it is not an .npz file but {kind}; {EXPECTED}")


def _read_array(archive: zipfile.ZipFile, name: str) -> npt.NDArray[Any]:
    members = archive.infolist()
    found = [each for each in members if each.filename in (name, f"{name}.npy")]
    if len(members) > MEMBERS_MAX:
        raise FileMalformed(f"it contains more than {MEMBERS_MAX} arrays; {EXPECTED}")
    if len(found) != 1:
        held = ", ".join(_shown(each) for each in members[:8]) or "nothing"
        count = "no" if not found else "more than one"
        raise FileMalformed(f"it contains {count} {name!r}, but {held}; {EXPECTED}")
    if found[0].flag_bits & 1:
        raise FileMalformed(f"{name!r} is encrypted; {EXPECTED}")
    if found[0].compress_type not in _IN_NUMPY:
        raise FileMalformed(f"{name!r} has a compression that numpy cannot read; {EXPECTED}")
    try:
        with archive.open(found[0]) as member:
            return _parse(member, name)
    except FileMalformed, MemoryError:
        raise
    except Exception:  # noqa: BLE001 - as above, for damaged contents
        pass
    raise FileMalformed(f"{name!r} is damaged or incomplete; {EXPECTED}")


def _parse(member: IO[bytes], name: str) -> npt.NDArray[Any]:
    """Read an array in .npy format. Raises FileMalformed, and many errors of numpy and zipfile."""
    version = np.lib.format.read_magic(member)
    read_header = {
        (1, 0): np.lib.format.read_array_header_1_0,
        (2, 0): np.lib.format.read_array_header_2_0,
    }[version]
    shape, is_fortran, dtype = read_header(member, max_header_size=HEADER_BYTES_MAX)
    if dtype.kind not in _KINDS or dtype.itemsize > 16:
        raise FileMalformed(f"{name!r} contains {dtype}, not plain numbers")
    length = math.prod(shape) * dtype.itemsize
    if min(shape, default=0) < 0 or length > ARRAY_BYTES_MAX:
        raise FileMalformed(f"{name!r} has an impossible shape, or is larger than 4 GiB")
    data = _read_exactly(member, length)
    array: npt.NDArray[Any] = np.frombuffer(data, dtype).reshape(
        shape, order="F" if is_fortran else "C"
    )
    return array


def _read_exactly(member: IO[bytes], length: int) -> bytearray:
    """Read in chunks, so that memory is allocated only for existing data. Raises EOFError."""
    data = bytearray()
    while part := member.read(min(_CHUNK_BYTES, length + 1 - len(data))):
        data += part
    if len(data) != length:
        raise EOFError
    return data


def _shown(member: zipfile.ZipInfo) -> str:
    return repr(member.filename.removesuffix(".npy")[:32])
