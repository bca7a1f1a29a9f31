"""Shifts the wall clock of the Python programs on one host, and leaves that of the machine alone.

A copy of this file is their `sitecustomize`. It adds the number in the file beside it to
`time.time` and `time.time_ns`, from which a node takes its time. Monotonic clocks stay as they are,
as they do when somebody sets a real clock.
"""

import mmap
import shutil
import struct
import time
from pathlib import Path
from typing import Final

OFFSET_FILE: Final = "offset"
_OFFSET_S: Final = struct.Struct("q")


def install_clock(folder: Path) -> None:
    """Make a folder for the PYTHONPATH of the programs. Their clock is right at first."""
    folder.mkdir()
    shutil.copy(__file__, folder / "sitecustomize.py")
    (folder / OFFSET_FILE).write_bytes(_OFFSET_S.pack(0))


def shift_clock(folder: Path, offset_s: int) -> None:
    """Let the programs see the true time plus this offset, from now on."""
    with (folder / OFFSET_FILE).open("r+b") as file:
        file.write(_OFFSET_S.pack(offset_s))


def _follow_offset(folder: Path) -> None:
    # The file is mapped, because a program in a sandbox could not read it later.
    with (folder / OFFSET_FILE).open("rb") as file:
        offset = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
    true_time_ns = time.time_ns

    def time_ns() -> int:
        return true_time_ns() + int(_OFFSET_S.unpack(offset)[0]) * 10**9

    time.time_ns = time_ns
    time.time = lambda: time_ns() / 1e9


if __name__ == "sitecustomize":
    _follow_offset(Path(__file__).parent)
