"""Keeps a stranger's chat template from writing what differs between processes or machines.

It could print a function or a method of Python, and with it an address in memory. It could also
observe the seeds of MiniJinja's hash tables, and how this processor calculates with floats.
"""

import ctypes
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final
from unicodedata import ucd_3_2_0

from p2p_aios.errors import Invalid, Trait, Unavailable

BREAK: Final = "\ufdd0"
"""Unicode keeps this character for a program's own use. No token reaches across it."""
_ESCAPE: Final = re.compile(r"\\(?:\\|u([0-9a-f]{4})|U([0-9a-f]{8}))")
_OPENING: Final = re.compile(
    r"""
    \{\# .*? (?: \#\} | \Z )
    | \{%[-+]? [ \t\n\f\r]* raw [ \t\n\f\r]* [-+]?%\} .*?
      (?: \{%[-+]? [ \t\n\f\r]* endraw [ \t\n\f\r]* [-+]?%\} | \Z )
    | (?P<tag> \{[{%] )
    """,
    re.DOTALL | re.VERBOSE,
)
"""A comment, a raw block or the start of a tag, exactly as MiniJinja's lexer finds them."""
_STRING: Final = r""" "(?:[^"\\]|\\.)*+" | '(?:[^'\\]|\\.)*+' """
_TOKEN: Final = re.compile(rf"{_STRING} | \*\* | \S", re.DOTALL | re.VERBOSE)
_PLAIN_KEY: Final = re.compile(
    rf"\s* (?: \}} | (?: {_STRING} | [0-9]{{1,9}} ) \s* : )", re.DOTALL | re.VERBOSE
)
"""What may follow the brace or a comma of a dict."""
_FE_INVALID: Final = 1
"""The flag of `fenv.h` for an operation that has made a NaN, on x86-64 and on ARM64."""
_LIBC: Final = ctypes.CDLL(None)


def find_unrepeatable(source: str) -> str | None:
    """Say what a template has that can give another text in the next process, if anything.

    Two equal keys of a dict can have different hashes, if they are dicts or large numbers. One then
    finds the other in about 1 of 128 tables. And C libraries round powers differently.
    """
    at = 0
    while opening := _OPENING.search(source, at):
        at, last, brackets = opening.end(), "", list[str]()
        for found in _TOKEN.finditer(source, at) if opening["tag"] else ():
            token, at = found[0], found.end()
            if not brackets and source.startswith(("}}", "%}"), found.start()):
                break
            if token in ("(", "[", "{"):
                brackets.append(token)
            elif token in (")", "]", "}"):
                del brackets[-1:]
            is_before_key = token in ("{", ",") and brackets[-1:] == ["{"]
            if is_before_key and not _PLAIN_KEY.match(source, at):
                return "a dict whose key is not a literal string or a small integer"
            if token == "**" and last not in ("(", ","):
                return "the operator **"
            last = token
    return None


@contextmanager
def refusing_nan() -> Iterator[None]:
    """Let a block that makes a NaN have no result, because its sign depends on the processor.

    MiniJinja orders it by that sign. Raises Unavailable(`sandbox_ended`).
    """
    _LIBC.feclearexcept(_FE_INVALID)
    try:
        yield
    finally:
        if _LIBC.fetestexcept(_FE_INVALID):
            raise Unavailable("sandbox_ended", "the chat template calculates a NaN", Trait.UNFIT)


def seal(value: Any) -> Any:
    """Prepare a value of Python for the template. Raises Invalid(`chat_malformed`)."""
    if isinstance(value, int) and abs(value) > sys.float_info.max:  # It would keep its methods.
        raise Invalid("chat_malformed", "a number of this chat is too large")
    if value is None or isinstance(value, str | int | float | _Sealed | _Function):
        return value
    if isinstance(value, dict):
        return _Dict({seal(key): seal(own) for key, own in value.items()})
    if callable(value):
        return _Function(value)
    return (_Tuple if isinstance(value, tuple) else _List)(map(seal, value))


class _Function:
    def __init__(self, call: Callable[..., Any]) -> None:
        self._call = call

    def __call__(self, *arguments: Any) -> Any:
        return seal(self._call(*arguments))

    def __repr__(self) -> str:
        return "<function>"


class _Sealed:
    """Of its methods, only those that read a dict remain. MiniJinja hides names with a first _."""

    def __getattribute__(self, name: str) -> Any:
        if name.startswith("_"):
            return super().__getattribute__(name)
        if name not in ("get", "items", "keys", "values"):
            raise AttributeError(name)
        return _Function(super().__getattribute__(name))

    def __repr__(self) -> str:
        return _ESCAPE.sub(_unescape_new, super().__repr__())


class _Dict(_Sealed, dict[Any, Any]):
    pass


class _List(_Sealed, list[Any]):
    pass


class _Tuple(_Sealed, tuple[Any, ...]):
    pass


def _unescape_new(escape: re.Match[str]) -> str:
    """Python escapes the characters that its own version of Unicode lacks."""
    letter = chr(int(escape[1] or escape[2] or "0", 16))
    return letter if letter != BREAK and ucd_3_2_0.category(letter) == "Cn" else escape[0]
