"""Reads the header `Range` of a request for a part of a blob (RFC 9110 §14)."""

import re
from typing import Final, NamedTuple

from p2p_aios.errors import Invalid

_RANGE: Final = re.compile(r"bytes=([0-9]{0,15})-([0-9]{0,15})", re.ASCII | re.IGNORECASE)


class ByteRange(NamedTuple):
    start: int
    length: int


def read_range(header: str | None, size: int) -> ByteRange | None:
    """The part of a blob of `size` bytes that a client asks for, or None for the whole blob.

    Several ranges at once and other units are ignored, which the standard permits.
    Raises Invalid(`range_wrong`) if there is no such part.
    """
    asked = _RANGE.fullmatch((header or "").replace(" ", ""))
    if asked is None or asked[1] == asked[2] == "":
        return None
    first, last = asked[1], asked[2]
    start = int(first) if first else max(0, size - int(last))
    end = min(size, int(last) + 1) if first and last else size
    if first and last and int(last) < int(first):
        return None  # malformed, so it is ignored
    if start >= size:
        raise Invalid("range_wrong", f"the blob has only {size} bytes", bytes=size)
    return ByteRange(start, end - start)
