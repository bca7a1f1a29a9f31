"""Deterministic CBOR (RFC 8949 §4.2.1) as AIOS uses it.

AIOS uses only integers with up to 64 bits, byte strings, text, arrays, booleans and null. There are
no floats, maps or tags. So each value has exactly one encoding, and `decode` accepts only this one.
"""

from collections.abc import Sequence
from typing import Any, Final, NoReturn

import cbor2

from p2p_aios.errors import Invalid

MESSAGE_BYTES_MAX: Final = 1 << 20
"""Size limit if the caller gives none."""
DEPTH_MAX: Final = 16
"""Deepest nesting of arrays."""
_COUNT: Final = 0x00
_BYTES: Final = 0x40
_TEXT: Final = 0x60
_ARRAY: Final = 0x80


def _refuse_tag(*_: Any) -> NoReturn:
    raise ValueError("tags are not accepted")


class _RefuseTags(dict[int, Any]):
    """A table of decoders that refuses every tag.

    Otherwise the library would create cyclic values (tags 28 and 29), integers of a megabyte (2 and
    3), regular expressions and e-mails (35 and 36).
    """

    def __missing__(self, tag: int) -> Any:
        return _refuse_tag


_NO_TAGS: Final = _RefuseTags()


def _head(kind: int, count: int) -> bytes:
    """How a value of this kind with `count` items or bytes begins."""
    if count < 24:
        return bytes((kind + count,))
    if count < 2**8:
        return bytes((kind + 24, count))
    if count < 2**16:
        return bytes((kind + 25,)) + count.to_bytes(2, "big")
    if count < 2**32:
        return bytes((kind + 26,)) + count.to_bytes(4, "big")
    return bytes((kind + 27,)) + count.to_bytes(8, "big")


_BYTES_HEADS: Final = tuple(_head(_BYTES, count) for count in range(256))


def encode(value: Any) -> bytes:
    """The canonical encoding of `value` (lists, tuples, int, bytes, str, bool, None)."""
    return cbor2.dumps(value, canonical=True)


def encode_bytes(data: bytes) -> bytes:
    """The canonical encoding of a byte string. Faster than `encode`."""
    count = len(data)
    return (_BYTES_HEADS[count] if count < 256 else _head(_BYTES, count)) + data


def encode_count(number: int) -> bytes:
    """The canonical encoding of an integer from 0 to 2^64 - 1. Faster than `encode`."""
    return bytes((number,)) if number < 24 else _head(_COUNT, number)


def read_count(data: bytes, at: int) -> tuple[int, int]:
    """The integer at `at`, and where it ends. `data` must be canonical, and not negative there."""
    short = data[at]
    if short < 24:
        return short, at + 1
    end = at + 1 + (1 << (short - 24))
    return int.from_bytes(data[at + 1 : end], "big"), end


def encode_array(items: Sequence[bytes]) -> bytes:
    """The canonical encoding of an array whose items are already encoded."""
    return _head(_ARRAY, len(items)) + b"".join(items)


def decode(data: bytes, bytes_max: int = MESSAGE_BYTES_MAX) -> Any:
    """Decode `data`, which must be a canonical encoding.

    Raises Invalid: `too_large`, `cbor_malformed` (not CBOR, or a type that AIOS does not use), or
    `cbor_not_canonical` (not the canonical encoding, or additional bytes at the end).
    """
    value = decode_lenient(data, bytes_max)
    _check_subset(value)
    require_canonical(data, encode(value))
    return value


def decode_lenient(data: bytes, bytes_max: int = MESSAGE_BYTES_MAX) -> Any:
    """Decode without the check for the canonical form. The caller must do this check."""
    if len(data) > bytes_max:
        raise Invalid("too_large", f"{len(data)} bytes where at most {bytes_max} are accepted")
    try:
        # The library builds maps before we can refuse them. With keys that have equal hashes this
        # takes quadratic time. So only keys whose hash depends on a secret are accepted here.
        return cbor2.loads(
            data,
            max_depth=DEPTH_MAX,
            allow_indefinite=False,
            allow_duplicate_keys=False,
            strict_hashable_types=True,
            semantic_decoders=_NO_TAGS,
        )
    except (cbor2.CBORError, ValueError, TypeError, OverflowError, RecursionError) as error:
        raise Invalid("cbor_malformed", f"not CBOR: {error}") from None


def require_few_values(data: bytes, values_max: int) -> None:
    """Count the values of a large blob before it is decoded: each empty array takes 64 bytes then.

    Raises Invalid: `too_large`, `cbor_malformed`.
    """
    if len(data) <= values_max:
        return
    at = 0
    for _ in range(values_max + 1):
        if at >= len(data):
            return
        kind, short = data[at] & 0xE0, data[at] & 0x1F
        if short > 27:
            raise Invalid("cbor_malformed", "a value has no definite length")
        count, head = read_count(bytes([short]) + data[at + 1 : at + 9], 0)
        at += head + (count if kind in (_BYTES, _TEXT) else 0)
    raise Invalid("too_large", f"more than {values_max:,} values")


def require_canonical(data: bytes, canonical: bytes) -> None:
    """Raise Invalid(`cbor_not_canonical`) if `data` is not the canonical encoding."""
    if data != canonical:
        raise Invalid(
            "cbor_not_canonical", "the bytes are not the canonical encoding of their value"
        )


def _check_subset(value: Any) -> None:
    kind = type(value)
    if kind is list:
        for item in value:
            _check_subset(item)
    elif kind is int:
        if not -(2**64) <= value < 2**64:
            raise Invalid("cbor_malformed", "an integer has more than 64 bits")
    elif kind not in (bytes, str, bool, type(None)):
        raise Invalid("cbor_malformed", f"the type {kind.__name__} is not accepted")
