"""Markdown and YAML in which the texts of users stay text."""

import re
from collections.abc import Sequence
from typing import Final

from p2p_aios.system.terminal import escape

_MARKUP: Final = re.compile(r"[\\`*_\[\]<>|&#~!$:@]")
_UNQUOTABLE: Final = re.compile(r"[^A-Za-z0-9 .,'()/@_-]")


def plain(text: str) -> str:
    """Text of a user, so that Markdown shows it as it is."""
    return _MARKUP.sub(lambda match: f"\\{match[0]}", escape(text))


def quoted(text: str) -> str:
    """A string of YAML. It has no markup either, for viewers that take it for Markdown."""
    return '"' + _UNQUOTABLE.sub(lambda match: f"\\U{ord(match[0]):08x}", text) + '"'


def table(rows: Sequence[Sequence[str]]) -> str:
    """The first row has the titles."""
    lines = [rows[0], ["---"] * len(rows[0]), *rows[1:]]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def sentence(text: str) -> str:
    return text[:1].upper() + text[1:]
