"""The names of members that this process has learned. Nothing decides by them."""

import re
from collections.abc import Mapping
from typing import Final

_ADDRESS: Final = re.compile(r"`[^`]*`|(?<![\w/])aios1[a-z0-9]{38}(?![\w/])")
"""Also finds quoted commands, so that they stay as people must type them."""
_NAMES: Final[dict[str, str]] = {}


def remember_names(names: Mapping[str, str]) -> None:
    """names: by the text of the address. They replace all earlier ones."""
    _NAMES.clear()
    _NAMES.update(names)


def with_names(text: str) -> str:
    """The text with names in place of the addresses of members."""
    return _ADDRESS.sub(lambda found: _NAMES.get(found[0], found[0]), text) if _NAMES else text


def has_address(text: str) -> bool:
    return "aios1" in text
