"""Digits that two people compare on the telephone."""

from functools import lru_cache
from struct import unpack

from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from p2p_aios.units import Address


@lru_cache(maxsize=256)
def derive_fingerprint(salt: bytes, data: bytes) -> str:
    """128 bits as 8 groups of 5 digits.

    An operator could choose false keys for both ends of a call, and would find a collision in
    2^64 attempts. scrypt makes each of them cost 32 MiB.
    """
    digest = Scrypt(salt, 16, n=1 << 15, r=8, p=1).derive(data)
    return " ".join(f"{group:05}" for group in unpack(">8H", digest))


def fingerprint_of_key(address: Address) -> str:
    """It depends on nothing that a node says, so its owner can read it out without trusting one."""
    return derive_fingerprint(b"aios submitter", address)
