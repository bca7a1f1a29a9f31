"""For programs: the nodes and the key of a profile, such as that of `aios init --invite`."""

import os
from pathlib import Path

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.sdk.checkpoint import read_checkpoint
from p2p_aios.sdk.client import Client
from p2p_aios.system.paths import find_home
from p2p_aios.system.settings import Settings, read_settings


def open_profile(name: str | None = None, role: str = "researcher") -> tuple[Client, KeyPair]:
    """A client that the caller must close, and the key. An encrypted key needs $AIOS_PASSPHRASE.

    Raises Invalid(`unknown_profile`), and as `Settings.choose`, `load_keystore` and `Client`.
    """
    home = find_home("AIOS_HOME", ".aios")
    settings = Settings(None, {}) if home is None else read_settings(home)
    saved = settings.find(name or os.environ.get("AIOS_PROFILE") or settings.choose(role))
    if home is None or saved.rpc is None or saved.key is None:
        raise Invalid("unknown_profile", "no profile names a node and a key; `aios init` makes one")
    is_path = "/" in saved.key or saved.key.endswith(".pem")
    file = Path(saved.key).expanduser() if is_path else home / "keys" / f"{saved.key}.pem"
    key = load_keystore(file, os.environ.get("AIOS_PASSPHRASE"))
    trusted = read_checkpoint(Path(saved.checkpoint)) if saved.checkpoint else None
    urls = [saved.rpc, *saved.spare_urls]
    return Client(urls, saved.token, checked=trusted, signer=key, ca_file=saved.ca_file), key
