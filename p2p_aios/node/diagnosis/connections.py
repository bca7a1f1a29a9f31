"""Peers that are not what the configuration says. Nothing here needs the chain."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import trio

from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.host import Host, open_host
from p2p_aios.network.identity import format_peer, parse_address
from p2p_aios.network.node import Network
from p2p_aios.node.diagnosis.problems import name_some
from p2p_aios.types.views import NodeProblem
from p2p_aios.units import Hash

HANDSHAKE_S_MAX: Final = 8.0
ASK_ADDRESS: Final = "ask its operator for the output of `aios node address`"


@dataclass(frozen=True, slots=True)
class Handshake:
    """The result of one attempt to connect."""

    address: str
    chain_tag: str | None = None
    """As `Host.chain_of`."""
    failure: Unavailable | Invalid | None = None


def check_connections(network: Network, *, is_stuck: bool) -> Iterator[NodeProblem]:
    """is_stuck: whether the node gets no blocks, and cannot make them alone."""
    host = network.host
    is_alone = is_stuck and not count_peers(network)
    # Anybody can connect. Strangers of another chain are a hint only if nobody else is there.
    foreign = {
        f"{format_peer(each.peer)} at {each.remote.rpartition(':')[0]}": host.chain_of(each.peer)
        for each in host.connections()
        if host.is_foreign(each.peer) and (is_alone or host.is_known(each.peer))
    }
    if foreign:
        yield wrong_chain(host.config.chain_tag, foreign, is_fatal=is_alone)
    if impostors := [each for each in network.peers.failures() if each.details["found"]]:
        yield wrong_peer_id(impostors, is_fatal=is_alone)
    closed = [each.message for each in network.peers.failures() if "is_turned_away" in each.details]
    # Not `is_alone`: each attempt is a connection for a moment, whose peer names no chain.
    tags = [host.chain_of(each.peer) for each in host.connections()]
    if closed and is_stuck and host.config.chain_tag not in tags:
        yield NodeProblem(
            "peers_refuse",
            f"this node is probably no member of a private network: {name_some(closed)}",
            True,
            "a member must claim it with `aios node claim`; in a network that is not private,"
            " these peers have no room, or have banned it for a while",
        )


def count_peers(network: Network) -> int:
    """The connected nodes of this chain. Programs of IPFS do not count."""
    host = network.host
    tags = [host.chain_of(each.peer) for each in network.peers.connected()]
    return tags.count(host.config.chain_tag) + tags.count(None)


def wrong_chain(own: str, peers: Mapping[str, str | None], *, is_fatal: bool) -> NodeProblem:
    """own and the values of `peers`: the beginnings of chain ids."""
    others = name_some([f"{peer} follows chain {tag}…" for peer, tag in sorted(peers.items())])
    return NodeProblem(
        "wrong_chain",
        f"the genesis of this node is that of chain {own}…, but peer {others}",
        is_fatal,
        "compare the chain id with somebody you trust; if this node is wrong, give it their"
        " genesis.json and an empty data folder; otherwise, correct network.peers",
    )


def wrong_peer_id(failures: Sequence[Unavailable], *, is_fatal: bool) -> NodeProblem:
    return NodeProblem(
        "wrong_peer_id",
        f"another node than expected answers at {name_some([each.message for each in failures])}",
        is_fatal,
        f"{ASK_ADDRESS}, and correct network.peers",
    )


async def shake_hands(addresses: Sequence[str]) -> list[Handshake]:
    """Connect to peers, and learn their chains. With a new key, so that no node is disturbed."""
    results = [
        Handshake(each, failure=Unavailable("dial_failed", f"{each}: no answer in time"))
        for each in addresses
    ]

    async def shake(place: int) -> None:
        # A host for each, because several addresses may name the same peer.
        async with open_host(NetworkConfig(generate_key().secret, Hash(bytes(32)), ())) as host:
            with trio.move_on_after(HANDSHAKE_S_MAX):
                results[place] = await _shake(host, addresses[place])

    async with trio.open_nursery() as nursery:
        for place in range(len(addresses)):
            nursery.start_soon(shake, place)
    return results


async def _shake(host: Host, text: str) -> Handshake:
    try:
        address = parse_address(text)
        await host.dial(address)
    except (Invalid, Unavailable) as failure:
        return Handshake(text, failure=failure)
    return Handshake(text, await host.wait_chain(address.peer))
