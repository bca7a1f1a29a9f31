"""What an operator does for a node from outside: tell its address, register it, let it vote."""

from pathlib import Path

from p2p_aios.crypto.beacon import beacon_chain, beacon_seed
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.identity import address_of, announced_address, peer_id_of
from p2p_aios.node.config import load_config
from p2p_aios.node.identity import load_genesis, load_identity
from p2p_aios.node.voting.restoring import JOURNAL, allow_resuming
from p2p_aios.sdk.client import Client
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.registry import RegisterValidator, peer_claim
from p2p_aios.units import Address, Amount, Height, format_amount


def read_address(config_file: Path) -> str:
    """The node's multiaddress, with its peer id. Raises as `load_config` and `load_identity`."""
    config = load_config(config_file)
    peer = peer_id_of(load_identity(config).peer.secret)
    listen, announce = config.network.listen, config.network.announce
    return address_of(listen, peer) if announce is None else announced_address(announce, peer)


async def require_caught_up(client: Client) -> None:
    """Raises Unavailable(`node_not_ready`): a seat that cannot vote stops a small committee."""
    status = await client.status()
    if status.is_syncing or not status.peers or not status.height:
        raise Unavailable("node_not_ready", "your node has not caught up yet; try again later")


async def prepare_registration(
    client: Client, key: KeyPair, peer: KeyPair, owner: Address, bond: int | None
) -> RegisterValidator:
    """The action that offers a node as a validator. Raises Invalid(`funds_insufficient`)."""
    chain, genesis = await client.chain()
    locked = Amount(genesis.params.validator_bond_min if bond is None else bond)
    account = await client.account(key.address)
    if account.balance <= locked:
        raise Invalid(
            "funds_insufficient",
            f"the key of the validator has {format_amount(account.balance)} AIOS. It needs "
            f"{format_amount(locked)} for the bond, and a fee: send them to "
            f"{format_address(key.address)}",
        )
    seed = beacon_seed(key.secret, genesis.network)
    anchor = beacon_chain(seed, genesis.params.beacon_chain_length).anchor
    proof = peer.sign_digest(peer_claim(chain, key.address))
    return RegisterValidator(key.public_key, owner, peer_id_of(peer.secret), proof, anchor, locked)


def resume_voting(config_file: Path, height: Height) -> None:
    """Let a validator without a journal vote at this height. Raises Invalid(`resume_needless`)."""
    node = load_config(config_file).node
    chain = chain_id(load_genesis(node.genesis))
    if node.validator_key is None or not allow_resuming(node.data / JOURNAL, chain, height):
        raise Invalid(
            "resume_needless", "this node is no validator, or its journal has all its votes"
        )
