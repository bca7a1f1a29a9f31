"""Shamir's secret sharing (CACM 22, 1979), in the field of the largest prime below 2^128.

Any `threshold` shares give the secret. Fewer tell nothing about it.
"""

from collections.abc import Sequence
from math import prod
from typing import Final

PRIME: Final = 2**128 - 159
ELEMENT_BYTES: Final = 16


def split_secret(secret: bytes, chance: Sequence[bytes], holders: Sequence[int]) -> list[bytes]:
    """A share for each holder. They are different numbers from 1.

    secret: an element of the field. chance: threshold - 1 secret random ones.
    """
    coefficients = [_number(each) for each in (*chance, secret)]
    shares = []
    for holder in holders:
        value = 0
        for coefficient in coefficients:
            value = (value * holder + coefficient) % PRIME
        shares.append(_element(value))
    return shares


def join_secrets(holders: Sequence[int], shares: Sequence[bytes]) -> list[bytes]:
    """Several secrets at once. shares: of each holder, one for each secret, side by side."""
    weights = [
        prod(other for other in holders if other != holder)
        * pow(prod(other - holder for other in holders if other != holder), -1, PRIME)
        % PRIME
        for holder in holders
    ]
    pairs = list(zip(weights, shares, strict=True))
    return [
        _element(sum(weight * _number(own[at : at + ELEMENT_BYTES]) for weight, own in pairs))
        for at in range(0, len(shares[0]), ELEMENT_BYTES)
    ]


def to_element(data: bytes) -> bytes:
    """From 32 random bytes, a random element of the field."""
    return _element(_number(data))


def _number(data: bytes) -> int:
    return int.from_bytes(data, "big")


def _element(number: int) -> bytes:
    return (number % PRIME).to_bytes(ELEMENT_BYTES, "big")
