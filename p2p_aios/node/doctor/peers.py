"""The checks of `aios doctor` for a node that does not run: it shakes hands with its peers."""

from collections.abc import Iterator
from typing import Final

import trio

from p2p_aios.errors import Invalid
from p2p_aios.network.config import CHAIN_TAG_BYTES
from p2p_aios.network.scopes import is_wildcard, split_address
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.diagnosis import connections
from p2p_aios.node.diagnosis.abilities import NO_PROVIDER_ADDRESS
from p2p_aios.node.diagnosis.connections import ASK_ADDRESS, Handshake
from p2p_aios.node.doctor.machine import Finding, finding_of
from p2p_aios.units import Hash

PEERS_DIALLED_MAX: Final = 16


def check_peers(config: NodeConfig, chain_id: Hash | None) -> Iterator[Finding]:
    """Check that the configured peers answer, with their peer ids, on the chain of the genesis."""
    peers = config.network.peers
    if not peers:
        remedy = "ask somebody who runs a node for the output of `aios node address`"
        yield Finding("peers", "warning", "network.peers is empty", remedy)
    own = None if chain_id is None else chain_id[:CHAIN_TAG_BYTES].hex()
    for handshake in trio.run(connections.shake_hands, peers[:PEERS_DIALLED_MAX]):
        yield _judge(handshake, own, is_private=config.network.private)


def check_announced(config: NodeConfig) -> Iterator[Finding]:
    """Check the address that others are told."""
    announce, provider = config.network.announce, config.provider
    if announce is None:
        if provider is not None and not provider.node and is_wildcard(config.network.listen):
            yield finding_of(NO_PROVIDER_ADDRESS, "peers")
    elif split_address(announce) is None or is_wildcard(announce):
        remedy = "write the address at which others reach this node, e.g. /dns4/NAME/tcp/9645"
        yield Finding("peers", "fault", f"network.announce is {announce!r}", remedy)


def _judge(handshake: Handshake, own: str | None, *, is_private: bool) -> Finding:
    address, failure, tag = handshake.address, handshake.failure, handshake.chain_tag
    if isinstance(failure, Invalid):
        return Finding("peers", "fault", failure.message, ASK_ADDRESS)
    if failure is not None and failure.details.get("found"):
        return finding_of(connections.wrong_peer_id([failure], is_fatal=True), "peers")
    if failure is not None:
        remedy = f"check that this node runs, and the firewalls; or {ASK_ADDRESS}"
        return Finding("peers", "warning", f"cannot reach {failure.message}", remedy)
    if tag is None:
        detail = f"{address} answers, but does not name its chain"
        if is_private:
            return Finding("peers", "ok", f"{detail} to this check, whose key is no member's")
        remedy = "try again: it may have no room for more peers, or its network is private"
        return Finding("peers", "warning", detail, remedy)
    if tag and own is not None and tag != own:
        return finding_of(connections.wrong_chain(own, {address: tag}, is_fatal=True), "peers")
    kind = f"follows chain {tag}…" if tag else "is no node of AIOS, but perhaps one of IPFS"
    return Finding("peers", "ok", f"{address} answers, and {kind}")
