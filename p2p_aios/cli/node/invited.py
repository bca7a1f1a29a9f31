"""`aios node init --invite`: the node of a member of a private network."""

from dataclasses import replace
from pathlib import Path

from p2p_aios.cli.network.guests import accept_invitation
from p2p_aios.cli.shell.arguments import KEY_DEFAULT, unlock
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.node.api import (
    CONFIG_FILE,
    NodeFolder,
    begin_guest_folder,
    finish_guest_folder,
    use_own_node,
)
from p2p_aios.sdk.invitation import Invitation
from p2p_aios.sdk.profiles import read_nodes
from p2p_aios.types.membership import MemberRole


def write_invited_folder(wanted: NodeFolder, invitation: Invitation) -> dict[str, str]:
    """Returns the values to show. Raises as `begin_guest_folder` and `accept_invitation`."""
    if MemberRole.VALIDATOR in invitation.roles:
        wanted = replace(wanted, is_validator=True)
    begin_guest_folder(wanted, invitation)
    key, peer = KEY_DEFAULT, load_keystore(wanted.folder / "peer.pem", wanted.passphrase)
    if wanted.is_validator:
        key = str(wanted.folder.absolute() / "validator.pem")
        current().unlocked[Path(key)] = load_keystore(Path(key), wanted.passphrase)
    accept_invitation(invitation, key, wanted.passphrase_file)
    home, name = current().home, current().saved_name or ""
    if not wanted.genesis.exists():
        member, nodes = unlock(key, wanted.passphrase_file), read_nodes(home, name)
        ask(lambda client: finish_guest_folder(client, wanted, member, peer, nodes))
    if wanted.is_validator:
        use_own_node(home, name, wanted, peer)
    told = {"network": invitation.network, "member": invitation.name, "profile": name}
    return {**told, "config": str(wanted.folder / CONFIG_FILE)}
