"""Keys of objects. All of them follow from the key of the owner's account.

Each segment has a key of its own, which follows from the owner's secret and the segment's content:
- The same file becomes the same fragments again. So a broken upload continues where it stopped, and
  what an owner stores twice needs space only once.
- Nobody else can calculate the key from the content. So nobody can find out whether an owner stores
  a file that they know. They can only see that two segments of one owner are equal.
- A key never encrypts two different texts. So the nonce can be constant, and the standard
  ChaCha20-Poly1305 is enough (RFC 8439). The long nonces of XChaCha20 are made for random values.

To **grant** an object means to encrypt its key for somebody else, as in ECIES: ECDH on secp256k1
with a new key, then HKDF-SHA256.
"""

import hashlib
import hmac
import secrets
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from p2p_aios.crypto.ecdh import shared_point
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.units import Hash, PublicKey

TAG_BYTES: Final = 16
"""By so much longer is an encrypted text."""
_NONCE: Final = bytes(12)
_GRANT: Final = b"aios/grant/v1"


class OwnerKeys:
    """Derives the keys of one owner's objects."""

    def __init__(self, account: KeyPair) -> None:
        self.address = account.address
        self._secret = _stretch(account.secret, b"aios/objects/v1")

    def content_key(self, content: bytes, renewal: bytes = b"") -> Hash:
        """Key for a text with this sha256. renewal: CID of the object whose keys are replaced."""
        return self._derive(b"content", content + renewal)

    def salt(self, content: bytes) -> Hash:
        """Salt for the commitment to a file with this sha256."""
        return self._derive(b"salt", content)

    def lock(self, text: bytes) -> bytes:
        """Encrypt a short text for the owner alone. The same text always gives the same bytes."""
        mark = self._derive(b"mark", text)
        return mark + encrypt(self._derive(b"lock", mark), text)

    def unlock(self, locked: bytes) -> bytes:
        """Raises Invalid(`object_locked`) if it belongs to somebody else."""
        return decrypt(self._derive(b"lock", locked[:32]), locked[32:])

    def _derive(self, purpose: bytes, of: bytes) -> Hash:
        return Hash(hmac.digest(self._secret, purpose + b"/" + of, "sha256"))


def commitment_of(salt: bytes, content: bytes) -> Hash:
    """A salted commitment to a file with the sha256 `content`. It tells nothing without the salt.

    It does not depend on how the file is encrypted or stored.
    """
    return Hash(hashlib.sha256(b"aios/content/v1" + salt + content).digest())


def encrypt(key: bytes, text: bytes | memoryview) -> bytes:
    """Encrypt the only text of this key."""
    return ChaCha20Poly1305(key).encrypt(_NONCE, text, None)


def decrypt(key: bytes, ciphertext: bytes | memoryview) -> bytes:
    """Raises Invalid(`object_locked`) if it was not encrypted with this key."""
    try:
        return ChaCha20Poly1305(key).decrypt(_NONCE, ciphertext, None)
    except InvalidTag:
        raise _locked() from None


def encrypt_for_readers(key: bytes, purpose: bytes, text: bytes) -> bytes:
    """Encrypt a short text for all who have the key of an object. One text for each purpose."""
    return encrypt(_stretch(key, b"aios/readers/v1" + purpose), text)


def decrypt_for_readers(key: bytes, purpose: bytes, ciphertext: bytes) -> bytes:
    """Raises Invalid(`object_locked`)."""
    return decrypt(_stretch(key, b"aios/readers/v1" + purpose), ciphertext)


def wrap(key: bytes, reader: PublicKey, purpose: bytes = _GRANT) -> bytes:
    """Encrypt a key for the account with this public key. Each call gives other bytes.

    It opens only for the same purpose. Raises Invalid(`key_malformed`).
    """
    once = KeyPair.from_secret(secrets.token_bytes(32))
    try:
        secret = _stretch(shared_point(once, reader), purpose + once.public_key + reader)
    except ValueError:
        raise Invalid("key_malformed", "this is not the public key of an account") from None
    return once.public_key + encrypt(secret, key)


def unwrap(wrapped: bytes, reader: KeyPair, purpose: bytes = _GRANT) -> bytes:
    """Raises Invalid(`object_locked`) if it was made for another account, or is damaged."""
    public = PublicKey(wrapped[:33])
    try:
        secret = _stretch(shared_point(reader, public), purpose + public + reader.public_key)
    except ValueError:
        raise Invalid("object_locked", "the grant is damaged") from None
    return decrypt(secret, wrapped[33:])


def _locked() -> Invalid:
    return Invalid(
        "object_locked", "this key does not open the object: it belongs to somebody else"
    )


def _stretch(secret: bytes, purpose: bytes) -> bytes:
    return HKDF(SHA256(), 32, None, purpose).derive(secret)
