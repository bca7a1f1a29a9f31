"""Words the advice of a command for a caller in Python, with keywords in place of flags."""

import re
import shlex
from collections.abc import Mapping
from dataclasses import fields
from typing import Final

from p2p_aios.tables.options import AS_TEXT_ADVICE, TableOptions

READING: Final = {
    **{own.name: f"reading=TableOptions({own.name}=…)" for own in fields(TableOptions)},
    "day_first": "reading=TableOptions(day_first=True)",
    "month_first": "reading=TableOptions(day_first=False)",
    "no_header": "reading=TableOptions(header=False)",
    "no_quotes": "reading=TableOptions(quotes=False)",
}
"""The keywords for the flags that say how a table is read."""
_DECIMAL: Final = re.compile(r"--decimal ([.,])")
_FLAG: Final = re.compile(r"`[^`]*`|(?<!\w)'[^']*'|(?<![^\s(])--([a-z]+(?:-[a-z]+)*)")
"""Commands and quoted names match too, so that nothing inside them does."""


def name_keywords(message: str, keywords: Mapping[str, str]) -> str:
    """Replace flags by their keywords. keywords: by the flag's name, with `_` for `-`."""

    def respell(flag: re.Match[str]) -> str:
        keyword = keywords.get((flag[1] or "").replace("-", "_"))
        return f"`{keyword}`" if keyword else flag[0]

    message = _DECIMAL.sub(r"`reading=TableOptions(decimal='\1')`", message)
    return _FLAG.sub(respell, AS_TEXT_ADVICE.sub(_keep_as_text, message))


def _keep_as_text(advice: re.Match[str]) -> str:
    """The keyword `text` would name the column that a model reads, and keep no column as text."""
    (column,) = shlex.split(advice["column"] or "COLUMN")
    return f"{advice['lead']} `reading=TableOptions(text=({column!r},))`"
