"""Durations as people write them: 90s, 30m, 1.5h, 7d."""

import re
from fractions import Fraction
from typing import Final

from p2p_aios.errors import Invalid

_UNITS_MS: Final = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}


def parse_duration(text: str) -> int:
    """In milliseconds. Raises Invalid(`duration_malformed`)."""
    parts = re.fullmatch(r"([0-9]{1,9}(?:\.[0-9]{1,9})?) ?([smhd]|ms)", text)
    if parts is None:
        raise Invalid("duration_malformed", "write a time such as 90s, 30m, 12h or 7d")
    return int(Fraction(parts[1]) * _UNITS_MS[parts[2]])


def format_duration(ms: int) -> str:
    """Exactly, in the largest unit that divides it."""
    return next(f"{ms // size}{unit}" for unit, size in _UNITS_MS.items() if ms % size == 0)
