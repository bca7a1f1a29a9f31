"""Refuses answers whose receipts the caller's program could not read, before any work is done."""

from typing import Final

from compute.answers.api import unsupported
from compute.answers.receipts import ANSWERS_HEADER, ARITHMETIC_HEADER
from compute.exact.transformer import GGUF_VERSION
from p2p_aios.errors import Invalid

_GGUF_ANSWERS: Final = 4
_EXTENDED_ANSWERS: Final = 5
"""These versions of answers were released together with those of the exact pass."""


def check_pass(arithmetic: int, answers: int, takes_gguf: bool) -> None:
    """Refuse a version of the exact pass that the caller does not know. Raises Invalid.

    Of an old caller's versions, only that of `answers` reaches an agent that is a tool.
    """
    if arithmetic == GGUF_VERSION and not (takes_gguf and answers >= _GGUF_ANSWERS):
        model = "a GGUF file"
    elif arithmetic > GGUF_VERSION and answers < _EXTENDED_ANSWERS:
        model = f"a model in version {arithmetic} of the exact pass"
    else:
        return
    why = f"this agent runs {model}, whose receipts your program cannot check; update AIOS"
    raise unsupported(ARITHMETIC_HEADER, why)


def too_old_for(addition: str) -> Invalid:
    """Make the error for what needs version 5 of answers."""
    why = f"your program cannot check the receipt of an answer with {addition}; update AIOS"
    return unsupported(ANSWERS_HEADER, why)


def check_addition(arithmetic: int, addition: str) -> None:
    """Refuse a schema or tools in version 1 of the exact pass. Raises Invalid."""
    if arithmetic == 1:
        why = f"an answer with {addition} needs version 2 of the exact pass"
        raise unsupported(ARITHMETIC_HEADER, why)
