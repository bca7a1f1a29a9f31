"""What passes between a submitter and the sites, encrypted to a public key of X25519.

The cipher is AES-SIV, and the caller gives the seed of the ephemeral key. So all sites can make the
same bytes of a result, and a key that serves twice shows only whether the messages are equal.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from compute.privacy.masks import agree_secret, derive_key
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait
from p2p_aios.types.studies import SubmitStudy

ATTACHMENT_BYTES_MAX: Final = 64 << 20
REASON_BYTES: Final = 1024
"""Each reason is padded to this, so that its length tells nothing."""
SHARED_REASON: Final = "[all sites] "
"""Begins the message of a refusal that every site derives from the totals."""
_KEY_BYTES: Final = 32
_SLOT_BYTES: Final = _KEY_BYTES + 16


def box_key(secret: bytes) -> bytes:
    """The public key of 32 secret bytes."""
    return X25519PrivateKey.from_private_bytes(secret).public_key().public_bytes_raw()


def result_secret(submitter: KeyPair, spec: SubmitStudy) -> bytes:
    """The secret of `SubmitStudy.result_key`. It is derived, so a submitter keeps only its key.

    It follows from the whole request, so a node cannot pass off a result of sites of its own.
    """
    request = schema.encode(replace(spec, result_key=bytes(_KEY_BYTES)))
    return derive_key(submitter.secret, request, b"study result")


def offer_secret(site: KeyPair, chain_id: bytes) -> bytes:
    """The secret of `OfferStudies.key`."""
    return derive_key(site.secret, chain_id, b"study attachments")


def seal_box(data: bytes, receivers: Sequence[bytes], seed: bytes) -> bytes:
    """Encrypt data to each receiver. seed: 32 secret bytes, which can open it, too."""
    own, key = (derive_key(seed, b"", name) for name in (b"box sender", b"box content"))
    sender = box_key(own)
    slots = (encipher(_slot_key(own, other, sender + other), key) for other in receivers)
    return b"".join([sender, *slots, encipher(key, data)])


def open_box(box: bytes, secret: bytes, place: int = 0, receivers: int = 1) -> bytes:
    """Raises as `decipher`."""
    sender, slot = box[:_KEY_BYTES], _KEY_BYTES + place * _SLOT_BYTES
    slot_key = _slot_key(secret, sender, sender + box_key(secret))
    key = decipher(slot_key, box[slot : slot + _SLOT_BYTES])
    return decipher(key, box[_KEY_BYTES + receivers * _SLOT_BYTES :])


def seal_reason(fault: AiosError, result_key: bytes, seed: bytes) -> bytes:
    """Encrypt an error to the submitter, for `StopStudy.reason`."""
    text = f"{fault.code} {fault.message}".encode(errors="replace")
    return seal_box(text[:REASON_BYTES].ljust(REASON_BYTES), [result_key], seed)


def open_reason(reason: bytes, secret: bytes) -> tuple[str, str]:
    """Code and message, as a site has chosen them. Raises as `decipher`."""
    code, _, message = open_box(reason, secret).decode(errors="replace").partition(" ")
    return code, message.rstrip()


def encipher(key: bytes, data: bytes) -> bytes:
    return _cipher(key).encrypt(data, None)


def decipher(key: bytes, data: bytes) -> bytes:
    """Raises Invalid(`study_unreadable`)."""
    try:
        return _cipher(key).decrypt(data, None)
    except InvalidTag, ValueError:
        why = "this key does not open a message of the study"
        raise Invalid("study_unreadable", why, Trait.MALFORMED) from None


def _cipher(key: bytes) -> AESSIV:
    return AESSIV(derive_key(key, b"", b"siv tag") + derive_key(key, b"", b"siv cipher"))


def _slot_key(secret: bytes, other: bytes, pair: bytes) -> bytes:
    shared = agree_secret(X25519PrivateKey.from_private_bytes(secret), other)
    return derive_key(shared, pair, b"box slot")
