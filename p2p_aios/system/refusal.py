"""Errors of the operating system, in words that say what to do.

Code that handles an OSError raises an error with its own code, and with `reason` in the message:

    with attempting("keystore_unwritable", f"write {path}"):
        ...

An OSError that nobody handles gets a general code at the end of the program: see `fault_of`.

A child process sends an error to its parent with `tell_refusal`, and the parent raises what
`read_refusal` returns.
"""

import errno
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Final

from p2p_aios.errors import AiosError, Corrupt, Invalid, Unavailable
from p2p_aios.system.paths import is_in_read_only_home

KINDS: Final = {kind.kind: kind for kind in (Invalid, Unavailable, Corrupt)}
_FULL: Final = "the disk is full; free some space, or use another disk"
_RIGHTS: Final = "permission denied; check its owner and permissions (ls -ld)"
_FILES: Final = "too many files are open; raise the limit (ulimit -n)"
_HOME: Final = "the home folder of AIOS is read-only; set AIOS_HOME to a writable folder"
REASONS: Final = {
    errno.ENOSPC: ("disk_full", _FULL),
    errno.EDQUOT: ("disk_full", "your quota on this disk is used up; delete some files"),
    errno.EFBIG: ("disk_full", "the file would be larger than the limit (ulimit -f)"),
    errno.EROFS: ("disk_read_only", "the disk is read-only; use another disk"),
    errno.EIO: ("disk_failed", "the disk failed to read or write; check the system's log"),
    errno.EACCES: ("access_denied", _RIGHTS),
    errno.EPERM: ("access_denied", _RIGHTS),
    errno.EMFILE: ("files_exhausted", _FILES),
    errno.ENFILE: ("files_exhausted", _FILES),
    errno.ENOMEM: ("memory_exhausted", "there is not enough memory"),
    errno.ENOENT: ("path_wrong", "there is no such file or folder"),
    errno.ENOTDIR: ("path_wrong", "a part of the path is a file, not a folder"),
    errno.EISDIR: ("path_wrong", "it is a folder, not a file"),
    errno.EEXIST: ("path_wrong", "it already exists"),
    errno.ENAMETOOLONG: ("path_wrong", "the name is too long"),
    errno.ELOOP: ("path_wrong", "its symbolic links form a loop"),
    errno.ENOTSUP: ("system_refused", "the disk does not support this; use a local disk"),
    errno.EBADF: ("system_refused", "it is closed"),
    errno.ENOSYS: ("system_refused", "this system does not support it"),
    errno.ENOLCK: ("system_refused", "the disk does not support locks; use a local disk"),
}
"""Code and message for each error number."""
FULL_DISK: Final = (errno.ENOSPC, errno.EDQUOT)

log = logging.getLogger(__name__)


def reason(error: OSError) -> str:
    """What is wrong and what to do, as the end of a sentence."""
    number, told = error.errno or 0, error.strerror
    if told and told.startswith("No usable temporary directory"):
        return "there is no writable temporary folder; set TMPDIR to one"
    if _is_of_read_only_home(error):
        return _HOME
    if number in REASONS and told in (None, os.strerror(number)):
        return REASONS[number][1]
    return told or str(error) or type(error).__name__


def raise_full_disk(error: BaseException) -> None:
    """Raise an OSError if a full disk has led to this error. For work that waits for room."""
    earlier: BaseException | None = error
    while earlier is not None:
        if isinstance(earlier, OSError) and earlier.errno in FULL_DISK:
            raise OSError(earlier.errno, earlier.strerror, earlier.filename)
        earlier = earlier.__context__


def warn_if_home_is_read_only(error: Exception) -> None:
    """For a cache in the home that could not be written, and without which the work goes on."""
    if isinstance(error, OSError) and _is_of_read_only_home(error):
        _warn_of_home()


@cache  # Once in a process.
def _warn_of_home() -> None:
    log.warning("what caches would keep is made anew at each start, because %s", _HOME)


def _is_of_read_only_home(error: OSError) -> bool:
    is_denied = error.errno in (errno.EACCES, errno.EPERM, errno.EROFS)
    is_named = isinstance(error.filename, str | Path)
    return is_denied and is_named and is_in_read_only_home(Path(error.filename))


@contextmanager
def attempting(code: str, deed: str) -> Iterator[None]:
    """Turn an OSError into Unavailable(code), which says "cannot DEED", and why."""
    try:
        yield
    except OSError as error:
        raise Unavailable(code, f"cannot {deed}: {reason(error)}") from None


def fault_of(error: OSError) -> Unavailable:
    """The error for an OSError that no code has handled."""
    code = REASONS.get(error.errno or 0, ("system_refused", ""))[0]
    place = f"{error.filename}: " if error.filename is not None else ""
    return Unavailable(code, f"{place}{reason(error)}")


def tell_refusal(error: AiosError | OSError) -> tuple[str, str, str]:
    """An error for another process."""
    fault = fault_of(error) if isinstance(error, OSError) else error
    return fault.kind, fault.code, fault.message


def read_refusal(told: tuple[str, str, str]) -> AiosError:
    """The error that `tell_refusal` has told."""
    kind, code, message = told
    return KINDS[kind](code, message)
