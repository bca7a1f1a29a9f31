"""Narrows the keywords of JSON Schema on numbers, texts and constants. See `json_schemas`."""

import math
import re
from fractions import Fraction
from typing import Any, Final

from compute.answers.skills import NUMBER_MAX, Json, is_exact_number
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

WIDE_VERSION: Final = 4
"""From this version of answers on, formats are whole, and optional members have no order."""
PATTERN_CHARS_MAX: Final = 1024
LENGTH_MAX: Final = 1 << 16
"""Of a text with `minLength` or `maxLength`."""
TYPES: Final = ("null", "boolean", "integer", "number", "string", "array", "object")
_NUMBER_LIMITS: Final = ("minimum", "maximum", "multipleOf")
_DIGITS: Final = 15
"""A float tells all numbers with so many digits apart."""
_DATE: Final = (
    r"([1-9]\d{3}-((0[1-9]|1[0-2])-(0[1-9]|1\d|2[0-8])|(0[13-9]|1[0-2])-(29|30)|(0[13578]|1[02])-31)"
    r"|([1-9]\d(0[48]|[2468][048]|[13579][26])|([2468][048]|[13579][26])00)-02-29)"
)
_TIME: Final = r"([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{1,9})?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)"
_DAY_PART: Final = r"T(\d{1,4}H(\d{1,4}M(\d{1,4}S)?)?|\d{1,4}M(\d{1,4}S)?|\d{1,4}S)"
_DURATION: Final = rf"P(\d{{1,4}}[YMW]|\d{{1,4}}D({_DAY_PART})?|{_DAY_PART})"
_HOST: Final = r"([a-z0-9]+(-[a-z0-9]+)*\.)+[a-z]{2,}"
_EMAIL: Final = rf"[\w+-]+(\.[\w+-]+)*@{_HOST}"
_FORMATS: Final = {
    "date": _DATE,
    "time": _TIME,
    "date-time": f"{_DATE}T{_TIME}",
    "duration": _DURATION,
    "email": _EMAIL,
    "uuid4": r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}",
}
"""llguidance's own allow values that clients refuse, such as 29 February of any year."""
_LIBRARY_FORMATS: Final = ("hostname", "ipv4", "ipv6", "uri", "uuid")
_FREE_FORMATS: Final = ("binary", "password", "path")
_EXCLUDED_CLASSES: Final = {r"\d": r"\p{Nd}", r"\w": r"[\pL\pN_]"}
_EXCLUDING_CLASSES: Final = {r"\D": r"\P{Nd}", r"\W": r"[^\pL\pN_]"}
"""For Python, unlike JavaScript, all scripts have digits and letters. An answer fits both."""
_WITHOUT_LOOKAHEAD: Final = {
    r"^(?!^[-+.]*$)[+-]?0*\d*\.?\d*$": r"^-?\d+(\.\d+)?$",
    r"^(?!\.)(?!.*\.\.)([A-Za-z0-9_'+\-\.]*)[A-Za-z0-9_+-]@([A-Za-z0-9][A-Za-z0-9\-]*\.)+"
    r"[A-Za-z]{2,}$": f"^{_EMAIL}$",
    r"^P(?:(\d+W)|(?!.*W)(?=\d|T\d)(\d+Y)?(\d+M)?(\d+D)?"
    r"(T(?=\d)(\d+H)?(\d+M)?(\d+([.,]\d+)?S)?)?)$": f"^{_DURATION}$",
}
"""What pydantic writes for a decimal, and zod for an e-mail address and a duration."""

# From `WIDE_VERSION` on: RFC 3339 with its appendix A, RFC 5321, and RFC 3986.
_WIDE_DATE: Final = _DATE.replace(
    r"[1-9]\d{3}", r"([1-9]\d{3}|0[1-9]\d\d|00[1-9]\d|000[1-9])"
).replace(r"[1-9]\d(0[48]", r"0[48]00|\d\d(0[48]")
_WIDE_TIME: Final = _TIME.replace("{1,9}", "+")
_WIDE_DAY_PART: Final = _DAY_PART.replace("{1,4}", "+")
_ATOM: Final = r"[\w!#$%&'*+/=?^`{|}~-]+"
_LABEL_END: Final = r"[A-Za-z0-9-]*[A-Za-z0-9]"
_HEX: Final = r"[0-9A-Fa-f]{1,4}"
_OCTET: Final = r"(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)"
_LAST_32: Final = rf"({_HEX}:{_HEX}|{_OCTET}(\.{_OCTET}){{3}})"
_IPV6_ENDS: Final = (*(f"({_HEX}:){{{count}}}{_LAST_32}" for count in range(4, -1, -1)), _HEX, "")
_IPV6: Final = f"({_HEX}:|::)({_HEX}:){{5}}{_LAST_32}|" + "|".join(
    f"(({_HEX}:){{0,{count}}}{_HEX})?::{end}" for count, end in enumerate(_IPV6_ENDS)
)
_URI_CHAR: Final = r"[\w.~!$&'()*+,;=-]|%[0-9A-Fa-f]{2}"
_URI_HOST: Final = rf"\[({_IPV6}|[vV][0-9A-Fa-f]+\.[\w.~!$&'()*+,;=:-]+)\]|({_URI_CHAR})*"
_URI_PATH: Final = f"({_URI_CHAR}|[:@/])*"
_WIDE_FORMATS: Final = {
    "date": _WIDE_DATE,
    "time": _WIDE_TIME,
    "date-time": f"{_WIDE_DATE}T{_WIDE_TIME}",
    "duration": rf"P(\d+W|(\d+Y(\d+M(\d+D)?)?|\d+M(\d+D)?|\d+D)({_WIDE_DAY_PART})?"
    f"|{_WIDE_DAY_PART})",
    "email": rf"{_ATOM}(\.{_ATOM})*@([A-Za-z0-9]({_LABEL_END})?\.)+[A-Za-z]{_LABEL_END}",
    "ipv6": f"({_IPV6})",
    "uri": rf"[A-Za-z][A-Za-z0-9+.-]*:(//(({_URI_CHAR}|:)*@)?({_URI_HOST})(:\d*)?(/{_URI_PATH})?"
    rf"|/?(({_URI_CHAR}|[:@]){_URI_PATH})?)(\?({_URI_CHAR}|[:@/?])*)?(#({_URI_CHAR}|[:@/?])*)?",
    "uuid4": _FORMATS["uuid4"].replace("a-f", "a-fA-F").replace("ab]", "abAB]"),
}
_SECONDS: Final = r"(\d+([.,]\d+)?S)"
_ISO_DAY_PART: Final = rf"(T(\d+H(\d+M)?{_SECONDS}?|\d+M{_SECONDS}?|{_SECONDS}))"
_EQUIVALENTS: Final = (
    r"^[+-]?(\d+(\.\d*)?|\.\d+)$",
    r"^([\w'+-]+\.)*[\w'+-]*[\w+-]@([A-Za-z0-9][A-Za-z0-9-]*\.)+[A-Za-z]{2,}$",
    rf"^P(\d+W|(\d+Y(\d+M)?(\d+D)?|\d+M(\d+D)?|\d+D){_ISO_DAY_PART}?|{_ISO_DAY_PART})$",
)
_WIDE_PATTERNS: Final = dict(zip(_WITHOUT_LOOKAHEAD, _EQUIVALENTS, strict=True))


def unsupported(why: str) -> Invalid:
    return Invalid("schema_unsupported", why)


def types_of(schema: Json) -> list[str]:
    given = schema.get("type", list(TYPES))
    types = given if isinstance(given, list) else [given]
    if not 0 < len(types) <= len(TYPES) or any(name not in TYPES for name in types):
        raise unsupported(f"`type` must name some of {', '.join(TYPES)}")
    return [name for name in TYPES if name in types]


def constants_of(schema: Json) -> list[Any] | None:
    """The values that `const` or `enum` allows."""
    return [schema["const"]] if "const" in schema else schema.get("enum")


def measure_constant(value: Any) -> int:
    """Number of the values in it. llguidance would round a huge number, so that is refused."""
    if isinstance(value, dict | list):
        return 1 + sum(map(measure_constant, value.values() if isinstance(value, dict) else value))
    if type(value) in (int, float) and not is_exact_number(value):
        raise unsupported(f"a number in `const` or `enum` must be within ±{NUMBER_MAX}")
    return 1


def narrow_counts(schema: Json, what: str, most: int) -> Json:
    """what: Length, Items or Properties."""
    counts = {name: schema[name] for name in (f"min{what}", f"max{what}") if name in schema}
    for name, count in counts.items():
        if count < 0 or count % 1:
            raise unsupported(f"`{name}` must be a whole number that is not negative")
    if counts.get(f"min{what}", 0) > most:
        raise unsupported(f"`min{what}` may be at most {most:,}")
    return {name: int(min(count, most)) for name, count in counts.items()}


def narrow_number(schema: Json) -> Json:
    is_whole = "number" not in types_of(schema)
    narrowed: Json = {}
    if (step := schema.get("multipleOf")) is not None:
        if step <= 0 or not any(_is_small_step(step, decimals) for decimals in range(7)):
            raise unsupported("`multipleOf` must be positive, with at most 4 digits and 6 decimals")
        narrowed["multipleOf"] = step
    widest = 2**31 - 1 if schema.get("format") == "int32" else NUMBER_MAX
    # With the sign, a lower bound is treated as an upper one.
    for name, sign in (("minimum", -1), ("maximum", 1)):
        bounds = [sign * schema[name]] if name in schema else []
        if (exclusive := schema.get(f"exclusive{name.title()}")) is not None:
            bounds.append(_just_below(sign * exclusive))
        if bounds or is_whole or step:
            if (bound := min([*bounds, widest])) < -NUMBER_MAX:
                raise unsupported(f"`{name}` leaves no number within ±{NUMBER_MAX}")
            narrowed[name] = sign * bound + 0
    return narrowed


def allow_short_numbers(narrowed: Json, version: int) -> Json:
    """Below a bound of 0.95, llguidance allows 0.90 but not 0.9. So such numbers are listed."""
    limits = {name: narrowed[name] for name in _NUMBER_LIMITS if name in narrowed}
    bounds = [limits[name] for name in ("minimum", "maximum") if limits.get(name, 0) % 1]
    if not bounds or "number" not in narrowed["type"]:
        return narrowed
    short = {math.trunc(bound * unit) / unit for bound in bounds for unit in (1, 10, 100, 1000)}
    if version >= WIDE_VERSION:
        units = [10**decimals for decimals in range(_DIGITS)]
        short = {math.trunc(Fraction(str(own)) * unit) / unit for own in bounds for unit in units}
    return {"anyOf": [narrowed, {"type": "number", **limits, "enum": sorted(short)}]}


def list_steps(step: float) -> list[Json]:
    """Options for `multipleOf`. With 0.25, llguidance allows 1.50 but not 1.5, so 0.5 is added."""
    exact = Fraction(str(step))
    units: list[int] = [10**decimals for decimals in range(1, 7)]
    steps = {(exact * unit).numerator / unit for unit in units}
    return [
        {"multipleOf": step},
        *({"type": "number", "multipleOf": own} for own in sorted(steps - {step})),
    ]


def _is_small_step(step: float, decimals: int) -> bool:
    """llguidance needs a state for each remainder."""
    digits = Fraction(str(step)) * Fraction(10) ** decimals
    return digits.denominator == 1 and digits < 10_000


def _just_below(bound: float) -> float:
    """0.99999999999999999 is below 1, but not for a client that reads it as a float."""
    if abs(bound) >= 10**_DIGITS:
        return math.ceil(bound) - 1
    decimals = _DIGITS - len(str(int(abs(bound))))
    return float(Fraction(str(bound)) - Fraction(1, 10**decimals))


def is_rewritten(format: str | None, pattern: str) -> bool:
    """Whether `WIDE_VERSION` allows more texts for one of them."""
    return format in _WIDE_FORMATS or pattern in _WIDE_PATTERNS


def narrow_string(schema: Json, version: int) -> Json:
    narrowed, name = narrow_counts(schema, "Length", LENGTH_MAX), schema.get("format")
    is_wide = version >= WIDE_VERSION
    formats = _WIDE_FORMATS if is_wide else _FORMATS
    if isinstance(pattern := schema.get("pattern"), str):
        pattern = (_WIDE_PATTERNS if is_wide else _WITHOUT_LOOKAHEAD).get(pattern, pattern)
        narrowed["pattern"] = translate_pattern(pattern, may_narrow=True)
    # zod has many formats of its own, and spells each out in patterns.
    parts = [schema, *schema.get("allOf", ())]
    has_pattern = any(isinstance(part, dict) and "pattern" in part for part in parts)
    if name in formats:
        narrowed["allOf"] = [{"pattern": f"^{formats[name]}$"}]
    elif name in _LIBRARY_FORMATS:
        narrowed["format"] = name
    elif not (name is None or name in _FREE_FORMATS or has_pattern):
        raise unsupported(f"the `format` {quoted(name)} is not supported; give a `pattern`")
    return narrowed


def translate_pattern(pattern: str, may_narrow: bool) -> str:
    """From JavaScript's syntax to Rust's, in which classes nest and have operators.

    may_narrow: not for names of properties, where a name that does not match has other rules.
    """
    if len(pattern) > PATTERN_CHARS_MAX:
        raise unsupported(f"a `pattern` may have {PATTERN_CHARS_MAX:,} characters")
    pieces, opening = list[str](), ""
    for piece in re.findall(r"\\.|\[\^|.", pattern, re.DOTALL):
        is_operator = piece[0] in "[&~" or (piece == "-" and pieces[-1:] == ["-"])
        if opening and is_operator:
            pieces.append("\\" + piece)
            continue
        if not opening and pieces[-2:] == ["(", "?"] and piece not in (":", "<", "P"):
            raise unsupported("a `pattern` can neither look ahead nor set flags")
        if piece in ("[", "[^", "]"):
            opening = "" if piece == "]" else piece
        excluding = _EXCLUDED_CLASSES if opening == "[^" else _EXCLUDING_CLASSES
        pieces.append(excluding.get(piece, piece) if may_narrow else piece)
    return "".join(pieces)
