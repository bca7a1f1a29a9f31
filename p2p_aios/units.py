"""Types for numbers and identifiers, with their units and ranges.

`p2p_aios.codec.schema` checks the range of each type when it decodes data. All numbers are
integers, so that validators get equal results. The name of a division says how it rounds.
"""

import re
from typing import Annotated, Final, NewType

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid

UINT64_MAX: Final = 2**64 - 1

Amount = NewType("Amount", Annotated[int, Range(0, UINT64_MAX)])
"""AIOS in units of 10^-8."""
Height = NewType("Height", Annotated[int, Range(0, UINT64_MAX)])
"""Number of a block. Genesis has 0."""
Epoch = NewType("Epoch", Annotated[int, Range(0, UINT64_MAX)])
"""Number of an epoch. The blocks 1 to epoch_blocks are epoch 0."""
View = NewType("View", Annotated[int, Range(0, UINT64_MAX)])
"""Number of a view within its epoch. The first one has 1."""
Millis = NewType("Millis", Annotated[int, Range(0, UINT64_MAX)])
"""Milliseconds: a duration, or the time since the Unix epoch."""
Fixed = NewType("Fixed", Annotated[int, Range(-(2**63), 2**63 - 1)])
"""A fixed-point number in units of 10^-9, for scores and shares."""

Sum = NewType("Sum", Annotated[int, Range(0, 2**128 - 1)])
"""A sum of the contribution trie, or a participant's part of it."""

Hash = NewType("Hash", Annotated[bytes, Size.exactly(32)])
"""sha256 digest."""
Address = NewType("Address", Annotated[bytes, Size.exactly(20)])
"""Name of an account: the last 20 bytes of sha256(compressed public key)."""
PublicKey = NewType("PublicKey", Annotated[bytes, Size.exactly(33)])
"""secp256k1 point, compressed."""
Signature = NewType("Signature", Annotated[bytes, Size.exactly(64)])
"""secp256k1 ECDSA, compact r || s, low s."""
Cid = NewType("Cid", Annotated[bytes, Size(36, 39)])
"""Binary CIDv1 of a kind in `codec.cid`."""

AIOS: Final = 10**8
"""Units in one AIOS."""
FIXED_ONE: Final = 10**9
"""1.0 as a Fixed."""
_DECIMAL: Final = re.compile(r"([0-9]{1,12}|[0-9]{1,3}(?:_[0-9]{3}){1,3})(?:\.([0-9]{1,8}))?")
ZERO_HASH: Final = Hash(bytes(32))


def mul_div_floor(a: int, b: int, divisor: int) -> int:
    """⌊a·b / divisor⌋, exact."""
    return a * b // divisor


def format_amount(amount: Amount) -> str:
    """`123.45` for 12_345_000_000 units."""
    whole, part = divmod(amount, AIOS)
    return f"{whole}.{part:08d}".rstrip("0").rstrip(".") if part else str(whole)


def parse_amount(text: str) -> Amount:
    """Amount from AIOS as text: `12.5` or `1_000`. `12_5` is refused, as it may be a typing error.

    Raises Invalid(`amount_malformed`) if it is no number with at most 8 decimals, or too large.
    """
    parts = _DECIMAL.fullmatch(text)
    if parts is None:
        raise Invalid(
            "amount_malformed", f"{text[:40]!r} is not an amount with at most 8 decimals, e.g. 12.5"
        )
    units = int(parts[1]) * AIOS + int((parts[2] or "").ljust(8, "0"))
    if units > UINT64_MAX:
        raise Invalid("amount_malformed", f"{text[:40]!r} is more than the largest possible amount")
    return Amount(units)
