"""Markdown from the plain text of help and docstrings."""

import re
import textwrap
from collections.abc import Iterable, Sequence

CODE = re.compile(r"(`[^`]+`|(?<![\w-])--[a-z][a-z-]*|(?:\$|\b)AIOS_[A-Z_/a-z]+|~/[\w./]*\w)")
"""What is code already, options, variables, and paths in the home folder."""
MARKUP = re.compile(r"[*\\]|(?<=\])\[")
"""What needs a backslash. `[A][B]` would be a link to the Python reference."""


def inline(text: str) -> str:
    """One line, in which nothing becomes markup by chance."""
    parts = CODE.split(" ".join(text.split()))
    parts[0::2] = [MARKUP.sub(r"\\\g<0>", part).replace("<", "&lt;") for part in parts[0::2]]
    parts[1::2] = [f"`{part.strip('`')}`" for part in parts[1::2]]
    return "".join(parts)


def paragraph(text: str) -> str:
    return textwrap.fill(inline(text), 100, break_long_words=False, break_on_hyphens=False)


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Empty without rows. A column without any text is left out."""
    rows = list(rows)
    used = [place for place in range(len(columns)) if any(row[place] for row in rows)]
    lines = [
        "| " + " | ".join(row[place].replace("|", "\\|") for place in used) + " |"
        for row in (columns, *rows)
    ]
    return "\n".join([lines[0], "|---" * len(used) + "|", *lines[1:]]) if rows else ""
