"""Refuses answers whose receipts the caller's program could not read, before any work is done."""

from compute.answers.api import unsupported
from compute.answers.receipts import ANSWERS_HEADER, ARITHMETIC_HEADER
from compute.exact.transformer import GGUF_VERSION
from p2p_aios.errors import Invalid


def check_gguf(arithmetic: int, is_known: bool) -> None:
    """Refuse the exact pass of GGUF files, unless the caller knows it. Raises Invalid."""
    if arithmetic == GGUF_VERSION and not is_known:
        why = "this agent runs a GGUF file, whose receipts your program cannot check; update AIOS"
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
