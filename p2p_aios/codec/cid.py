"""Content identifiers: CIDv1 (multiformats CID specification).

A CID is a prefix and a digest of 32 bytes. The prefix says what the content is, and how it is
hashed. This needs no library.
"""

import base64
import binascii
import hashlib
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
    """Binary CID from its text.

    Raises Invalid(`cid_malformed`).
    """
    try:
        if not text.startswith("b") or text != text.lower():
            raise ValueError("no lower-case base32 multibase prefix")
        body = text[1:].upper()
        value = base64.b32decode(body + "=" * (-len(body) % 8))
    except (ValueError, binascii.Error):
        raise Invalid("cid_malformed", f"{text[:80]!r} is not a CID (version 1, base32)") from None
    if not is_cid(value) or format_cid(Cid(value)) != text:
        raise Invalid("cid_malformed", f"{text[:80]!r} is the CID of another kind of data or hash")
    return Cid(value)
