"""Files that are only in memory, so that private rows reach no folder."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_CLOSE_ON_EXEC: Final = 1
"""MFD_CLOEXEC (Linux, `memfd.h`)."""


@contextmanager
def open_memory_file() -> Iterator[int]:
    """Descriptor of a file without a name. It disappears with its last reader. Raises OSError."""
    # Python has this function only if the machine that built it had it. conda's lacks it.
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(b"aios", _CLOSE_ON_EXEC)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    try:
        yield descriptor
    finally:
        os.close(descriptor)
