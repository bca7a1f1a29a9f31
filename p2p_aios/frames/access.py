"""Finds the node and the key for the functions of scripts and notebooks."""

import os
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from p2p_aios.codec.url import complete_url
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.sdk.checkpoint import read_checkpoint
from p2p_aios.system.paths import find_home
from p2p_aios.system.settings import read_settings

GivenPath = str | os.PathLike[str]
"""The path of a file or folder."""


class NodeAccess(NamedTuple):
    connect: Callable[..., Client]
    """Each event loop needs a client of its own."""
    key: KeyPair


def open_access(
    node: str | Sequence[str],
    key: KeyPair | GivenPath,
    token: str | None,
    checkpoint: GivenPath | None,
) -> NodeAccess:
    """Open exactly this node and key. An encrypted file needs $AIOS_PASSPHRASE."""
    trusted = read_checkpoint(Path(checkpoint)) if checkpoint else None
    if not isinstance(key, KeyPair):
        key = load_keystore(Path(key), os.environ.get("AIOS_PASSPHRASE"))
    return NodeAccess(partial(Client, node, token, checked=trusted, signer=key), key)


def find_access(
    node: str | Sequence[str],
    key: KeyPair | GivenPath,
    token: str | None,
    checkpoint: GivenPath | None,
    profile: str | None,
) -> NodeAccess:
    """Take what is not given from the named profile, or else from where the commands do.

    Raises Invalid(`unknown_profile`), and as `open_access`.
    """
    variables: Mapping[str, str] = {} if profile else os.environ
    home = require_home()
    saved = read_settings(home).find(profile or variables.get("AIOS_PROFILE") or None)
    own = _parse_urls([saved.rpc, *saved.spare_urls] if saved.rpc else [])
    usual = _parse_urls(variables.get("AIOS_RPC", "")) or (own[:1] if saved.token else own)
    if not (urls := _parse_urls(node) or usual):
        raise Invalid(
            "unknown_profile",
            "no node is named: give `node` and `key`, set AIOS_RPC and AIOS_KEY (`aios testnet "
            "env` prints them), make a profile with `aios init`, or give `local=True`",
        )
    # A token belongs to one node, and must reach no other.
    if not token and urls == usual and (token := variables.get("AIOS_TOKEN") or None):
        urls = urls[:1]
    if not token and urls == own[:1]:
        token = saved.token
    key = key or variables.get("AIOS_KEY") or saved.key or "default"
    if isinstance(key, str):
        is_path = "/" in key or key.endswith(".pem")
        key = Path(key).expanduser() if is_path else home / "keys" / f"{key}.pem"
    checkpoint = checkpoint or variables.get("AIOS_CHECKPOINT") or saved.checkpoint
    connect, pair = open_access(urls, key, token, checkpoint)
    return NodeAccess(partial(connect, outboxes=home / "outbox", ca_file=saved.ca_file), pair)


def require_home() -> Path:
    """Name the folder of the user's keys and jobs. Raises Invalid(`home_missing`)."""
    if (home := find_home()) is None:
        raise Invalid("home_missing", "a job needs a folder for its files: set AIOS_HOME to one")
    return home.absolute()


def _parse_urls(named: str | Sequence[str]) -> list[str]:
    places = filter(None, [named] if isinstance(named, str) else named)
    return [complete_url(place) for place in places]
