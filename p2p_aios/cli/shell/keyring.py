"""The user's keys: `NAME.pem` in the folder of keys, and next to it the public key, `NAME.pub`.

With the public key, `list` and `show` need no passphrase.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from p2p_aios.cli.shell.session import current
from p2p_aios.crypto.keys import KeyPair, address_of
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.crypto.publichalf import read_public_half, write_public_half
from p2p_aios.documents import NAME_CHARS_MAX, absence
from p2p_aios.errors import Invalid
from p2p_aios.system.paths import expand_home
from p2p_aios.units import Address, PublicKey

_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,64}")


def key_path(name: str) -> Path:
    """File of a key, given by name or by path. Raises Invalid(`key_name_malformed`)."""
    if "/" in name or name.endswith(".pem"):
        return Path(*expand_home([name]))
    if not _NAME.fullmatch(name):
        raise Invalid(
            "key_name_malformed", "the name of a key has at most 64 letters, digits, - and _"
        )
    return current().keys / f"{name}.pem"


def add_key(name: str, key: KeyPair, passphrase: str | None) -> Path:
    """Write the key file and the .pub file. Raises as `save_keystore` and `write_public_half`."""
    path = key_path(name)
    save_keystore(path, key, passphrase)
    write_public_half(path, key)
    return path


def list_keys() -> Iterator[str]:
    """Names of the keys in the folder."""
    return (path.stem for path in sorted(current().keys.glob("*.pem")))


def key_public(name: str) -> PublicKey:
    """The compressed public key. This needs no passphrase.

    Raises Invalid(`unknown_key`), and as `read_public_half`.
    """
    path = key_path(name)
    if os.path.lexists(path):
        return read_public_half(path)
    if path == Path(name):
        raise Invalid("unknown_key", f"{absence(path)}; `aios key new` creates a key")
    # A long name may be the secret key itself: do not repeat it.
    called = repr(name) if len(name) <= NAME_CHARS_MAX else "with that name"
    raise Invalid(
        "unknown_key", f"there is no key {called} in {path.parent}; `aios key new` creates one"
    )


def key_address(name: str) -> Address:
    return address_of(key_public(name))
