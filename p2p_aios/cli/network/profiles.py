"""The profile of a member. Its files lie in $AIOS_HOME/members/PROFILE."""

import json
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.sdk.invitation import FILE_BYTES_MAX, WORKER_ROLE, KnownNode
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.system.files import replace_file
from p2p_aios.system.settings import Profile, choose_profile, read_settings, write_profile
from p2p_aios.system.terminal import warn

NODES_FILE: Final = "nodes.json"


def save_member(
    profile: Profile, nodes: Sequence[KnownNode], trusted: Trusted | None = None
) -> str:
    """Returns the profile's name. It becomes the default if there is none, or that of a testnet.

    It replaces that of the same member and roles, as after a lost key or a repeated founding.
    """
    settings = read_settings(current().home)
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
            profile, checkpoint=_keep(name, "checkpoint.json", encode_checkpoint(trusted))
        )
    save_nodes(name, profile, nodes)
    default = settings.profiles.get(settings.default or "", Profile())
    if default.has_role(WORKER_ROLE) and not default.member:
        choose_profile(current().home, name)
    elif settings.default not in (None, name):
        warn(
            f"your default profile is still {settings.default}; choose the new one with "
            f"`--profile {name}`, or for good with `aios profile use {name}`"
        )
    return name


def save_nodes(name: str, profile: Profile, nodes: Sequence[KnownNode]) -> None:
    """A guest asks these nodes. Who has a node of its own only passes them on in invitations."""
    _keep(name, NODES_FILE, json.dumps([*map(schema.to_json, nodes)], indent=1).encode())
    if profile.ticket and not profile.token:
        first, *others = (node.url for node in nodes)
        ca_file = write_certificates(_folder(name), nodes)
        profile = replace(profile, rpc=first, others=" ".join(others) or None, ca_file=ca_file)
    write_profile(current().home, name, profile, is_default=False)


def read_nodes() -> list[KnownNode]:
    """Those of the profile in use. Raises Invalid(`settings_malformed`)."""
    file = _folder(current().saved_name or "") / NODES_FILE
    try:
        return [schema.from_json(KnownNode, node) for node in read_json(file, FILE_BYTES_MAX)]
    except FileMissing:
        return []
    except (FileUnreadable, FileMalformed, Invalid, TypeError) as fault:
        raise Invalid("settings_malformed", f"{file}: {fault}") from None


def write_certificates(folder: Path, nodes: Sequence[KnownNode]) -> str | None:
    """Returns the file, or None if the authorities of the system are enough."""
    if not any(node.certificate for node in nodes):
        return None
    replace_file(folder / "nodes.crt", "\n".join(node.certificate for node in nodes).encode())
    return str(folder / "nodes.crt")


def plain_name(text: str) -> str:
    """Fit for a file or a key."""
    return "-".join(re.findall("[a-z0-9]+", text.lower())) or "member"


def _folder(name: str) -> Path:
    return current().home.absolute() / "members" / plain_name(name)


def _keep(name: str, file: str, content: bytes) -> str:
    current().home.mkdir(mode=0o700, parents=True, exist_ok=True)
    _folder(name).mkdir(parents=True, exist_ok=True)
    replace_file(_folder(name) / file, content)
    return str(_folder(name) / file)
