"""The folder of a node whose owner was invited. Each step can be repeated after a crash."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Invalid
from p2p_aios.network.identity import announced_address, parse_address, peer_id_of
from p2p_aios.node.config import load_config
from p2p_aios.node.folder import (
    CHECKPOINT_FILE,
    CONFIG_FILE,
    NodeFolder,
    new_node_folder,
    public_certificate,
    save_key,
    set_peers,
)
from p2p_aios.node.founding import encode_document
from p2p_aios.sdk.checkpoint import encode_checkpoint, read_checkpoint
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.failover import NODES_MAX
from p2p_aios.sdk.invitation import Invitation, KnownNode, WorkerTicket
from p2p_aios.sdk.joining import claim_node
from p2p_aios.sdk.profiles import read_nodes, save_nodes
from p2p_aios.system.files import replace_file
from p2p_aios.system.settings import read_settings
from p2p_aios.types.founding import ROLES
from p2p_aios.types.membership import MemberRole


def begin_guest_folder(wanted: NodeFolder, invitation: Invitation) -> None:
    """Write all that can be written before the invitation is spent.

    Raises Invalid: `role_missing`, `address_malformed`; and as `new_node_folder`.
    """
    if wanted.is_validator and MemberRole.VALIDATOR not in invitation.roles:
        raise Invalid("role_missing", "this invitation is not for a validator")
    if invitation.worker is WorkerTicket.COINS:
        raise Invalid("role_missing", "this invitation is for `aios worker join --invite FILE`")
    mark = wanted.folder / "member"
    member = f"{invitation.checkpoint.chain_id.hex()} {wanted.is_validator} {invitation.name}\n"
    if mark.is_file() and mark.read_bytes() == member.encode():
        return
    peers = [*wanted.peers, *(node.peer for node in invitation.nodes if node.peer)]
    if not [parse_address(peer) for peer in peers]:
        raise Invalid("address_malformed", "the invitation names no peer; add one with --peer")
    with new_node_folder(wanted):
        public_certificate(wanted)
        if wanted.checkpoint is not None:
            trusted = encode_checkpoint(read_checkpoint(wanted.checkpoint))
            replace_file(wanted.folder / CHECKPOINT_FILE, trusted, 0o644)
        for role in ROLES if wanted.is_validator else ("peer",):
            save_key(wanted, role, generate_key())
        replace_file(mark, member.encode())


async def finish_guest_folder(
    client: Client, wanted: NodeFolder, member: KeyPair, peer: KeyPair, nodes: Sequence[KnownNode]
) -> None:
    """Claim the node, and write its peers. The genesis comes last, and shows that all is done."""
    await claim_node(client, member, peer)
    peers = (*wanted.peers, *(node.peer for node in nodes if node.peer))
    set_peers(wanted.folder / CONFIG_FILE, list(dict.fromkeys(peers)))
    replace_file(wanted.genesis, encode_document((await client.chain())[1]), 0o644)


def use_own_node(home: Path, name: str, wanted: NodeFolder, peer: KeyPair) -> None:
    """Let the profile of a validator ask its new node, and name it first in invitations."""
    nodes = [node for node in read_nodes(home, name) if node.url != wanted.rpc_url]
    if wanted.rpc_url and wanted.announce:
        address = announced_address(wanted.announce, peer_id_of(peer.secret))
        nodes.insert(0, KnownNode(wanted.rpc_url, public_certificate(wanted), address))
    rpc, saved = load_config(wanted.folder / CONFIG_FILE).rpc, read_settings(home).find(name)
    own = replace(saved, rpc=rpc.local_url, token=rpc.token, others=None, checkpoint=None)
    save_nodes(home, name, own, nodes[:NODES_MAX])
