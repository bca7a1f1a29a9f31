"""secp256k1 secret keys in PKCS#8 PEM format, with or without a passphrase.

With a passphrase, the file is an EncryptedPrivateKeyInfo (RFC 5958 §3, with PBES2 of RFC 8018:
PBKDF2-HMAC-SHA256 and AES-256-CBC). OpenSSL can read it, too.

The package `ecdsa` gives PEM, DER and the names of curves. Its secret keys are not used, because
they calculate with the secret in Python's integers, whose time depends on their value.

This module writes encrypted files itself, because `cryptography` uses only 2,048 rounds of PBKDF2.
That is two hundred times too few for a file that protects money. `cryptography` reads the files.

The error message of a library may contain the key. Therefore no error here repeats such a message,
and no error is raised while the exception of a library is handled, so that no traceback shows it.
"""

import base64
import hashlib
import re
import secrets
import textwrap
import unicodedata
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import coincurve
from ecdsa import der
from ecdsa.curves import Curve, Ed448, Ed25519, SECP256k1, UnknownCurveError
from ecdsa.util import oid_ecDH, oid_ecMQV, oid_ecPublicKey

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed, decode_text
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

PBKDF2_ROUNDS: Final = 600_000
"""As OWASP recommends for PBKDF2-HMAC-SHA256. Opening a file takes about 0.2 s."""
PBKDF2_ROUNDS_MAX: Final = 10_000_000
"""Largest number of rounds that a file may require, so that opening it ends in time."""
PLAIN: Final = "PRIVATE KEY"
ENCRYPTED: Final = "ENCRYPTED PRIVATE KEY"
UNKNOWN_CURVE: Final = "foreign"
_REWRITE: Final = "convert it with `openssl pkcs8 -topk8 -in OLD -out NEW`"
_DAMAGED: Final = "its content is damaged; restore it from a backup"
_OTHER_FORMATS: Final = {
    "EC PRIVATE KEY": f"it is in an older format, SEC1; {_REWRITE}",
    "EC PARAMETERS": f"it is in an older format, SEC1; {_REWRITE}",
    "PUBLIC KEY": "it contains a public key; use the file with the private key",
    "CERTIFICATE": "it contains a certificate; use the file with the private key",
    "OPENSSH PRIVATE KEY": "it is a key for SSH; `aios key new` creates one for AIOS",
    "RSA PRIVATE KEY": "it is an RSA key; `aios key new` creates one for AIOS",
}
"""Labels of other PEM blocks, and the message for each."""
_OID_PBES2: Final = (1, 2, 840, 113549, 1, 5, 13)
_OID_PBKDF2: Final = (1, 2, 840, 113549, 1, 5, 12)
_OID_HMAC_SHA256: Final = (1, 2, 840, 113549, 2, 9)
_OID_AES_256_CBC: Final = (2, 16, 840, 1, 101, 3, 4, 1, 42)
_EDWARDS_CURVES: Final = {curve.oid: curve.name for curve in (Ed25519, Ed448)}
_DER_NULL: Final = b"\x05\x00"
_PUBLIC_HEAD: Final = b"\xa1\x44\x03\x42\x00"
"""Bytes before the uncompressed public key at the end of an ECPrivateKey (RFC 5915)."""


def encode_pem(key: KeyPair) -> bytes:
    """The key in PKCS#8 format, without encryption."""
    return bytes(der.topem(_private_key_info(key, version=1), PLAIN))


def decode_pem(pem: bytes) -> KeyPair:
    """Inverse of `encode_pem`. Raises Invalid: `keystore_malformed`, `curve_wrong`."""
    inside = _inside(pem, PLAIN)
    key = _parse_plain(inside)
    if key is None:
        raise malformed(_DAMAGED)
    if isinstance(key, str):
        raise _wrong_curve(key)
    _, found, public = inside.rpartition(_PUBLIC_HEAD)
    if found and public != _uncompress(key):
        raise malformed("its secret key and its public key do not belong together")
    return key


def encrypt_pem(key: KeyPair, passphrase: str) -> bytes:
    """The key in PKCS#8 format, encrypted with a passphrase, which must not be empty."""
    # Imported here, because `cryptography` would make the start of `aios key list` slower.
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
    from cryptography.hazmat.primitives.padding import PKCS7

    salt, start = secrets.token_bytes(16), secrets.token_bytes(16)
    derived = hashlib.pbkdf2_hmac("sha256", _spellings(passphrase)[0], salt, PBKDF2_ROUNDS)
    padder = PKCS7(128).padder()
    plain = padder.update(_private_key_info(key)) + padder.finalize()
    encryptor = Cipher(algorithms.AES256(derived), modes.CBC(start)).encryptor()
    ciphertext = encryptor.update(plain) + encryptor.finalize()
    envelope = der.encode_sequence(_algorithm(salt, start), der.encode_octet_string(ciphertext))
    # RFC 7468 demands lines of 64 characters, and `der.topem` writes 76.
    body = textwrap.fill(base64.b64encode(envelope).decode(), 64)
    return f"-----BEGIN {ENCRYPTED}-----\n{body}\n-----END {ENCRYPTED}-----\n".encode()


def decrypt_pem(pem: bytes, passphrase: str | None) -> KeyPair:
    """Inverse of `encrypt_pem`. Also reads files of OpenSSL.

    Raises Invalid: `keystore_malformed`, `passphrase_required`, `passphrase_wrong`, `curve_wrong`.
    """
    if not passphrase:
        raise Invalid("passphrase_required", "the key file is encrypted and needs its passphrase")
    from cryptography.hazmat.primitives.asymmetric import ec

    envelope = _inside(pem, ENCRYPTED)
    _check_derivation(envelope)
    opened = (_parse_encrypted(envelope, spelling) for spelling in _spellings(passphrase))
    private = next((found for found in opened if found is not None), None)
    if private is None:
        # The format has no checksum. A wrong passphrase gives wrong padding or a malformed key.
        raise Invalid("passphrase_wrong", "the passphrase does not open this key")
    if not isinstance(private, ec.EllipticCurvePrivateKey):
        raise _wrong_curve(private if isinstance(private, str) else type(private).__name__)
    if not isinstance(private.curve, ec.SECP256K1):
        raise _wrong_curve(private.curve.name)
    return KeyPair.from_secret(private.private_numbers().private_value.to_bytes(32, "big"))


def malformed(why: str) -> Invalid:
    """The error for a malformed key file. `why` must not repeat anything of the file."""
    return Invalid("keystore_malformed", f"not a PKCS#8 PEM key file: {why}")


def _wrong_curve(found: str) -> Invalid:
    return Invalid("curve_wrong", f"the file contains a {found} key; AIOS uses secp256k1")


def _inside(pem: bytes, label: str) -> bytes:
    """Content of the only PEM block of the file. Raises Invalid(`keystore_malformed`)."""
    try:
        text = decode_text(pem).strip()
    except FileMalformed as fault:
        raise malformed(str(fault)) from None
    labels = re.findall(r"-----BEGIN ([A-Z0-9 ]{1,40})-----", text)
    if labels and labels[0] in _OTHER_FORMATS:
        raise malformed(_OTHER_FORMATS[labels[0]])
    if len(labels) > 1:
        raise malformed(f"it contains {len(labels)} keys; keep one")
    if not text.startswith(f"-----BEGIN {label}-----"):
        raise malformed(f"its first line must be -----BEGIN {label}-----; {_REWRITE}")
    if not text.endswith(f"-----END {label}-----"):
        raise malformed(f"its last line must be -----END {label}-----: a part is missing")
    with suppress(ValueError):
        return bytes(der.unpem(text))
    raise malformed(_DAMAGED)


def _parse_plain(inside: bytes) -> KeyPair | str | None:
    """The key, or the name of another curve, or None if the key is damaged."""
    try:
        curve, secret = _read_secret(inside)
        return KeyPair.from_secret(secret.rjust(32, b"\0")) if curve == SECP256k1.name else curve
    except UnknownCurveError:
        return UNKNOWN_CURVE
    except Exception:  # noqa: BLE001 - any exception may contain the secret key
        return None


def _read_secret(inside: bytes) -> tuple[str, bytes]:
    """The name of the curve, and the secret. It also reads a bare ECPrivateKey (RFC 5915)."""
    version, fields = _read_versioned(inside)
    curve = None
    if der.is_sequence(fields) and version in (0, 1):
        algorithm, fields = der.remove_sequence(fields)
        kind, parameters = der.remove_object(algorithm)
        if kind in _EDWARDS_CURVES:
            return _EDWARDS_CURVES[kind], b""
        if kind not in (oid_ecPublicKey, oid_ecDH, oid_ecMQV):
            raise ValueError("the key is not for a curve")
        curve = Curve.from_der(parameters)
        version, fields = _read_versioned(der.remove_octet_string(fields)[0])
    if version != 1:
        raise ValueError("the version is unknown")
    secret, fields = der.remove_octet_string(fields)
    if curve is None:
        tag, parameters, _ = der.remove_constructed(fields)
        if tag != 0:
            raise ValueError("the curve is missing")
        curve = Curve.from_der(parameters)
    return curve.name, secret


def _read_versioned(encoded: bytes) -> tuple[int, bytes]:
    """The integer with which a sequence begins, and its other fields."""
    fields, rest = der.remove_sequence(encoded)
    if rest:
        raise ValueError("further bytes follow")
    version, fields = der.remove_integer(fields)
    return version, fields


def _parse_encrypted(envelope: bytes, passphrase: bytes) -> "PrivateKeyTypes | str | None":
    """The key, or UNKNOWN_CURVE, or None if the passphrase is wrong."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_der_private_key

    try:
        return load_der_private_key(envelope, passphrase)
    except UnsupportedAlgorithm:
        return UNKNOWN_CURVE
    except ValueError:
        return None


def _spellings(passphrase: str) -> tuple[bytes, ...]:
    """The passphrase as bytes, in all its Unicode forms. New files use the first one.

    Some keyboards write `é` as one character, others as two. A file from elsewhere may be encrypted
    with any form.
    """
    forms = (unicodedata.normalize("NFC", passphrase), passphrase)
    each = (*forms, unicodedata.normalize("NFD", passphrase))
    return tuple(dict.fromkeys(form.encode("utf-8", "surrogateescape") for form in each))


def _private_key_info(key: KeyPair, version: int = 0) -> bytes:
    """Plain files have version 1. Encrypted ones need 0, or `cryptography` cannot read them."""
    secret = der.encode_octet_string(key.secret)
    private = der.encode_sequence(der.encode_integer(1), secret, _PUBLIC_HEAD + _uncompress(key))
    algorithm = der.encode_sequence(der.encode_oid(*oid_ecPublicKey), SECP256k1.to_der())
    fields = der.encode_integer(version), algorithm, der.encode_octet_string(private)
    return bytes(der.encode_sequence(*fields))


def _uncompress(key: KeyPair) -> bytes:
    return bytes(coincurve.PublicKey(key.public_key).format(compressed=False))


def _algorithm(salt: bytes, start: bytes) -> bytes:
    mac = der.encode_sequence(der.encode_oid(*_OID_HMAC_SHA256), _DER_NULL)
    derivation = der.encode_sequence(
        der.encode_octet_string(salt), der.encode_integer(PBKDF2_ROUNDS), mac
    )
    parameters = der.encode_sequence(
        der.encode_sequence(der.encode_oid(*_OID_PBKDF2), derivation),
        der.encode_sequence(der.encode_oid(*_OID_AES_256_CBC), der.encode_octet_string(start)),
    )
    return bytes(der.encode_sequence(der.encode_oid(*_OID_PBES2), parameters))


def _check_derivation(envelope: bytes) -> None:
    """Refuse a file whose passphrase would take too long to check.

    Raises Invalid(`keystore_malformed`).
    """
    derivation = _derivation_of(envelope)
    if derivation is None:
        raise malformed(_DAMAGED)
    is_known, rounds = derivation
    if not is_known:
        raise malformed(f"its encryption does not use PBKDF2; {_REWRITE}")
    if not 1 <= rounds <= PBKDF2_ROUNDS_MAX:
        raise malformed(f"at most {PBKDF2_ROUNDS_MAX} rounds of PBKDF2 are accepted")


def _derivation_of(envelope: bytes) -> tuple[bool, int] | None:
    """Whether an encrypted key uses PBES2 with PBKDF2, and its rounds. None if it is damaged."""
    try:
        outside, rest = der.remove_sequence(envelope)
        algorithm, ciphertext = der.remove_sequence(outside)
        if rest or der.remove_octet_string(ciphertext)[1]:
            return None
        scheme, parameters = der.remove_object(algorithm)
        if scheme != _OID_PBES2:
            return False, 0
        derivation, _ = der.remove_sequence(der.remove_sequence(parameters)[0])
        function, salted = der.remove_object(derivation)
        if function != _OID_PBKDF2:
            return False, 0
        _, counted = der.remove_octet_string(der.remove_sequence(salted)[0])
        return True, der.remove_integer(counted)[0]
    except ValueError, IndexError, der.UnexpectedDER:
        return None
