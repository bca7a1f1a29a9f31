"""The conditions under which every site draws the same conclusions from the same totals."""

import decimal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from p2p_aios.errors import Invalid

DECIMALS: Final = decimal.Context(
    prec=60,
    rounding=decimal.ROUND_HALF_EVEN,
    Emin=-999_999,
    Emax=999_999,
    traps=[decimal.InvalidOperation, decimal.DivisionByZero, decimal.Overflow],
)
"""In force while an algorithm runs. Its arithmetic, `sqrt`, `exp` and `ln` round correctly, so
every machine gets the same digits. That is not so for a power whose exponent is no integer."""


@contextmanager
def concluding() -> Iterator[None]:
    """For code that reads totals. Raises Invalid(`study_failed`) if they make no sense."""
    try:
        with decimal.localcontext(DECIMALS):
            yield
    except (ArithmeticError, LookupError, TypeError, ValueError) as fault:
        # A site can send any numbers. The text of the fault might repeat a total.
        why = f"the algorithm cannot use the totals ({type(fault).__name__})"
        raise Invalid("study_failed", why) from fault
