"""Writes a copy. Of the processes that lack the same one, the first writes, and the others wait."""

import logging
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.progress import OnStep, quietly
from p2p_aios.system.copies.folder import (
    COPY_SUFFIX,
    PARTIAL_SUFFIX,
    find_folder,
    is_named,
    make_room,
    open_handle,
)
from p2p_aios.system.copies.mapping import CHECKSUM_BYTES, CHUNK_BYTES, POLL_S, Checksum
from p2p_aios.system.files import try_lock
from p2p_aios.system.refusal import reason, warn_if_home_is_read_only

WAIT_S_MIN: Final = 30.0
WAITED_BYTES_PER_S: Final = 50 * 10**6
"""These two bound the wait for another process, which may have been stopped."""
_WRITTEN_S: Final = 10**9
"""The time of change of a copy. It is long past, so that any later write shows, however soon."""
_WAITING: Final = "waiting for another process, which arranges the same model"

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PartialCopy:
    """An open file, which this process has locked."""

    path: Path
    handle: int

    def reserve(self, size: int) -> bool:
        """Take room on the disk, so that others count it. False if the bound allows none."""
        try:
            if not make_room(self.path, size):
                log.info("the disk has no room for arranged weights in %s", self.path.parent)
                return False
            if sys.platform == "linux":
                os.posix_fallocate(self.handle, 0, size)
            os.ftruncate(self.handle, size)
        except OSError as error:
            _log_failure(self.path, error)
            return False
        return True

    def publish(self, pieces: Sequence[memoryview], on_share: Callable[[float], None]) -> bool:
        """Make these bytes the copy. False if the disk refuses.

        Nothing is synced: after a power failure, the checksum tells what has arrived.
        """
        size, checksum = sum(map(len, pieces)), Checksum(self.path.stem)
        if not self.reserve(size + CHECKSUM_BYTES):
            return False
        try:
            with open(self.handle, "wb", closefd=False) as file:
                for chunk in _cut_chunks(pieces):
                    checksum.add(chunk)
                    file.write(chunk)
                    on_share(file.tell() / size)
                file.write(checksum.digest())
            os.utime(self.handle, (time.time(), _WRITTEN_S))
            if not is_named(self.handle, self.path):  # Somebody has emptied the folder.
                return False
            self.path.replace(self.path.with_suffix(COPY_SUFFIX))
            os.fchmod(self.handle, 0o400)
        except OSError as error:
            _log_failure(self.path, error)
            return False
        return True


@contextmanager
def open_partial(
    name: str, size: int, on_progress: OnStep = quietly
) -> Iterator[PartialCopy | None]:
    """Wait for the turn to write a copy of about this size. None if none can be written.

    Another process may have written it meanwhile. A partial copy that is not published is removed.
    """
    with ExitStack() as turn:
        new = None
        if (folder := find_folder()) is not None:
            path = folder / f"{name}{PARTIAL_SUFFIX}"
            try:
                for place in (folder.parent, folder):
                    place.mkdir(0o700, parents=True, exist_ok=True)
                new = _take_turn(turn, path, WAIT_S_MIN + size / WAITED_BYTES_PER_S, on_progress)
            except (OSError, Unavailable) as error:
                _log_failure(path, error)
        yield new


def _take_turn(
    turn: ExitStack, path: Path, wait_s: float, on_progress: OnStep
) -> PartialCopy | None:
    """The name is opened anew for each try, because the file before may have become the copy."""
    end_s = time.monotonic() + wait_s
    while True:
        handle = turn.enter_context(open_handle(path, os.O_RDWR | os.O_CREAT))
        if try_lock(handle, path) and is_named(handle, path):
            turn.callback(_remove_partial, new := PartialCopy(path, handle))
            return new
        turn.close()
        if time.monotonic() >= end_s:
            return None
        on_progress(_WAITING, 0)
        time.sleep(POLL_S)


def _remove_partial(new: PartialCopy) -> None:
    if is_named(new.handle, new.path):
        with suppress(OSError):
            new.path.unlink()


def _cut_chunks(pieces: Iterable[memoryview]) -> Iterator[memoryview]:
    """Join the pieces to chunks. Each overwrites the one before."""
    chunk, filled = memoryview(bytearray(CHUNK_BYTES)), 0
    for piece in pieces:
        start = 0
        while part := piece[start : start + CHUNK_BYTES - filled]:
            chunk[filled : filled + len(part)] = part
            start, filled = start + len(part), (filled + len(part)) % CHUNK_BYTES
            if not filled:
                yield chunk
    if filled:
        yield chunk[:filled]


def _log_failure(path: Path, error: OSError | Unavailable) -> None:
    why = reason(error) if isinstance(error, OSError) else error.message
    log.info("arranged weights cannot be kept in %s: %s", path.parent, why)
    warn_if_home_is_read_only(error)
