r"""Matches a stranger's regular expression in linear time, with Glushkov's automaton.

It knows this part of RE2: characters, `.`, classes, `\d`, `\s`, `\w`, `\x`, groups, `|`, `*`, `+`
and `?`. That covers the patterns with which our own `model.onnx` finds categories.
"""

import re
from bisect import bisect
from typing import Final, NamedTuple, TypeAlias

from compute.exact.graph.calls import Call
from compute.exact.graph.meter import OBJECT_WORK, check

_Ranges: TypeAlias = list[tuple[int, int]]
"""Of code points, each without its end."""

_LENGTH_MAX: Final = 1 << 15
_DEPTH_MAX: Final = 32
_EDGE_WORK: Final = 200
_END: Final = 0
"""The position that follows the last character of a match."""
_CLASSES: Final[dict[str, _Ranges]] = {
    r"\d": [(48, 58)],
    r"\s": [(9, 11), (12, 14), (32, 33)],
    r"\w": [(48, 58), (65, 91), (95, 96), (97, 123)],
}
_TOKEN: Final = re.compile(r"\\x\{[0-9a-fA-F]{1,5}\}|\\x[0-9a-fA-F]{2}|\\.|.", re.DOTALL)


class _Part(NamedTuple):
    """The positions with which a part of a pattern can begin and end."""

    first: list[int]
    last: list[int]
    may_be_empty: bool


class Pattern:
    """A position is a character or a class in the pattern."""

    def __init__(self, call: Call, pattern: str) -> None:
        _require(len(pattern) <= _LENGTH_MAX)
        call.make((len(pattern),), 16, 8 * OBJECT_WORK)
        self._tokens = ["", "", *reversed(_TOKEN.findall(pattern))]
        self._bounds: list[list[int]] = [[]]
        self._following: list[list[int]] = [[]]
        whole = self._read_choice(call, 0)
        _require(not self._tokens[-1])
        self._join(call, whole.last, [_END])
        self._first = {*whole.first, _END} if whole.may_be_empty else {*whole.first}
        edges = sum(map(len, self._following))
        self.work = OBJECT_WORK * (2 + len(self._bounds)) + _EDGE_WORK * edges
        """For each character of a text."""

    def matches(self, text: str) -> bool:
        expected = self._first
        for code in map(ord, text):
            reached: set[int] = set()
            for position in expected:
                if bisect(self._bounds[position], code) % 2:
                    reached.update(self._following[position])
            if not reached:
                return False
            expected = reached
        return _END in expected

    def _take(self, token: str) -> bool:
        return self._tokens[-1] == token and bool(self._tokens.pop())

    def _join(self, call: Call, last: list[int], first: list[int]) -> None:
        call.make((len(last), len(first)), 16, OBJECT_WORK)
        for position in last:
            self._following[position] += first

    def _read_choice(self, call: Call, depth: int) -> _Part:
        _require(depth <= _DEPTH_MAX)
        parts = [self._read_sequence(call, depth)]
        while self._take("|"):
            parts.append(self._read_sequence(call, depth))
        return _Part(
            [position for part in parts for position in part.first],
            [position for part in parts for position in part.last],
            any(part.may_be_empty for part in parts),
        )

    def _read_sequence(self, call: Call, depth: int) -> _Part:
        first, last, may_be_empty = _Part([], [], True)
        while self._tokens[-1] not in ("", "|", ")"):
            part = self._read_atom(call, depth)
            times = self._tokens.pop() if self._tokens[-1] in ("*", "+", "?") else ""
            if times in ("*", "+"):
                self._join(call, part.last, part.first)
            self._join(call, last, part.first)
            if may_be_empty:
                first += part.first
            if part.may_be_empty or times in ("*", "?"):
                last += part.last
            else:
                last, may_be_empty = part.last, False
        return _Part(first, last, may_be_empty)

    def _read_atom(self, call: Call, depth: int) -> _Part:
        call.make((), 512, 10 * OBJECT_WORK)
        if self._take("("):
            _require(not self._take("?") or self._take(":"))
            part = self._read_choice(call, depth + 1)
            _require(self._take(")"))
            return part
        token, position = self._tokens.pop(), len(self._bounds)
        _require(token not in ("*", "+", "?", "{", "^", "$"))
        if token == "[":
            self._bounds.append(self._read_class())
        else:
            self._bounds.append([0, 10, 11] if token == "." else _merge(_ranges_of(token)))
        self._following.append([])
        return _Part([position], [position], False)

    def _read_class(self) -> list[int]:
        is_negated = self._take("^")
        ranges: _Ranges = []
        while not (ranges and self._take("]")):
            token = self._tokens.pop()
            _require(token not in ("", "["))
            if self._tokens[-2] != "]" and self._take("-"):
                low, high = _code_of(token), _code_of(self._tokens.pop())
                _require(low <= high)
                ranges.append((low, high + 1))
            else:
                ranges += _ranges_of(token)
        return [0, *_merge(ranges)] if is_negated else _merge(ranges)


def _ranges_of(token: str) -> _Ranges:
    return _CLASSES.get(token) or [(code := _code_of(token), code + 1)]


def _code_of(token: str) -> int:
    if len(token) > 2:
        return int(token[2:].strip("{}"), 16)
    _require(token not in ("", "\\"))
    _require(len(token) == 1 or (token.isascii() and not token[1].isalnum()))
    return ord(token[-1])


def _merge(ranges: _Ranges) -> list[int]:
    """List the code points at which a class begins and ends, in turn."""
    bounds: list[int] = []
    for low, end in sorted(ranges):
        if bounds and low <= bounds[-1]:
            bounds[-1] = max(bounds[-1], end)
        else:
            bounds += low, end
    return bounds


def _require(is_true: bool) -> None:
    check(is_true, "only short patterns of characters, classes, groups and |*+? run")
