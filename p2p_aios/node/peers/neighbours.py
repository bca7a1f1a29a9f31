"""IPFS programs as neighbours: what they get from this node, and what it gets from them.

They get every blob whose CID they understand. Whoever has a CID can also read the blob over HTTP.
Encrypted fragments have CIDs of their own kind.
"""

import logging
from collections.abc import Sequence
from typing import Final

import trio

from p2p_aios.codec.cid import DAG_PB, RAW, format_cid, is_fragment
from p2p_aios.errors import Unavailable
from p2p_aios.network.bitswap import PROTOCOL
from p2p_aios.network.node import Network
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.units import Cid

BLOCK_S_MAX: Final = 10.0
"""Time limit for an IPFS program to send a block."""
SEARCH_S_MAX: Final = 40.0
"""Time limit for the whole search."""
ASKED_MAX: Final = 8
"""Largest number of IPFS programs that are asked for a block."""
PUBLIC: Final = (RAW, DAG_PB)
"""Codecs of public files. Strangers need not learn who reads an encrypted one."""

log = logging.getLogger(__name__)


class PublicBlocks:
    """The blobs of this node. Implements `network.bitswap.BlockSource`."""

    def __init__(self, store: BlobStore) -> None:
        self._store = store

    def size(self, cid: Cid) -> int | None:
        return self._store.size(cid)

    async def read(self, cid: Cid) -> bytes | None:
        return await trio.to_thread.run_sync(self._store.get, cid)


async def fetch_block(network: Network, cid: Cid) -> bytes | None:
    """A block from an IPFS program: a connected one, or one that the DHT names.

    None if nobody has it.
    """
    found = None
    if network.peers.connected() and cid[1] in PUBLIC and not is_fragment(cid):
        with trio.move_on_after(SEARCH_S_MAX):
            found = await _ask(network, _ipfs_programs(network)[:ASKED_MAX], cid)
            if found is None and network.records.is_reachable:
                providers = await network.records.connect_to_providers(cid)
                found = await _ask(network, providers, cid)
    return found


async def _ask(network: Network, peers: Sequence[bytes], cid: Cid) -> bytes | None:
    found: list[bytes] = []

    async def fetch(peer: bytes) -> None:
        try:
            found.append(await network.bitswap.fetch(peer, cid, BLOCK_S_MAX))
            nursery.cancel_scope.cancel()
        except Unavailable as error:
            log.debug("block %s: %s", format_cid(cid), error)

    async with trio.open_nursery() as nursery:
        for peer in peers:
            nursery.start_soon(fetch, peer)
    return found[0] if found else None


def _ipfs_programs(network: Network) -> list[bytes]:
    """Peers that speak bitswap and are no nodes of AIOS."""
    host = network.host
    peers = [each.peer for each in network.peers.connected()]
    own = host.config.protocol("request")
    return [each for each in peers if host.speaks(each, PROTOCOL) and not host.speaks(each, own)]
