"""IPFS programs as neighbours: what they get from this node, what it gets from them, and how they
find its public files in their DHT.

They get every blob whose CID they understand. Whoever has a CID can also read the blob over HTTP.
Encrypted fragments have CIDs of their own kind.
"""

import logging
import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

import trio

from p2p_aios.codec.cid import DAG_PB, RAW, format_cid, is_fragment
from p2p_aios.errors import Unavailable
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.units import Cid

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.network.node import Network
    from p2p_aios.network.providers import ProviderRecords

BLOCK_S_MAX: Final = 10.0
"""Time limit for an IPFS program to send a block."""
SEARCH_S_MAX: Final = 40.0
"""Time limit for the whole search."""
ASKED_MAX: Final = 8
"""Largest number of IPFS programs that are asked for a block."""
PUBLIC: Final = (RAW, DAG_PB)
"""Codecs of public files. Strangers need not learn who reads an encrypted one."""

AGAIN_S: Final = 12 * 3600.0
"""Time between two records for a file. Servers keep them for one or two days."""
PAUSE_S: Final = 30.0
"""Time between two looks for new files."""
FILES_MAX: Final = 10_000
"""Largest number of files that are announced."""


log = logging.getLogger(__name__)


class PublicBlocks:
    """The blobs of this node. Implements `network.bitswap.BlockSource`."""

    def __init__(self, store: BlobStore) -> None:
        self._store = store

    def size(self, cid: Cid) -> int | None:
        return self._store.size(cid)

    async def read(self, cid: Cid) -> bytes | None:
        return await trio.to_thread.run_sync(self._store.get, cid)


async def fetch_block(network: "Network", cid: Cid) -> bytes | None:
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


async def _ask(network: "Network", peers: Sequence[bytes], cid: Cid) -> bytes | None:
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


def _ipfs_programs(network: "Network") -> list[bytes]:
    """Peers that speak bitswap and are no nodes of AIOS."""
    from p2p_aios.network.bitswap import PROTOCOL

    host = network.host
    peers = [each.peer for each in network.peers.connected()]
    own = host.config.protocol("request")
    return [each for each in peers if host.speaks(each, PROTOCOL) and not host.speaks(each, own)]


class Announcements:
    """The provider records of this node. `run` renews them."""

    def __init__(self, store: BlobStore, records: "ProviderRecords") -> None:
        self._store = store
        self._records = records
        self._due_s: dict[Cid, float] = {}
        """For each file, when its next record is due."""
        self._local: set[Cid] = set()
        """Files of which only the DHT of the local network knows."""

    @property
    def files(self) -> int:
        """Number of public files."""
        return len(self._due_s)

    @property
    def lag_s(self) -> float:
        """For how many seconds the most urgent record has been due."""
        return max(0.0, trio.current_time() - min(self._due_s.values(), default=math.inf))

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self.renew()
            await trio.sleep(PAUSE_S)

    async def renew(self) -> None:
        """Write all records that are due, if the DHT can be reached."""
        await self._look()
        if self._records.is_public:
            self._due_s |= dict.fromkeys(self._local, trio.current_time())
            self._local.clear()
        for cid, due_s in sorted(self._due_s.items(), key=lambda item: item[1]):
            if due_s > trio.current_time() or not self._records.is_reachable:
                break
            is_public = self._records.is_public
            if await self._records.provide(cid):
                if not is_public:
                    self._local.add(cid)
                log.debug("file %s is announced", format_cid(cid))
                self._due_s[cid] = trio.current_time() + AGAIN_S

    async def _look(self) -> None:
        try:
            files = await trio.to_thread.run_sync(self._store.public_files, None, FILES_MAX)
        except Unavailable as error:
            log.warning("public files: %s", error)
            return
        now_s = trio.current_time()
        self._due_s = {cid: self._due_s.get(cid, now_s) for cid in files}
        self._local.intersection_update(files)
