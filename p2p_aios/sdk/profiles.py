"""Opens profiles for programs, and keeps those of members, with files in HOME/members/PROFILE."""

import json
import os
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.network.identity import parse_address
from p2p_aios.sdk.checkpoint import encode_checkpoint, read_checkpoint
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.failover import NODES_MAX
from p2p_aios.sdk.invitation import (
    FILE_BYTES_MAX,
    WORKER_ROLE,
    Invitation,
    KnownNode,
    read_public_pem,
)
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.system.files import replace_file
from p2p_aios.system.paths import find_home
from p2p_aios.system.settings import Profile, Settings, choose_profile, read_settings, write_profile
from p2p_aios.system.terminal import warn

NODES_FILE: Final = "nodes.json"


def open_profile(name: str | None = None, role: str = "researcher") -> tuple[Client, KeyPair]:
    """A client that the caller must close, and the key. An encrypted key needs $AIOS_PASSPHRASE.

    Raises Invalid(`unknown_profile`), and as `Settings.choose`, `load_keystore` and `Client`.
    """
    home = find_home()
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


def save_member(
    home: Path, profile: Profile, nodes: Sequence[KnownNode], trusted: Trusted | None = None
) -> str:
    """Returns the profile's name. It becomes the default if there is none, or that of a testnet.

    It replaces that of the same member and roles, as after a lost key or a repeated founding.
    """
    settings = read_settings(home)
    stem = plain_name(f"{profile.member or 'testnet'} {profile.roles}")
    taken = {
        name
        for name, other in settings.profiles.items()
        if other.key != profile.key
        and (not profile.member or (other.chain, other.member) != (profile.chain, profile.member))
    }
    names = (stem, *(f"{stem}-{number + 2}" for number in range(len(taken))))
    name = next(name for name in names if name not in taken)
    if trusted is not None:
        profile = replace(
            profile, checkpoint=_keep(home, name, "checkpoint.json", encode_checkpoint(trusted))
        )
    save_nodes(home, name, profile, nodes)
    default = settings.profiles.get(settings.default or "", Profile())
    if default.has_role(WORKER_ROLE) and not default.member:
        choose_profile(home, name)
    elif settings.default not in (None, name):
        warn(
            f"your default profile is still {settings.default}; choose the new one with "
            f"`--profile {name}`, or for good with `aios profile use {name}`"
        )
    return name


def save_nodes(home: Path, name: str, profile: Profile, nodes: Sequence[KnownNode]) -> None:
    """A guest asks these nodes. Who has a node of its own only passes them on in invitations."""
    _keep(home, name, NODES_FILE, json.dumps([*map(schema.to_json, nodes)], indent=1).encode())
    if profile.ticket and not profile.token:
        first, *others = (node.url for node in nodes)
        ca_file = write_certificates(_folder(home, name), nodes)
        profile = replace(profile, rpc=first, others=" ".join(others) or None, ca_file=ca_file)
    write_profile(home, name, profile, is_default=False)


def replace_nodes(home: Path, name: str, nodes: Sequence[KnownNode]) -> None:
    """Give a saved profile the user's own list. Raises Invalid(`nodes_malformed`)."""
    if not 1 <= len(nodes) <= NODES_MAX:
        raise Invalid("nodes_malformed", f"the list must have 1 to {NODES_MAX} nodes")
    save_nodes(home, name, read_settings(home).find(name), nodes)


def renew_node(old: KnownNode, certificate: Path | None, peer: str) -> KnownNode:
    """The node with those of these values that are given. Raises as `KnownNode.check`."""
    if peer:
        parse_address(peer)
    pem = read_public_pem(certificate) or old.certificate
    return KnownNode(old.url, pem, peer or old.peer).check()


def read_nodes(home: Path, name: str | None) -> list[KnownNode]:
    """The nodes that a profile knows. Raises Invalid(`settings_malformed`)."""
    file = _folder(home, name or "") / NODES_FILE
    try:
        return [schema.from_json(KnownNode, node) for node in read_json(file, FILE_BYTES_MAX)]
    except FileMissing:
        return []
    except (FileUnreadable, FileMalformed, Invalid, TypeError) as fault:
        raise Invalid("settings_malformed", f"{file}: {fault}") from None


def find_joined(home: Path, invitation: Invitation) -> str | None:
    """The profile that has joined with this invitation."""
    ticket = invitation.ticket.public_key.hex()
    return next(
        (name for name, saved in read_settings(home).profiles.items() if saved.ticket == ticket),
        None,
    )


def choose_key(home: Path, invitation: Invitation) -> str:
    """The member's key if it gets further roles. A new key has a name that is found again."""
    member = invitation.checkpoint.chain_id.hex(), invitation.name
    roles = ["validator", *invitation.role_names]
    own = [
        saved
        for saved in read_settings(home).profiles.values()
        if (saved.chain, saved.member) == member
    ]
    # A key that had one of these roles was removed, perhaps because it has leaked.
    unfit = {saved.key for saved in own if any(map(saved.has_role, roles))}
    for saved in own:
        if saved.key and saved.key not in unfit:
            warn(f"your key {saved.key} gets the further roles")
            return saved.key
    return f"{plain_name(invitation.name)[:48]}-{invitation.ticket.address.hex()[:8]}"


def write_certificates(folder: Path, nodes: Sequence[KnownNode]) -> str | None:
    """Returns the file, or None if the authorities of the system are enough."""
    if not any(node.certificate for node in nodes):
        return None
    replace_file(folder / "nodes.crt", "\n".join(node.certificate for node in nodes).encode())
    return str(folder / "nodes.crt")


def plain_name(text: str) -> str:
    """Fit for a file or a key."""
    return "-".join(re.findall("[a-z0-9]+", text.lower())) or "member"


def _folder(home: Path, name: str) -> Path:
    return home.absolute() / "members" / plain_name(name)


def _keep(home: Path, name: str, file: str, content: bytes) -> str:
    home.mkdir(mode=0o700, parents=True, exist_ok=True)
    _folder(home, name).mkdir(parents=True, exist_ok=True)
    replace_file(_folder(home, name) / file, content)
    return str(_folder(home, name) / file)
