"""Reads a file that somebody may write to meanwhile, and refuses a mix of two of its states.

Its size and its times show most changes at once. But clocks are coarse, and a write through mapped
memory changes no time. So the file is also read a second time, and compared.
"""

import os
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.refusal import reason

_PIECE_BYTES: Final = 1 << 20


class SteadyFile:
    """An open regular file, from its position on. Whoever reaches its end has read one state."""

    def __init__(self, file: IO[bytes], path: Path, status: os.stat_result | None = None) -> None:
        """status: from an earlier look, since which the file must not have changed."""
        self._handle, self._path = file.fileno(), path
        self.status = status or os.fstat(self._handle)
        self._start = self._position = file.tell()
        self.checksum = 0
        """CRC-32 of what was read."""

    def read(self, size: int, /) -> bytes:
        """At most `size` bytes, and none only at the end. Raises as `read_once`."""
        piece = self.read_once(size)
        if not piece:
            first, self.checksum, self._position = self.checksum, 0, self._start
            self.compare(first)
        return piece

    def read_once(self, size: int) -> bytes:
        """As `read`, for a caller that opens the file again later, and calls `compare`.

        Raises Invalid(`file_changed`), Unavailable(`file_unreadable`).
        """
        try:
            piece = os.pread(self._handle, size, self._position)
            status = os.fstat(self._handle)
        except OSError as error:
            raise unreadable(self._path, error) from None
        if stamp_of(status) != stamp_of(self.status):
            raise changed(self._path)
        self._position += len(piece)
        self.checksum = zlib.crc32(piece, self.checksum)
        return piece

    def compare(self, checksum: int) -> None:
        """Read to the end, and expect the checksum of an earlier reading. Raises as `read_once`."""
        while self.read_once(_PIECE_BYTES):
            continue
        if self.checksum != checksum:
            raise changed(self._path)


@contextmanager
def watch_file(path: Path) -> Iterator[None]:
    """For a file that a library reads by its path. Only its size and its times are compared.

    Raises Invalid(`file_changed`), also instead of an error that the change may have caused.
    """

    def look() -> tuple[int, ...] | None:
        return stamp_of(path.stat()) if os.path.isfile(path) else None

    before = look()
    try:
        yield
    except Invalid:
        if look() == before:
            raise
        raise changed(path) from None
    if look() != before:
        raise changed(path)


def stamp_of(status: os.stat_result) -> tuple[int, ...]:
    """Differs after a file was written or replaced. No program can set `st_ctime` back."""
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def changed(path: Path) -> Invalid:
    return Invalid(
        "file_changed",
        f"{path} changed while it was read: try again when nothing writes to it, or use a copy",
    )


def unreadable(path: Path, error: OSError) -> Unavailable:
    return Unavailable("file_unreadable", f"cannot read {path}: {reason(error)}")
