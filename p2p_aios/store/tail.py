"""The newest empty blocks, in a small file beside the database.

A transaction of LMDB copies a path of pages in each table that it changes: over 100 KB for an empty
block. So the changes of such a block are written as one frame of this file, mostly one page.
Readers see them above the database (`overlay`). A later transaction takes all of them into the
database, and the file is written from its beginning again.

    frame   crc32 4 | bytes 4 | sha256 of the tip's record before it 32 | changes as CBOR

Each frame begins on a new page, so writing it cannot damage an earlier one. A frame counts only if
it follows the tip of the database, or a frame that counts. So a torn frame is ignored, and so are
those that the database has taken over.
"""

import os
import struct
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.codec import cbor
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Unavailable
from p2p_aios.store.overlay import OverlaidReader, TableChanges, merge_changes
from p2p_aios.store.snapshot import META, TIP, StoredTip, decode_stored
from p2p_aios.store.transaction import Reader
from p2p_aios.system.files import flush_path
from p2p_aios.system.refusal import reason

TAIL_FILE: Final = "tail.log"
PAGE_BYTES: Final = 4096
FRAME_BYTES_MAX: Final = 8 * PAGE_BYTES
"""Larger changes go into the database at once."""
_CHECKSUM: Final = struct.Struct(">I")
_HEAD: Final = struct.Struct(">II32s")


@dataclass(frozen=True, slots=True)
class Tail:
    """The frames that follow one state of the database."""

    base: bytes | None
    """Record of the database's tip."""
    changes: TableChanges
    frames: int = 0
    end: int = 0
    """Where the next frame begins."""

    @property
    def tip(self) -> bytes:
        """Record of the tip after the last frame."""
        return self.changes.get(META, {}).get(TIP) or self.base or b""

    def extended(self, changes: TableChanges, size: int) -> "Tail":
        end = self.end + size + -size % PAGE_BYTES
        return Tail(self.base, merge_changes(self.changes, changes), self.frames + 1, end)

    def above(self, reader: Reader) -> Reader:
        """reader: must be younger than this tail. If it has another tip, it has taken it over."""
        is_ahead = self.frames and reader.get(META, TIP) == self.base
        return OverlaidReader(reader, self.changes) if is_ahead else reader


NO_TAIL: Final = Tail(None, {})


class TailFile:
    """Methods raise Unavailable(`store_failed`). The file is made for its first frame."""

    def __init__(self, folder: Path, *, is_owner: bool, sync: bool = True) -> None:
        self._path = folder / TAIL_FILE
        self._flags = (os.O_RDWR if is_owner else os.O_RDONLY) | os.O_CLOEXEC
        self._sync = sync
        self._handle = -1

    def read_on(self, tail: Tail) -> Tail:
        """The tail with the frames that follow it."""
        try:
            if self._handle < 0:
                self._handle = os.open(self._path, self._flags)
            while frame := self._frame_at(tail.end, sha256(tail.tip)):
                tail = tail.extended(_changes_of(frame), len(frame))
        except FileNotFoundError:
            pass
        except OSError as error:
            raise self._failed(error) from None
        return tail

    def height_beyond(self, tail: Tail) -> int:
        """The highest block in the whole frames after the end of `tail`, or 0.

        Frames that the database has taken over are below the tip. One above it shows damage: a
        crash can tear only the last frame.
        """
        try:
            size = 0 if self._handle < 0 else os.fstat(self._handle).st_size
            frames = [self._frame_at(at) for at in range(tail.end, size, PAGE_BYTES)]
        except OSError as error:
            raise self._failed(error) from None
        tips = (Tail(None, _changes_of(frame)).tip for frame in frames if frame)
        return max((decode_stored(StoredTip, tip).height for tip in tips), default=0)

    def _frame_at(self, at: int, follows: bytes | None = None) -> bytes | None:
        head = os.pread(self._handle, _HEAD.size, at)
        if len(head) < _HEAD.size:
            return None
        checksum, size, before = _HEAD.unpack(head)
        if follows not in (None, before) or size > FRAME_BYTES_MAX:
            return None
        frame = os.pread(self._handle, _HEAD.size + size, at)
        return frame if zlib.crc32(frame[_CHECKSUM.size :]) == checksum else None

    def append(self, tail: Tail, changes: TableChanges) -> Tail | None:
        """Write a frame to disk. Returns the longer tail, or None if the changes are too large."""
        payload = cbor.encode([(table, list(each.items())) for table, each in changes.items()])
        if len(payload) > FRAME_BYTES_MAX:
            return None
        checked = _HEAD.pack(0, len(payload), sha256(tail.tip))[_CHECKSUM.size :] + payload
        frame = _CHECKSUM.pack(zlib.crc32(checked)) + checked
        rest = frame + bytes(-len(frame) % PAGE_BYTES)
        try:
            if self._handle < 0:
                self._handle = os.open(self._path, self._flags | os.O_CREAT, 0o600)
                flush_path(self._path.parent)
            for at in range(0, len(rest), PAGE_BYTES):
                page = rest[at : at + PAGE_BYTES]
                while page:  # On a full disk, the second attempt tells why.
                    done = os.pwrite(self._handle, page, tail.end + at + PAGE_BYTES - len(page))
                    page = page[done:]
        except OSError as error:
            raise self._failed(error) from None
        if self._sync:
            self.flush()
        return tail.extended(changes, len(frame))

    def flush(self) -> None:
        self._call(os.fsync)

    def clear(self) -> None:
        self._call(lambda handle: os.ftruncate(handle, 0))
        self.flush()

    def close(self) -> None:
        self._call(os.close)
        self._handle = -1

    def _call(self, function: Callable[[int], None]) -> None:
        try:
            if self._handle >= 0:
                function(self._handle)
        except OSError as error:
            raise self._failed(error) from None

    def _failed(self, error: OSError) -> Unavailable:
        return Unavailable("store_failed", f"{self._path} cannot be used: {reason(error)}")


def _changes_of(frame: bytes) -> TableChanges:
    """The frame has passed its checksum."""
    return {table: dict(pairs) for table, pairs in cbor.decode_lenient(frame[_HEAD.size :])}
