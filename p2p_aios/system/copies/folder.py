"""The folder of the copies: which of them are in use, and which must go to make room."""

import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.files import try_lock
from p2p_aios.system.paths import find_home

FOLDER: Final = "arranged"
"""In $AIOS_HOME."""
COPY_SUFFIX: Final = ".weights"
PARTIAL_SUFFIX: Final = ".partial"
FOLDER_BYTES_MAX: Final = 64 * 10**9
FREE_BYTES_MIN: Final = 2 * 10**9
"""So much of the disk stays free, and at least as much as all copies take."""
UNUSED_S_MAX: Final = 30 * 86_400

_is_forbidden = False


def forbid_copies() -> None:
    """Keep this process from reading or writing any copy."""
    global _is_forbidden
    _is_forbidden = True


def find_folder() -> Path | None:
    """Name the folder, which may not exist. None if this process uses no copies."""
    home = None if _is_forbidden else find_home()
    return home and home / FOLDER


def count_mapped_bytes(prefix: str = "") -> int:
    """Add up the copies that any process has mapped. prefix: of their names."""
    if (home := find_home()) is None:
        return 0
    copies = _list_files(home / FOLDER, COPY_SUFFIX)
    named = (path for path in copies if path.name.startswith(prefix))
    return sum(copies[path].st_size for path in named if _is_in_use(path))


def tidy(folder: Path) -> None:
    """Remove the partial copies of killed processes, and those that nobody has opened for long."""
    for path in _list_files(folder, PARTIAL_SUFFIX):
        _remove_unused(path)
    for path, status in _list_files(folder, COPY_SUFFIX).items():
        if time.time() - status.st_atime > UNUSED_S_MAX:
            _remove_unused(path)


def make_room(new: Path, size: int) -> bool:
    """Remove the least recently opened copies, so that a partial copy may grow to this size.

    If that cannot give enough room, nothing is removed. Raises OSError.
    """
    files = _list_files(new.parent, COPY_SUFFIX, PARTIAL_SUFFIX)
    room = shutil.disk_usage(new.parent).free + sum(own.st_size for own in files.values())
    files.pop(new, None)
    bound = min(FOLDER_BYTES_MAX, room // 2, room - FREE_BYTES_MIN)
    excess = size + sum(status.st_size for status in files.values()) - bound
    unused = [path for path in files if not _is_in_use(path)]
    if excess > sum(files[path].st_size for path in unused):
        return False
    for path in sorted(unused, key=lambda path: files[path].st_atime_ns):
        if excess > 0 and _remove_unused(path):
            excess -= files[path].st_size
    return excess <= 0


def is_named(handle: int, path: Path) -> bool:
    """Tell whether an open file still has this name."""
    try:
        return os.path.samestat(os.fstat(handle), path.lstat())
    except OSError:
        return False


@contextmanager
def open_handle(path: Path, flags: int = os.O_RDONLY) -> Iterator[int]:
    """Open a file of the folder, without following a link or waiting for a pipe. Raises OSError."""
    handle = os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
    try:
        yield handle
    finally:
        os.close(handle)


def _list_files(folder: Path, *suffixes: str) -> dict[Path, os.stat_result]:
    files = {}
    with suppress(OSError):
        for path in folder.iterdir():
            if path.suffix in suffixes:
                with suppress(OSError):  # Another process has just removed it.
                    files[path] = path.lstat()
    return files


def _is_in_use(path: Path) -> bool:
    with suppress(OSError, Unavailable), open_handle(path) as handle:
        return not try_lock(handle, path)
    return False


def _remove_unused(path: Path) -> bool:
    with suppress(OSError, Unavailable), open_handle(path) as handle:
        if try_lock(handle, path) and is_named(handle, path):
            path.unlink()
            return True
    return False
