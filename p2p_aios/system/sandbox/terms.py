"""What a fenced program is given, and which answers are believed. It does not load Trio."""

import json
import re
from typing import Any, Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import bare_environment
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.refusal import KINDS, read_refusal

ANSWER_BYTES_MAX: Final = 1 << 20
MESSAGE_CHARS_MAX: Final = 1000
STEP_S_MAX: Final = 300.0
"""Longest time in which the program may take no data, or give no answer."""
ARROW_SETTINGS: Final = {"ARROW_DEFAULT_MEMORY_POOL": "system"}
"""Arrow's own pools reserve much address space."""

_CODE: Final = re.compile("[a-z0-9_]{1,64}")


def sandbox_environment() -> dict[str, str]:
    return {**bare_environment(), **ONE_THREAD, **ARROW_SETTINGS}


def read_answer(data: bytes) -> Any:
    """Raises as `outside.ask_sandboxed`."""
    match _parse(data):
        case {"answer": answer}:
            return answer
        case {"refusal": [str(kind), str(code), str(message)]} if kind in KINDS:
            if _CODE.fullmatch(code):
                shown = "".join(filter(str.isprintable, message[:MESSAGE_CHARS_MAX]))
                raise read_refusal((kind, code, shown))
    raise sandbox_ended("it crashed, or needed too much memory or time")


def _parse(data: bytes) -> Any:
    try:
        return json.loads(data)
    except ValueError, RecursionError:
        return None


def sandbox_ended(why: str) -> Unavailable:
    return Unavailable("sandbox_ended", f"the program that reads this data was ended: {why}")
