"""Key files: a secp256k1 secret key in PKCS#8 PEM format (`pkcs8`), with mode 0600.

A key file is never overwritten. A key file that other users can read is refused, because everybody
who has a copy controls the account.
"""

import errno
import os
import secrets
import stat
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.pkcs8 import decode_pem, decrypt_pem, encode_pem, encrypt_pem, malformed
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.files import write_new
from p2p_aios.system.refusal import reason

KEYSTORE_BYTES_MAX: Final = 16 * 1024
"""Size limit of a key file."""
_ENCRYPTED: Final = b"-----BEGIN ENCRYPTED PRIVATE KEY-----"


@dataclass(frozen=True, slots=True)
class Keystore:
    """Content of a key file. It is read only once, because it may come through a pipe."""

    pem: bytes = field(repr=False)

    @property
    def is_encrypted(self) -> bool:
        """Whether opening it needs a passphrase."""
        return _ENCRYPTED in self.pem

    def open(self, passphrase: str | None) -> KeyPair:
        """The key. Raises Invalid: `keystore_malformed`, `passphrase_required`,
        `passphrase_wrong`, `curve_wrong`."""
        return decrypt_pem(self.pem, passphrase) if self.is_encrypted else decode_pem(self.pem)


def generate_key() -> KeyPair:
    """A new key from the random numbers of the operating system."""
    return KeyPair.from_secret(secrets.token_bytes(32))  # One in 2^128 is out of range.


def save_keystore(path: Path, key: KeyPair, passphrase: str | None) -> None:
    """Write `key` to a new file. Without a passphrase it is not encrypted.

    Raises Invalid(`keystore_exists`), Unavailable(`keystore_unwritable`).
    """
    pem = encrypt_pem(key, passphrase) if passphrase else encode_pem(key)
    try:
        try:
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        except FileExistsError:
            raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR)) from None
        write_new(path, pem)
    except FileExistsError:
        raise Invalid(
            "keystore_exists",
            f"{path} already exists, and key files are never overwritten; choose another name",
        ) from None
    except OSError as error:
        raise Unavailable("keystore_unwritable", f"cannot write {path}: {reason(error)}") from None


def read_keystore(path: Path) -> Keystore:
    """Read a key file or a pipe. `Keystore.open` checks whether it contains a key.

    Raises Invalid: `keystore_missing`, `keystore_mode`, `keystore_malformed`;
    Unavailable(`keystore_unreadable`).
    """

    def check(status: os.stat_result) -> None:
        mode = stat.S_IMODE(status.st_mode)
        if mode & 0o077:
            raise Invalid(
                "keystore_mode",
                f"other users can read {path} (mode {mode:04o}); "
                f"run `chmod 600 {path}` if you are sure that nobody has read it",
            )

    try:
        return Keystore(read_file(path, KEYSTORE_BYTES_MAX, check))
    except FileMissing as fault:
        raise Invalid("keystore_missing", f"{fault}; `aios key new` creates a key") from None
    except FileUnreadable as fault:
        raise Unavailable("keystore_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise malformed(str(fault)) from None


def load_keystore(path: Path, passphrase: str | None) -> KeyPair:
    """The key in a key file. Raises as `read_keystore` and `Keystore.open`."""
    return read_keystore(path).open(passphrase)


def is_encrypted(path: Path) -> bool:
    """Whether a key file needs a passphrase. Raises as `read_keystore`."""
    return read_keystore(path).is_encrypted
