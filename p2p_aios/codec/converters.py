"""The converters of values that contain no other values: numbers, text, bytes, enumerations.

`codec.schema` finds the converter of a type, and has those of records, lists and unions.
"""

import json
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.codec.limits import WIDE_BYTES, Range, Size
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.errors import Invalid

Convert = Callable[[Any], Any]

UINT64: Final = Range(0, 2**64 - 1)
_DIGITS_MAX: Final = 39
"""Number of digits of the largest 128-bit integer."""


class Converter(NamedTuple):
    """The four conversions of one annotated type."""

    to_plain: Convert
    """Typed value to CBOR value. It does not check its input, which our own code built."""
    from_plain: Convert
    """CBOR value to typed value; raises Invalid(`schema_mismatch`)."""
    to_json: Convert
    """Typed value to JSON value."""
    from_json: Convert
    """JSON value to CBOR value; raises Invalid. `from_plain` then checks the result."""


def unchanged(value: Any) -> Any:
    return value


def mismatch(expected: str, value: Any) -> Invalid:
    # A long integer is not printed: Python refuses to write more than 4300 digits.
    is_short = isinstance(value, int) and value.bit_length() <= 64
    found = str(value) if is_short else type(value).__name__
    return Invalid("schema_mismatch", f"expected {expected}, found {found}")


def typed(kind: type) -> Convert:
    def check(value: Any) -> Any:
        if type(value) is not kind:
            raise mismatch(kind.__name__, value)
        return value

    return check


def integer(bounds: Range, alias: str | None) -> Converter:
    least, most = bounds.least, bounds.most
    if bounds.is_wide:
        return _wide_integer(bounds)

    def check(value: Any) -> int:
        if type(value) is not int or not least <= value <= most:
            raise mismatch(f"an integer in {least}..{most}", value)
        return value

    form = JSON_FORMS.get(alias or "")
    return Converter(unchanged, check, *(form or (unchanged, unchanged)))


def _wide_integer(bounds: Range) -> Converter:
    def check(value: int) -> int:
        if not bounds.least <= value <= bounds.most:
            raise Invalid("schema_mismatch", f"the number is not in {bounds.least}..{bounds.most}")
        return value

    def from_plain(value: Any) -> int:
        if type(value) is not bytes or len(value) != WIDE_BYTES:
            raise mismatch(f"a number of {WIDE_BYTES} bytes", value)
        return check(int.from_bytes(value, "big"))

    def from_json(value: Any) -> bytes:
        return wide_to_bytes(check(integer_from_text(value)))

    return Converter(wide_to_bytes, from_plain, str, from_json)


def octets(size: Size, alias: str | None) -> Converter:
    least, most = size.least, size.most

    def check(value: Any) -> bytes:
        if type(value) is not bytes or not least <= len(value) <= most:
            raise mismatch(f"{least}..{most} bytes", value)
        return value

    form = JSON_FORMS.get(alias or "", (bytes.hex, bytes_from_hex))
    return Converter(unchanged, check, *form)


def text(size: Size, alias: str | None = None) -> Converter:
    def check(value: Any) -> str:
        if type(value) is not str or not size.least <= _utf8_length(value) <= size.most:
            raise mismatch(f"text of {size.least}..{size.most} bytes", value)
        return value

    return Converter(unchanged, check, *JSON_FORMS.get(alias or "", (unchanged, unchanged)))


def _utf8_length(text: str) -> int:
    """Length in UTF-8; -1 if the text has no UTF-8 form (JSON may hold half a surrogate pair)."""
    try:
        return len(text.encode())
    except UnicodeEncodeError:
        return -1


def enumeration(kind: type) -> Converter:
    members = {int(member): member for member in kind}  # type: ignore[attr-defined]
    names = {member.name.lower(): int(member) for member in members.values()}

    def from_plain(value: Any) -> Any:
        if type(value) is not int or value not in members:
            raise mismatch(f"one of {sorted(members)} ({kind.__name__})", value)
        return members[value]

    def from_json(value: Any) -> int:
        if not isinstance(value, str) or value not in names:
            raise mismatch(f"one of {sorted(names)}", value)
        return names[value]

    words = {member: member.name.lower() for member in members.values()}
    return Converter(int, from_plain, words.__getitem__, from_json)


def bytes_from_hex(value: Any) -> bytes:
    """Raises Invalid(`schema_mismatch`)."""
    try:
        octets = bytes.fromhex(value)
        if octets.hex() != value:  # upper case, or spaces between the digits
            raise ValueError
        return octets
    except ValueError, TypeError:
        raise Invalid("schema_mismatch", "expected hexadecimal digits in lower case") from None


def wide_to_bytes(value: int) -> bytes:
    return value.to_bytes(WIDE_BYTES, "big")


def integer_from_text(value: Any) -> int:
    """Raises Invalid(`schema_mismatch`)."""
    is_digits = isinstance(value, str) and value.isascii() and value.isdigit()
    if not is_digits or len(value) > _DIGITS_MAX:
        raise Invalid("schema_mismatch", "expected a whole number as text, in decimal digits")
    return int(value)


def _text(parse: Callable[[str], bytes]) -> Callable[[Any], bytes]:
    def convert(value: Any) -> bytes:
        if not isinstance(value, str):
            raise Invalid("schema_mismatch", "expected text")
        return parse(value)

    return convert


def _spell_json(value: Any) -> str:
    try:
        return json.dumps(value)
    except RecursionError:
        raise Invalid("schema_mismatch", "the value is nested too deeply") from None


JSON_FORMS: Final[dict[str, tuple[Callable[[Any], Any], Callable[[Any], Any]]]] = {
    "Amount": (str, integer_from_text),
    "Address": (format_address, _text(parse_address)),
    "Cid": (format_cid, _text(parse_cid)),
    "JsonValue": (json.loads, _spell_json),
}
"""(to_json, from_json) by the name of the NewType."""
