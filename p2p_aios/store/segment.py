"""The format of a journal segment: a header, then one frame for each append.

    header   magic 7 | format 1 | salt 8 | sequence 8 | crc32 4
    frame    bytes 4 | crc32 4 | payload: for each record, bytes 4 | canonical encoding, tag first

All integers are big-endian. The checksum of a frame also covers the random salt of the segment and
the offset of the frame. Others can choose some bytes of a record, but they cannot make them look
like a frame.

The format is a digit. Later formats must begin with the same header, so that this program can tell
them from damage.
"""

import struct
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.consensus.records import (
    JournalRecord,
    Position,
    decode_record,
    encode_record,
    position_of,
)
from p2p_aios.errors import Corrupt, Invalid, invariant
from p2p_aios.store.formats import check_format
from p2p_aios.units import Epoch, View

FRAME_BYTES_MAX: Final = 64 << 20
"""Largest size of the records in one frame, so of one step of consensus."""
VERSION: Final = 2

_MAGIC: Final = b"AIOSJRN"
_HEADER: Final = struct.Struct(">7sB8sQ")
_CHECKSUM: Final = struct.Struct(">I")
_HEADER_BYTES: Final = _HEADER.size + _CHECKSUM.size
_FRAME: Final = struct.Struct(">II")
_LENGTH: Final = struct.Struct(">I")
_NOWHERE: Final[Position] = (Epoch(0), View(0))


@dataclass(slots=True)
class Segment:
    path: Path
    sequence: int
    salt: bytes
    size: int
    """Size up to the end of the last complete frame."""
    newest: Position = _NOWHERE
    """Highest position of its records."""

    def note(self, frame: bytes, records: Sequence[JournalRecord]) -> None:
        """Update the size and the newest position after an append."""
        self.size += len(frame)
        self.newest = max(self.newest, *(position_of(record) for record in records))


def encode_header(salt: bytes, sequence: int) -> bytes:
    fields = _HEADER.pack(_MAGIC, ord("0") + VERSION, salt, sequence)
    return fields + _CHECKSUM.pack(zlib.crc32(fields))


def encode_frame(segment: Segment, records: Sequence[JournalRecord]) -> bytes:
    """The next frame of the segment, with `records`."""
    payload = b"".join(_framed(encode_record(record)) for record in records)
    invariant(len(payload) <= FRAME_BYTES_MAX, "the records of one step fit into a frame")
    checksum = _frame_checksum(segment.salt, segment.size, payload)
    return _FRAME.pack(len(payload), checksum) + payload


def read_segment(path: Path, *, is_last: bool) -> Segment:
    """Read a segment. Only the last segment may end with an incomplete frame, which is ignored.

    Raises Corrupt(`journal_damaged`), and as `check_format`.
    """
    data = path.read_bytes()
    salt, sequence = _read_header(path, data)
    segment = Segment(path, sequence, salt, _HEADER_BYTES)
    for frame_end, payload in _frames(data, salt, path, may_be_torn=is_last):
        positions = [position_of(record) for record in _records(payload, path)]
        segment.newest = max(segment.newest, *positions)
        segment.size = frame_end
    return segment


def read_records(segment: Segment) -> Iterator[JournalRecord]:
    """All records of a segment without an incomplete frame. Raises Corrupt(`journal_damaged`)."""
    data = segment.path.read_bytes()[: segment.size]
    for _, payload in _frames(data, segment.salt, segment.path):
        yield from _records(payload, segment.path)


def is_torn_header(path: Path) -> bool:
    """Whether a crash happened while the segment was created."""
    data = path.read_bytes()
    if len(data) < _HEADER_BYTES:
        return True
    # The header is written and synced in one step. If it is wrong and nothing follows, a crash did
    # it.
    return len(data) == _HEADER_BYTES and not _has_valid_header(data)


def _has_valid_header(data: bytes) -> bool:
    fields, checksum = data[: _HEADER.size], data[_HEADER.size : _HEADER_BYTES]
    return fields.startswith(_MAGIC) and checksum == _CHECKSUM.pack(zlib.crc32(fields))


def _read_header(path: Path, data: bytes) -> tuple[bytes, int]:
    """Salt and number of the segment."""
    if data.startswith(_MAGIC + b"1"):  # this format had a longer header
        check_format(path, 1, VERSION)
    if len(data) < _HEADER_BYTES or not _has_valid_header(data):
        raise Corrupt(
            "journal_damaged", f"{path} is not a journal segment, or its header is damaged"
        )
    _, digit, salt, sequence = _HEADER.unpack_from(data)
    check_format(path, digit - ord("0"), VERSION)
    return salt, sequence


def _framed(encoded: bytes) -> bytes:
    return _LENGTH.pack(len(encoded)) + encoded


def _frame_checksum(salt: bytes, offset: int, payload: bytes) -> int:
    return zlib.crc32(payload, zlib.crc32(salt + offset.to_bytes(8, "big")))


def _frames(
    data: bytes, salt: bytes, path: Path, may_be_torn: bool = False
) -> Iterator[tuple[int, bytes]]:
    """(end, payload) of each frame. An incomplete last frame is ignored if it is allowed."""
    offset = _HEADER_BYTES
    while offset < len(data):
        payload = _frame_at(data, offset, salt)
        if payload is None:
            if may_be_torn and not _has_frame_after(data, offset, salt):
                return
            raise Corrupt("journal_damaged", f"{path} is damaged at byte {offset}")
        offset += _FRAME.size + len(payload)
        yield offset, payload


def _frame_at(data: bytes, offset: int, salt: bytes) -> bytes | None:
    if offset + _FRAME.size > len(data):
        return None
    length, checksum = _FRAME.unpack_from(data, offset)
    payload = data[offset + _FRAME.size : offset + _FRAME.size + length]
    is_whole = 0 < length <= FRAME_BYTES_MAX and len(payload) == length
    return payload if is_whole and _frame_checksum(salt, offset, payload) == checksum else None


def _has_frame_after(data: bytes, offset: int, salt: bytes) -> bool:
    """Whether a complete frame follows a damaged one. Then the damage is not from a crash."""
    end = len(data.rstrip(b"\0"))
    return any(_frame_at(data, at, salt) is not None for at in range(offset + 1, end))


def _records(payload: bytes, path: Path) -> Iterator[JournalRecord]:
    offset = 0
    while offset < len(payload):
        (length,) = _LENGTH.unpack_from(payload, offset)
        offset += _LENGTH.size
        try:
            yield decode_record(payload[offset : offset + length])
        except Invalid as error:
            raise Corrupt("journal_damaged", f"{path}: {error}") from None
        offset += length
