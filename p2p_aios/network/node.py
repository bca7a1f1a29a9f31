"""Starts the whole network of a node."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

import trio

from p2p_aios.network.bitswap import Bitswap
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.discovery import Discovery
from p2p_aios.network.gossip import Gossip, open_gossip
from p2p_aios.network.host import Host, open_host
from p2p_aios.network.lifetime import unwrapped
from p2p_aios.network.peers import ConfiguredPeers
from p2p_aios.network.providers import ProviderRecords
from p2p_aios.network.requests import Requests
from p2p_aios.network.streams import CommitteeStreams
from p2p_aios.network.visits import Visits


@dataclass(frozen=True, slots=True)
class Network:
    """A running network. Use its parts directly."""

    host: Host
    gossip: Gossip
    committee: CommitteeStreams
    requests: Requests
    peers: ConfiguredPeers
    bitswap: Bitswap
    records: ProviderRecords
    visits: Visits
    snapshots: Requests
    discovery: Discovery

    @property
    def peer(self) -> bytes:
        """Our own binary peer id."""
        return self.host.peer

    @property
    def addresses(self) -> tuple[str, ...]:
        """The multiaddresses on which we listen. Others are told `host.announced`."""
        return self.host.addresses


@asynccontextmanager
async def open_network(config: NetworkConfig) -> AsyncIterator[Network]:
    """Listen, stay connected to the configured peers, and find others, until the context ends.

    Raises Unavailable(`listen_failed`), Invalid(`key_malformed`, `address_malformed`).
    """
    async with unwrapped(), open_host(config) as host, open_gossip(host) as gossip:
        visits = Visits(host)
        network = Network(
            host,
            gossip,
            CommitteeStreams(host),
            Requests(host),
            ConfiguredPeers(host, config.peers),
            Bitswap(host),
            ProviderRecords(host, visits),
            visits,
            Requests(host, "snapshot"),
            Discovery(host),
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(network.committee.run)
            nursery.start_soon(network.peers.run)
            nursery.start_soon(network.discovery.run)
            nursery.start_soon(network.bitswap.run)
            nursery.start_soon(network.visits.run)
            try:
                yield network
            finally:
                nursery.cancel_scope.cancel()
