"""Content identifiers: CIDv1 (multiformats CID specification).

A CID is a prefix and a digest of 32 bytes. The prefix says what the content is, and how it is
hashed. This needs no library.

IPFS also has version 0, which is written `Qm…`: only the sha256 of a DAG-PB node. It names the same
block as version 1, and is converted where it arrives. Chain and store know only version 1.
"""

import base64
import binascii
import hashlib
import re
from typing import Final, Protocol

from p2p_aios.crypto.leaves import Bytes, LeafHasher
from p2p_aios.errors import Invalid
from p2p_aios.units import Cid, Hash

RAW: Final = 0x55
"""Multicodec of plain bytes."""
DAG_CBOR: Final = 0x71
"""Multicodec of a structure in deterministic CBOR."""
DAG_PB: Final = 0x70
"""Multicodec of a node of a UnixFS file."""
_SHA2_256: Final = b"\x12\x20"
_LEAF_ROOT: Final = b"\x81\x80\xc0\x01\x20"
"""A hash function of our own: the root of `crypto.leaves`. Its code, 0x300001, is in the area of
multicodec for private use."""
_FRAGMENT: Final = bytes((1, RAW)) + _LEAF_ROOT
_PREFIXES: Final = (
    *(bytes((1, codec)) + _SHA2_256 for codec in (RAW, DAG_CBOR, DAG_PB)),
    _FRAGMENT,
)
_DIGEST_BYTES: Final = 32
_BASE58: Final = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
_VERSION_0_TEXT: Final = re.compile(f"Qm[{_BASE58}]{{44}}")


class Hasher(Protocol):
    """Hashes bytes that arrive in pieces."""

    def update(self, data: Bytes, /) -> None: ...

    def digest(self) -> bytes: ...


def cid_of(data: Bytes, codec: int = RAW) -> Cid:
    """The CID of `data`, with its sha256."""
    return cid_of_digest(hashlib.sha256(data).digest(), codec)


def cid_of_digest(digest: bytes, codec: int = RAW) -> Cid:
    """The CID of the data with this sha256."""
    return Cid(bytes((1, codec)) + _SHA2_256 + digest)


def fragment_cid(root: Hash) -> Cid:
    """The CID of a fragment, whose leaves have this root."""
    return Cid(_FRAGMENT + root)


def is_fragment(cid: Cid) -> bool:
    """Whether the digest is the root of leaves (`crypto.leaves`), not a sha256."""
    return cid.startswith(_FRAGMENT)


def digest_of(cid: Cid) -> Hash:
    return Hash(cid[-_DIGEST_BYTES:])


def is_cid(value: bytes) -> bool:
    """Whether `value` is a binary CID of a kind that AIOS uses."""
    return value[:-_DIGEST_BYTES] in _PREFIXES


def version_1_of(link: bytes) -> bytes:
    """A binary CID of version 0 as version 1. All other bytes stay as they are."""
    return bytes((1, DAG_PB)) + link if link[:-_DIGEST_BYTES] == _SHA2_256 else link


def version_0_of(cid: Cid) -> bytes:
    """The CID of a DAG-PB node as version 0."""
    return _SHA2_256 + digest_of(cid)


def hasher_of(cid: Cid) -> Hasher:
    """A new hasher of the kind that this CID uses."""
    return LeafHasher() if is_fragment(cid) else hashlib.sha256()


def matches(cid: Cid, data: Bytes) -> bool:
    """Whether `cid` is the CID of `data`."""
    hasher = hasher_of(cid)
    hasher.update(data)
    return hasher.digest() == digest_of(cid)


def format_cid(cid: Cid) -> str:
    """CID as text: base32 in lower case with the prefix `b`."""
    return "b" + base64.b32encode(cid).decode().rstrip("=").lower()


def parse_cid(text: str) -> Cid:
    """Binary CID from its text. `Qm…` becomes version 1.

    Raises Invalid(`cid_malformed`).
    """
    if _VERSION_0_TEXT.fullmatch(text):
        number = sum(_BASE58.index(digit) * 58**place for place, digit in enumerate(text[::-1]))
        if is_cid(value := version_1_of(number.to_bytes(len(_SHA2_256) + _DIGEST_BYTES, "big"))):
            return Cid(value)
    try:
        if not text.startswith("b") or text != text.lower():
            raise ValueError("no lower-case base32 multibase prefix")
        body = text[1:].upper()
        value = base64.b32decode(body + "=" * (-len(body) % 8))
    except ValueError, binascii.Error:
        raise Invalid(
            "cid_malformed", f"{text[:80]!r} is not a CID (b… in base32, or Qm…)"
        ) from None
    if not is_cid(value) or format_cid(Cid(value)) != text:
        raise Invalid("cid_malformed", f"{text[:80]!r} is the CID of another kind of data or hash")
    return Cid(value)
