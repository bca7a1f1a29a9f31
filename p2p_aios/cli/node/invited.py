"""The node of a member of a private network: `aios node init --invite` and `aios node claim`."""

from dataclasses import replace
from pathlib import Path

from p2p_aios.cli.network.folder import set_peers
from p2p_aios.cli.network.guests import accept_invitation
from p2p_aios.cli.network.profiles import read_nodes, save_nodes
from p2p_aios.cli.node import folder as files
from p2p_aios.cli.shell.arguments import KEY_DEFAULT, unlock
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.network.identity import announced_address, parse_address, peer_id_of
from p2p_aios.node.config import load_config
from p2p_aios.node.founding import encode_document
from p2p_aios.node.voting.restoring import begin_new
from p2p_aios.sdk.checkpoint import encode_checkpoint, read_checkpoint
from p2p_aios.sdk.failover import NODES_MAX
from p2p_aios.sdk.invitation import Invitation, KnownNode, WorkerTicket
from p2p_aios.system.files import replace_file
from p2p_aios.types.founding import ROLES
from p2p_aios.types.membership import ClaimNode, MemberRole
from p2p_aios.types.registry import peer_claim


def write_invited_folder(wanted: files.NodeFolder, invitation: Invitation) -> dict[str, str]:
    """Returns the values to show. It goes on with a folder that it has made for this member.

    Raises Invalid(`role_missing`), and as `new_node_folder` and `accept_invitation`.
    """
    folder, is_validator = wanted.folder.absolute(), MemberRole.VALIDATOR in invitation.roles
    if wanted.is_validator and not is_validator:
        raise Invalid("role_missing", "this invitation is not for a validator")
    if invitation.worker is WorkerTicket.COINS:
        raise Invalid("role_missing", "this invitation is for `aios worker join --invite FILE`")
    _write_keys(replace(wanted, is_validator=is_validator), invitation)
    key, peer = KEY_DEFAULT, load_keystore(folder / "peer.pem", wanted.passphrase)
    if is_validator:
        key = str(folder / "validator.pem")
        current().unlocked[Path(key)] = load_keystore(Path(key), wanted.passphrase)
    accept_invitation(invitation, key, wanted.passphrase_file)
    config, name = load_config(folder / files.CONFIG_FILE), current().saved_name or ""
    if not wanted.genesis.exists():
        claim_node(unlock(key, wanted.passphrase_file), peer)
        peers = (*wanted.peers, *(node.peer for node in read_nodes() if node.peer))
        set_peers(folder / files.CONFIG_FILE, list(dict.fromkeys(peers)))
        replace_file(wanted.genesis, encode_document(ask(lambda client: client.chain())[1]), 0o644)
    if is_validator:
        nodes = [node for node in read_nodes() if node.url != wanted.rpc_url]
        if wanted.rpc_url and wanted.announce:
            address = announced_address(wanted.announce, peer_id_of(peer.secret))
            nodes.insert(0, KnownNode(wanted.rpc_url, files.public_certificate(wanted), address))
        url, token = files.local_url(config.rpc.listen), config.rpc.token
        own = replace(current().saved, rpc=url, token=token, others=None, checkpoint=None)
        save_nodes(name, own, nodes[:NODES_MAX])
    told = {"network": invitation.network, "member": invitation.name, "profile": name}
    return {**told, "config": str(wanted.folder / files.CONFIG_FILE)}


def claim_node(member: KeyPair, peer: KeyPair) -> None:
    chain, _ = ask(lambda client: client.chain())
    action = ClaimNode(peer_id_of(peer.secret), peer.sign_digest(peer_claim(chain, member.address)))
    ask(lambda client: client.send_and_wait(member, action))


def _write_keys(wanted: files.NodeFolder, invitation: Invitation) -> None:
    """All that can be done before the invitation is spent."""
    mark = wanted.folder / "member"
    member = f"{invitation.checkpoint.chain_id.hex()} {wanted.is_validator} {invitation.name}\n"
    if mark.is_file() and mark.read_bytes() == member.encode():
        return
    peers = [*wanted.peers, *(node.peer for node in invitation.nodes if node.peer)]
    if not [parse_address(peer) for peer in peers]:
        raise Invalid("address_malformed", "the invitation names no peer; add one with --peer")
    with files.new_node_folder(wanted):
        files.public_certificate(wanted)
        if wanted.checkpoint is not None:
            trusted = encode_checkpoint(read_checkpoint(wanted.checkpoint))
            replace_file(wanted.folder / files.CHECKPOINT_FILE, trusted, 0o644)
        for role in ROLES if wanted.is_validator else ("peer",):
            files.save_key(wanted, role, generate_key())
        if wanted.is_validator:
            begin_new(wanted.folder / "data" / "journal")
        replace_file(mark, member.encode())
