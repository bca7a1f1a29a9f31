"""Shamir's secret sharing (CACM 22, 1979), in the field of the largest prime below 2^128.

Any `threshold` shares give the secret. Fewer tell nothing about it. This module joins shares that
are public. `compute.privacy.seed_shares` makes them, while they are secret.
"""

from collections.abc import Sequence
from math import prod
from typing import Final

PRIME: Final = 2**128 - 159
ELEMENT_BYTES: Final = 16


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


def _number(data: bytes) -> int:
    return int.from_bytes(data, "big")


def _element(number: int) -> bytes:
    return (number % PRIME).to_bytes(ELEMENT_BYTES, "big")
