"""Converts between decimal numbers and the scaled integers that the chain stores."""

from decimal import Decimal
from typing import Any, Final

from p2p_aios.errors import Invalid
from p2p_aios.units import FIXED_ONE

PARAMETER_ONE: Final = 1 << 24
"""1.0 as a model parameter, update or loss: 24 fractional bits."""
RATE_ONE: Final = FIXED_ONE
"""1.0 as a learning rate."""
EXPONENT_MAX: Final = 18
"""Largest accepted power of ten."""


def to_scaled(value: Any, one: int, name: str) -> int:
    """`value` in units of 1/`one`, rounded towards zero.

    Raises Invalid(`number_malformed`), also if the number is too large or too small.
    """
    is_number = isinstance(value, int | Decimal) and not isinstance(value, bool)
    if not is_number or not Decimal(value).is_finite():
        raise Invalid("number_malformed", f"{name} must be a number, e.g. 0.1")
    # Check the exponent first: the digits of 1e999999999 would fill the memory.
    exponent = Decimal(value).adjusted()
    if value and (exponent > EXPONENT_MAX or not int(value * one)):
        size = "large" if exponent > 0 else "small"
        raise Invalid("number_malformed", f"{name} is too {size}; a usual value is 0.1")
    return int(value * one)


def parse_scaled(text: str, one: int, name: str) -> int:
    """The same for a word of the command line."""
    try:
        return to_scaled(Decimal(text), one, name)
    except ArithmeticError:
        raise Invalid(
            "number_malformed", f"{name} must be a number, e.g. 0.1, not {text!r}"
        ) from None


def format_scaled(value: int, one: int) -> str:
    """The number as text, with at most four decimals."""
    return f"{value / one:.4f}".rstrip("0").rstrip(".") if value % one else str(value // one)
