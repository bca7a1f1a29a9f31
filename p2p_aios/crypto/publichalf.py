"""The file `NAME.pub` next to `NAME.pem`: the public key, readable without the passphrase.

An encrypted key file does not show its public key. If a user restores only one of the two files
from a backup, they may not belong together, and coins would go to a lost key. Therefore the `.pub`
file contains the sha256 of its key file. Those of release 0.1.0a1 lack it: they are believed, as
that release believed them, and `aios doctor` says how to add it.

    key-file-sha256: 3f9c…
    -----BEGIN PUBLIC KEY-----
"""

import hashlib
from pathlib import Path
from typing import Final

import ecdsa

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import Keystore, read_keystore
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, decode_text, read_file
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.refusal import reason
from p2p_aios.units import PublicKey

PUBLIC_BYTES_MAX: Final = 16 * 1024
_MARK: Final = "key-file-sha256: "


def encode_public_pem(public_key: PublicKey) -> str:
    """The public key as SubjectPublicKeyInfo (RFC 5480), as OpenSSL uses it."""
    verifier = ecdsa.VerifyingKey.from_string(public_key, ecdsa.SECP256k1)
    return str(verifier.to_pem().decode("ascii"))


def write_public_half(path: Path, key: KeyPair) -> None:
    """Write or replace the `.pub` file of the key file `path`, which contains `key`.

    Raises Unavailable(`public_key_unwritable`), and as `read_keystore`.
    """
    beside = path.with_suffix(".pub")
    text = f"{_MARK}{_digest(read_keystore(path))}\n{encode_public_pem(key.public_key)}"
    try:
        beside.write_text(text)
    except OSError as error:
        raise Unavailable(
            "public_key_unwritable",
            f"the key is in {path}, but {beside} cannot be written ({reason(error)}); "
            "run `aios key export-public` later",
        ) from None


def read_public_half(path: Path) -> PublicKey:
    """The public key of the key file `path`. This needs no passphrase.

    Raises Invalid: `public_key_missing`, `public_key_malformed`, `public_key_differs`; and as
    `read_keystore`, and for an unencrypted key as `Keystore.open`.
    """
    keystore = read_keystore(path)
    own = None if keystore.is_encrypted else keystore.open(None).public_key
    beside = path.with_suffix(".pub")
    try:
        digest, public = _parse(decode_text(read_file(beside, PUBLIC_BYTES_MAX)))
    except FileMissing:
        if own is not None:
            return own
        raise Invalid("public_key_missing", f"{beside} is missing; {_remedy(path)}") from None
    except (FileUnreadable, FileMalformed) as fault:
        raise Invalid(
            "public_key_malformed",
            f"{beside} is damaged ({fault}); delete it, then {_remedy(path)}",
        ) from None
    if public != own and (own is not None or digest not in (None, _digest(keystore))):
        raise Invalid(
            "public_key_differs",
            f"{beside} does not belong to {path}, so the address of the key is not certain; "
            f"{_remedy(path)}",
        )
    return public


def names_its_key_file(path: Path) -> bool:
    """Whether the `.pub` file that `read_public_half` has accepted for `path` has the sha256."""
    return _parse(decode_text(read_file(path.with_suffix(".pub"), PUBLIC_BYTES_MAX)))[0] is not None


def _digest(keystore: Keystore) -> str:
    return hashlib.sha256(keystore.pem).hexdigest()


def _parse(text: str) -> tuple[str | None, PublicKey]:
    """The sha256 of the key file, and the public key. Raises FileMalformed."""
    digest = None
    if text.startswith(_MARK):
        first, _, text = text.partition("\n")
        digest = first.removeprefix(_MARK).strip()
    if text.count("-----BEGIN ") > 1:
        raise FileMalformed("it contains several keys")
    try:
        verifier = ecdsa.VerifyingKey.from_pem(text)
    except Exception:  # noqa: BLE001 - `ecdsa` raises many unrelated types
        raise FileMalformed("it contains no public key") from None
    if verifier.curve.name != ecdsa.SECP256k1.name:
        raise FileMalformed("its key is for another curve")
    return digest, PublicKey(bytes(verifier.to_string("compressed")))


def _remedy(path: Path) -> str:
    return f"run `aios key export-public {path.stem}`"
