"""secp256k1 keys, signatures and addresses.

libsecp256k1 (package coincurve) signs and verifies. It runs in constant time, releases the GIL, and
makes about 16,000 verifications per second. A signature has 64 bytes (compact form, low s). A high
s is refused, so that only the signer can make a second valid signature of a message.
"""

import hashlib
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

import coincurve

from p2p_aios.crypto.bech32m import decode_bech32m, encode_bech32m, from_groups, to_groups
from p2p_aios.errors import Invalid
from p2p_aios.units import Address, Hash, PublicKey, Signature

ADDRESS_PREFIX: Final = "aios"
ORDER: Final = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
"""Order of the secp256k1 group."""
_HALF_ORDER: Final = ORDER // 2
SIGNERS_MAX: Final = 16
"""Number of keys that are kept ready to sign."""
KNOWN_KEYS_MAX: Final = 8192
"""Number of public keys whose point and address are kept. They take about 5 MB."""


@dataclass(frozen=True, slots=True)
class KeyPair:
    """A secret key with its public key and address."""

    secret: bytes = field(repr=False, compare=False)
    """32 bytes: a number from 1 to order-1, big-endian. Pairs are compared by their public keys."""
    public_key: PublicKey
    address: Address

    @staticmethod
    def from_secret(secret: bytes) -> "KeyPair":
        """Raises Invalid(`key_malformed`) if the number is out of range."""
        if len(secret) == 32:
            with suppress(ValueError):  # The library checks the range, in constant time.
                public = PublicKey(coincurve.PublicKey.from_valid_secret(secret).format())
                return KeyPair(secret, public, address_of(public))
        raise Invalid(
            "key_malformed", "a secret key has 32 bytes and is a number from 1 to order-1"
        )

    def sign_digest(self, digest: Hash) -> Signature:
        """Sign a digest from `signing_digest`. The signature is deterministic (RFC 6979)."""
        recoverable = _signer(self.secret).sign_recoverable(digest, hasher=None)
        return Signature(recoverable[:64])


@lru_cache(maxsize=SIGNERS_MAX)
def _signer(secret: bytes) -> coincurve.PrivateKey:
    """It derives its public keys when it is made, which takes longer than signing."""
    return coincurve.PrivateKey(secret)


@lru_cache(maxsize=KNOWN_KEYS_MAX)
def _verifier(public_key: PublicKey) -> coincurve.PublicKey:
    """Finding the point of a compressed key takes an eighth of the check of a signature."""
    return coincurve.PublicKey(public_key)


def address_of(public_key: PublicKey) -> Address:
    """Last 20 bytes of sha256(compressed public key)."""
    return _hash_key(bytes(public_key))


@lru_cache(maxsize=KNOWN_KEYS_MAX)
def _hash_key(public_key: bytes) -> Address:
    return Address(hashlib.sha256(public_key).digest()[12:])


def format_address(address: Address) -> str:
    """`aios1…`"""
    return encode_bech32m(ADDRESS_PREFIX, to_groups(address))


def parse_address(text: str) -> Address:
    """Raises Invalid(`address_malformed`)."""
    try:
        prefix, groups = decode_bech32m(text)
        data = from_groups(groups)
    except Invalid as error:
        raise Invalid("address_malformed", error.message) from None
    if prefix != ADDRESS_PREFIX or len(data) != 20:
        raise Invalid(
            "address_malformed", f"{text!r} is not an address: addresses begin with aios1"
        )
    return Address(data)


def is_signed(public_key: PublicKey, digest: Hash, signature: Signature) -> bool:
    """Whether `signature` is a valid signature of `digest` by `public_key`, with low s."""
    if len(signature) != 64 or len(public_key) != 33:
        return False
    r, s = int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big")
    if not (0 < r < ORDER and 0 < s <= _HALF_ORDER):
        return False
    try:
        return bool(_verifier(public_key).verify(_der(signature), digest, hasher=None))
    except ValueError:
        return False


def is_high_s(signature: Signature) -> bool:
    """Whether s is in the upper half. ECDSA allows this, but AIOS does not."""
    return int.from_bytes(signature[32:], "big") > _HALF_ORDER


def _der(signature: bytes) -> bytes:
    r, s = _der_integer(signature[:32]), _der_integer(signature[32:])
    return bytes((0x30, len(r) + len(s))) + r + s


def _der_integer(big_endian: bytes) -> bytes:
    digits = big_endian.lstrip(b"\x00") or b"\x00"
    if digits[0] & 0x80:
        digits = b"\x00" + digits
    return bytes((0x02, len(digits))) + digits
