"""The journal: a log in which a validator records its votes before it sends them.

The journal is a folder with numbered segments (`segment`). Each `append` writes one frame, so all
of its records are there after a crash, or none. Every append is on disk before it returns. So a
crash can damage only the last frame of the last segment. This frame is removed when the journal is
opened. Damage at any other place is `Corrupt`.

A segment is deleted when all its blocks are final and stored in the chain's database. This database
may be lost while the journal is still there. Therefore the journal first records up to which
position it deletes.

An append overwrites zeros that are already on disk. So the size of the file seldom changes, and a
sync writes one page, and nothing about the file. For a reader, the zeros are a damaged last frame.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2p_aios.consensus.records import Forgotten, JournalRecord, Position
from p2p_aios.errors import Corrupt, Unavailable, require
from p2p_aios.store.copy_mark import is_copy, renew_mark
from p2p_aios.store.segment import (
    Segment,
    encode_frame,
    encode_header,
    is_torn_header,
    read_records,
    read_segment,
)
from p2p_aios.system.files import flush_path, try_lock
from p2p_aios.system.refusal import reason

SEGMENT_BYTES_MAX: Final = 16 << 20
"""When a segment is larger than this, the journal starts a new one."""
PAGE_BYTES: Final = 4096
RESERVE_PAGES: Final = 16
"""Zeros after the last frame, when they are used up."""


class Journal:
    """The journal of a validator. Use `open_journal`. Only one thread may use it at a time."""

    def __init__(self, folder: Path, segment_bytes_max: int) -> None:
        """For `open_journal` only."""
        self._folder = folder
        self._segment_bytes_max = segment_bytes_max
        self._segments: list[Segment] = []
        self._file: int | None = None
        self._file_bytes = 0
        """Size of the last segment with its zeros."""
        self._is_marked = False
        self.is_copy = False
        """Whether the folder is a copy (`copy_mark`) that was not adopted yet."""
        self._lock = _lock_folder(folder)

    def append(self, records: Sequence[JournalRecord]) -> None:
        """Write records to disk, all or none of them.

        Raises Corrupt(`journal_unwritable`) if the disk fails. This also closes the journal,
        because its end is unknown until it is opened again.
        """
        if not records:
            return
        file = require(self._file, "the journal is open")
        segment = self._segments[-1]
        frame = encode_frame(segment, records)
        with self._closing_if_refused():
            _write_all(file, frame, segment.size)
            self._reserve(file, segment.size + len(frame), len(frame))
            os.fdatasync(file)
            segment.note(frame, records)
            if segment.size > self._segment_bytes_max:
                # Only the last segment may end with zeros.
                os.ftruncate(file, segment.size)
                os.fdatasync(file)
                self._begin_segment(segment.sequence + 1)

    def adopt(self, records: Sequence[JournalRecord]) -> None:
        """Append records, and then take this folder for the original. Raises as `append`."""
        self.append(records)
        with self._closing_if_refused():
            renew_mark(self._folder)
        self.is_copy, self._is_marked = False, True

    def replay(self) -> Iterator[JournalRecord]:
        """All records, the oldest first. Raises Corrupt(`journal_damaged`)."""
        for segment in tuple(self._segments):
            yield from read_records(segment)

    def cut(self, position: Position) -> None:
        """Delete the oldest segments that have no records above `position`.

        Call this only with the position of a final block that is stored in the chain's database,
        and only if this journal contains all votes above it. Raises as `append`.
        """
        passed = 0
        while self._segments[passed].newest <= position and passed + 1 < len(self._segments):
            passed += 1
        if not passed:
            return
        self.append([Forgotten(*position)])
        with self._closing_if_refused():
            for segment in self._segments[:passed]:
                segment.path.unlink()
            flush_path(self._folder)
        del self._segments[:passed]

    def close(self) -> None:
        """Release the folder. You may call this twice."""
        if self._is_marked:
            self._is_marked = False
            with suppress(OSError):  # the next start does both
                os.ftruncate(require(self._file, "the journal is open"), self._segments[-1].size)
                renew_mark(self._folder)
        self._close_file()
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    @contextmanager
    def _closing_if_refused(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self._is_marked = False
            self.close()
            raise _unwritable(self._folder, error) from None

    def _reserve(self, file: int, end: int, frame_bytes: int) -> None:
        """Write zeros after `end`, if there are none. For large frames, they would only double the
        bytes that are written."""
        if end >= self._file_bytes and frame_bytes <= PAGE_BYTES:
            # Page by page: the kernel keeps one large write in one large unit, and counts all of it
            # as written whenever a part changes.
            for _ in range(RESERVE_PAGES):
                zeros = bytes(PAGE_BYTES - end % PAGE_BYTES)
                _write_all(file, zeros, end)
                end += len(zeros)
        self._file_bytes = max(self._file_bytes, end)

    def _close_file(self) -> None:
        if self._file is not None:
            os.close(self._file)
            self._file = None

    def _begin_segment(self, sequence: int) -> None:
        self._close_file()
        salt = os.urandom(8)
        path = self._folder / f"{sequence:016d}.journal"
        header = encode_header(salt, sequence)
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
        self._file = os.open(path, flags, 0o600)
        _write_all(self._file, header, 0)
        self._file_bytes = len(header)
        os.fsync(self._file)
        flush_path(self._folder)
        self._segments.append(Segment(path, sequence, salt, len(header)))

    def _reopen(self, paths: list[Path]) -> None:
        for path in paths:
            self._segments.append(read_segment(path, is_last=path is paths[-1]))
        sequences = [segment.sequence for segment in self._segments]
        if sequences != list(range(sequences[0], sequences[0] + len(sequences))):
            raise Corrupt("journal_damaged", f"{self._folder}: a segment is missing")
        last = self._segments[-1]
        self._file = os.open(last.path, os.O_WRONLY)
        self._file_bytes = last.size
        if os.fstat(self._file).st_size > last.size:
            os.ftruncate(self._file, last.size)
        # The writer may have died before the data was on disk. Sync it before anyone relies on it.
        os.fsync(self._file)
        flush_path(self._folder)


def open_journal(folder: Path, segment_bytes_max: int = SEGMENT_BYTES_MAX) -> Journal:
    """Open the journal in `folder`, or create it.

    An incomplete last append is removed. Raises Corrupt: `journal_damaged` for other damage,
    `journal_unwritable` if the disk fails; Unavailable: `journal_in_use` if another process uses
    it, because two processes must not vote with one key, and `locks_missing`; and as
    `check_format`.
    """
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        journal = Journal(folder, segment_bytes_max)
        try:
            _fill(journal, folder)
        except BaseException:
            journal.close()
            raise
    except OSError as error:
        raise _unwritable(folder, error) from None
    return journal


def _fill(journal: Journal, folder: Path) -> None:
    """Open the existing segments, or create the first one."""
    paths = sorted(folder.glob("*.journal"))
    if paths and is_torn_header(paths[-1]):
        # A crash happened while this segment was created, so it is empty.
        paths.pop().unlink()
    if paths:
        journal._reopen(paths)
    else:
        journal._begin_segment(1)
    journal.is_copy = is_copy(folder)
    if not journal.is_copy:
        journal.adopt(())


def _lock_folder(folder: Path) -> int | None:
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if not try_lock(handle, folder):
            raise Unavailable(
                "journal_in_use", f"another process uses {folder}; stop that validator first"
            )
    except BaseException:
        os.close(handle)
        raise
    return handle


def _unwritable(folder: Path, error: OSError) -> Corrupt:
    return Corrupt("journal_unwritable", f"cannot write {folder}: {reason(error)}")


def _write_all(file: int, data: bytes, offset: int) -> None:
    os.lseek(file, offset, os.SEEK_SET)
    view = memoryview(data)
    while view:
        view = view[os.write(file, view) :]
