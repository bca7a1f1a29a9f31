"""Maps a copy, and notices if it is damaged, before or while it is used.

A copy ends with a checksum of its name and its content. That is GMAC (NIST SP 800-38D), because
OpenSSL calculates it about as fast as memory is read. Its key is no secret: it guards against
accidents, and the modes of the files against other users.
"""

import errno
import logging
import mmap
import os
import stat
import sys
import time
import weakref
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.system.copies.folder import COPY_SUFFIX, find_folder, is_named, open_handle, tidy
from p2p_aios.system.files import try_lock

CHUNK_BYTES: Final = 8 << 20
"""So much is written and summed at once. Linux keeps such large writes in huge pages."""
CHECKSUM_BYTES: Final = 32
LOCK_TRIES: Final = 50
POLL_S: Final = 0.02
_MADV_POPULATE_READ: Final = 22
"""Since Linux 5.14. It reports a page that cannot be read, where reading it would raise SIGBUS."""

log = logging.getLogger(__name__)


class Checksum:
    """Of a copy with this name, whose content comes in chunks of `CHUNK_BYTES`."""

    def __init__(self, name: str) -> None:
        self._tags = sha256(name.encode())
        self._cipher = AESGCM(self._tags.digest())

    def add(self, chunk: memoryview) -> None:
        self._tags.update(self._cipher.encrypt(bytes(12), b"", chunk))

    def digest(self) -> bytes:
        return self._tags.digest()


class MappedCopy:
    """It stays mapped and locked while a view of its `content` lives.

    Its methods raise Unavailable(`weights_damaged`). From then on they always do, and the file is
    gone, so that the next loading makes a new one.
    """

    def __init__(self, path: Path, handle: int) -> None:
        """handle: the open and locked file, which is not empty. Raises OSError."""
        self._path, self._handle = path, os.dup(handle)
        weakref.finalize(self, os.close, self._handle)
        self._stamp, self._is_damaged = self._read_stamp(), False
        self._pages = mmap.mmap(handle, 0, prot=mmap.PROT_READ)
        if sys.platform == "linux":
            with suppress(OSError):  # A kernel without huge pages.
                self._pages.madvise(mmap.MADV_HUGEPAGE)
        self.content = memoryview(self._pages)[:-CHECKSUM_BYTES]

    def check(self) -> None:
        """Raise if a program has written to the file, or has cut it. It takes a microsecond."""
        with suppress(OSError):
            if not self._is_damaged and self._read_stamp() == self._stamp:
                return
        raise self._discard()

    def verify(self) -> None:
        """Raise unless all bytes are those that were written. It reads all of them."""
        self.check()
        checksum = Checksum(self._path.stem)
        for start in range(0, len(self._pages), CHUNK_BYTES):
            if not self._fetch(start):
                raise self._discard()
            if start < len(self.content):
                checksum.add(self.content[start : start + CHUNK_BYTES])
        if checksum.digest() != self._pages[-CHECKSUM_BYTES:]:
            raise self._discard()
        self.check()

    def note_use(self) -> None:
        """The time of access orders the copies by their last use."""
        with suppress(OSError):
            os.utime(self._handle, ns=(time.time_ns(), self._stamp[1]))

    def _read_stamp(self) -> tuple[int, int]:
        status = os.fstat(self._handle)
        return status.st_size, status.st_mtime_ns

    def _fetch(self, start: int) -> bool:
        """Bring a chunk into memory. False if the disk cannot give it."""
        if sys.platform == "linux":
            try:
                self._pages.madvise(_MADV_POPULATE_READ, start, CHUNK_BYTES)
            except OSError as error:
                return error.errno in (errno.EINVAL, errno.ENOMEM)
        return True

    def _discard(self) -> Unavailable:
        if not self._is_damaged:
            log.warning("the arranged weights in %s are damaged, and will be made anew", self._path)
        self._is_damaged = True
        if is_named(self._handle, self._path):
            with suppress(OSError):
                self._path.unlink()
        why = "the model's arranged weights were damaged on disk, and are made anew; ask again"
        return Unavailable("weights_damaged", why, Trait.AGAIN)


def open_copy(name: str) -> MappedCopy | None:
    """Map and verify a copy. None if there is no sound one."""
    if (folder := find_folder()) is None:
        return None
    path, copy = folder / f"{name}{COPY_SUFFIX}", None
    with suppress(OSError, Unavailable), open_handle(path) as handle:
        if _is_trusted(os.fstat(handle)) and _share_lock(handle, path):
            mapped = MappedCopy(path, handle)
            mapped.verify()
            mapped.note_use()
            copy = mapped
    tidy(folder)
    return copy


def _is_trusted(status: os.stat_result) -> bool:
    """Tell whether it is a file with content, which no other user can have written."""
    is_private = status.st_uid == os.geteuid() and not status.st_mode & 0o022
    return is_private and stat.S_ISREG(status.st_mode) and status.st_size > 0


def _share_lock(handle: int, path: Path) -> bool:
    """Others lock a copy for a moment, to see whether it is in use."""
    for _ in range(LOCK_TRIES):
        if try_lock(handle, path, is_shared=True):
            return True
        time.sleep(POLL_S)
    return False
