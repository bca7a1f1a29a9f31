"""Makes the seeds of masks and their shares, for `p2p_aios.crypto.shamir`, in constant time.

The time that Python needs for an integer depends on its value. So a secret number is here four
limbs of 32 bits, the lowest first, and no branch or division looks at one. Each limb is an array of
uint64 with a place for each holder, and may have more bits until it is carried.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from p2p_aios.crypto.shamir import ELEMENT_BYTES, PRIME

_Limbs = NDArray[np.uint64]
_LIMB_BITS: Final = 32
_LIMB_MASK: Final = (1 << _LIMB_BITS) - 1
_EXCESS: Final = (1 << 8 * ELEMENT_BYTES) - PRIME
"""2^128 is this small number in the field."""


def split_secret(secret: bytes, chance: Sequence[bytes], holders: Sequence[int]) -> list[bytes]:
    """Make a share for each holder. They are different numbers from 1 to 2^16.

    secret: an element of the field. chance: threshold - 1 secret random ones.
    """
    places = np.array(holders, np.uint64)
    values = np.zeros((4, len(places)), np.uint64)
    for coefficient in (*chance, secret):
        values = values * places + _read_limbs(coefficient)
        _fold(values)
    return _write_elements(values)


def to_element(data: bytes) -> bytes:
    """Turn 32 random bytes into a random element of the field."""
    high, low = _read_limbs(data[:ELEMENT_BYTES]), _read_limbs(data[ELEMENT_BYTES:])
    return _write_elements(_EXCESS * high + low)[0]


def _read_limbs(number: bytes) -> _Limbs:
    return np.frombuffer(number, ">u4")[::-1, np.newaxis].astype(np.uint64)


def _write_elements(limbs: _Limbs) -> list[bytes]:
    """Reduce numbers modulo the prime."""
    _fold(limbs)
    _fold(limbs)  # They are now below 2^128, so the prime fits at most once.
    raised = limbs.copy()
    raised[0] += _EXCESS
    limbs[0] += _EXCESS * _carry(raised)
    _carry(limbs)
    return [number[::-1].astype(">u4").tobytes() for number in limbs.T]


def _fold(limbs: _Limbs) -> None:
    """Shorten numbers in place, and keep their values in the field."""
    overflow = _carry(limbs)
    limbs[0] += _EXCESS * overflow


def _carry(limbs: _Limbs) -> _Limbs:
    """Leave 32 bits in each limb, and return the multiples of 2^128 that are lost."""
    carry: _Limbs = np.zeros_like(limbs[0])
    for limb in limbs:
        limb += carry
        carry = limb >> _LIMB_BITS
        limb &= _LIMB_MASK
    return carry
