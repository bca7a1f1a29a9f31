"""Writes files so that they are complete or absent after a power failure, and locks them."""

import errno
import fcntl
import os
import secrets
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import BinaryIO, Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.refusal import attempting, reason

_UNLINKABLE: Final = (errno.EPERM, errno.ENOTSUP, errno.ENOSYS, errno.EMLINK, errno.EINVAL)
"""Errors of disks without hard links: FAT, and some disks of networks and containers."""
_UNSYNCABLE: Final = (errno.EINVAL, errno.ENOTSUP, errno.ENOSYS, errno.EACCES, errno.EPERM)
"""Errors of folders that cannot be synced to disk."""


def write_new(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Write a new file and sync it to disk. Raises FileExistsError and other OSErrors."""
    _write(path, data, mode, lambda draft: _name(draft, path, mode))


def replace_file(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Write a file and sync it to disk. It replaces an existing one. Raises OSError."""
    _write(path, data, mode, lambda draft: os.replace(draft, path))


def write_file(file: Path, data: bytes) -> None:
    """Write or replace a file that the user named. Raises Unavailable(`file_unwritable`)."""
    with attempting("file_unwritable", f"write {file}"):
        make_parents(file)
        file.write_bytes(data)


def flush_path(path: Path) -> None:
    """Sync the content of a file, or the entries of a folder, to disk."""
    handle = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


def sync_folder(folder: Path) -> None:
    """Sync the entries of a folder to disk, if the disk supports it."""
    try:
        flush_path(folder)
    except OSError as error:
        if error.errno not in _UNSYNCABLE:
            raise


def make_parents(file: Path) -> None:
    """Create the folders that a result is to be in. Raises OSError."""
    # Resolved, so that `new/../input.csv` does not become a name of a file that exists.
    with suppress(FileExistsError):  # Writing the file says better what is in the way.
        os.makedirs(os.path.realpath(file.parent))


def read_umask() -> int:
    """The permissions that new files of this process do not get."""
    umask = os.umask(0o077)
    os.umask(umask)
    return umask


def _write(path: Path, data: bytes, mode: int, name: Callable[[Path], None]) -> None:
    draft = path.with_name(f".{path.name}.{secrets.token_hex(8)}")
    handle = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, mode)
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        name(draft)
    finally:
        draft.unlink(missing_ok=True)
    sync_folder(path.parent)


def _name(draft: Path, path: Path, mode: int) -> None:
    """Give the draft its name. A hard link fails if the name exists; a rename would not."""
    try:
        os.link(draft, path)
    except OSError as error:
        if error.errno not in _UNLINKABLE:
            raise
        # Without hard links: create an empty file with this name, then replace it by the draft.
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode))
        os.replace(draft, path)


def try_lock(handle: int, place: object, *, is_shared: bool = False) -> bool:
    """Lock an open file. Returns False if another process has locked it.

    Raises Unavailable(`locks_missing`) if the disk does not support locks. Two processes could
    otherwise write to the same files.
    """
    kind = fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX
    try:
        fcntl.flock(handle, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError as error:
        raise Unavailable("locks_missing", f"cannot lock {place}: {reason(error)}") from None
    return True


@contextmanager
def open_result(out: Path, *, is_private: bool = False) -> Iterator[BinaryIO]:
    """A file for a result, open for reading and writing. It can become large.

    When the context ends without an error, it becomes `out`. So nobody takes half a result for a
    whole one. Until then, only the user can read it. Then it has the mode of the file that it
    replaces, or that of a new file.

    is_private: it stays private. Raises Unavailable(`file_unwritable`).
    """
    with attempting("file_unwritable", f"write {out}"):
        make_parents(out)
        # A rename would put a file in place of a pipe or a device, such as /dev/null.
        is_stream = out.exists() and not out.is_file() and not out.is_dir()
        with _spool_into(out) if is_stream else _replace_whole(out, is_private) as file:
            yield file


@contextmanager
def _spool_into(stream: Path) -> Iterator[BinaryIO]:
    with TemporaryFile() as spool:
        yield spool
        spool.seek(0)
        with stream.open("wb") as target:
            shutil.copyfileobj(spool, target)


@contextmanager
def _replace_whole(out: Path, is_private: bool) -> Iterator[BinaryIO]:
    draft = out.with_name(f".{out.name}.{secrets.token_hex(8)}")
    try:
        with open(draft, "x+b", opener=partial(os.open, mode=0o600)) as file:
            yield file
        if not is_private:
            mode = out.stat().st_mode & 0o777 if out.is_file() else 0o666 & ~read_umask()
            with suppress(OSError):  # a disk without modes
                draft.chmod(mode)
        draft.replace(out)
    finally:
        with suppress(OSError):
            draft.unlink(missing_ok=True)


@contextmanager
def open_spool() -> Iterator[BinaryIO]:
    """A temporary file without a name. Raises Unavailable(`file_unwritable`)."""
    try:
        with TemporaryFile() as spool:
            yield spool
    except OSError as error:
        raise Unavailable(
            "file_unwritable", f"cannot write a copy in {gettempdir()}: {reason(error)}"
        ) from None
