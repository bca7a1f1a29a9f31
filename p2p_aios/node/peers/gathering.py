"""Fetches many small blobs at once, with one request to each node.

The updates of a learning round are at the homes of their contributors. If each came with its own
request, the panel would often miss the next block.
"""

import logging
from collections.abc import Mapping, Sequence
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.peers.holders import Holders
from p2p_aios.node.peers.pulling import Puller
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.types.request import BLOBS_TOGETHER_MAX
from p2p_aios.units import Address, Cid

ASKED_MAX: Final = 8
"""Largest number of nodes that are asked for a blob if nobody knows its home."""

log = logging.getLogger(__name__)


class Gatherer:
    """Stores what it fetches as copies (`BlobStore.put`)."""

    def __init__(self, store: BlobStore, puller: Puller, holders: Holders) -> None:
        self._store = store
        self._puller = puller
        self._holders = holders
        self._asking: KeyedLocks[bytes] = KeyedLocks()
        """By peer. Whoever needs the same blobs waits for the first request."""

    async def gather(self, homes: Mapping[Cid, Address | None], needed_max: int) -> None:
        """Fetch the blobs that this node lacks, as long as it needs fewer bytes than this.

        homes: the validators whose nodes should have them. None: unknown, so several nodes are
        asked. Large blobs and those that no node sends are missing after this.
        """
        wanted: dict[bytes, list[Cid]] = {}
        for cid, home in homes.items():
            if self._store.has(cid):
                continue
            if home is None:
                peers = self._puller.known_peers(ASKED_MAX)
            else:
                peers = [self._holders.node_of(home)]
            for peer in peers:
                wanted.setdefault(peer, []).append(cid)

        async def fetch(peer: bytes, cids: Sequence[Cid]) -> None:
            await self._fetch(peer, cids, needed_max)
            if all(map(self._store.has, homes)):
                nursery.cancel_scope.cancel()  # nobody has to wait for the other peers

        async with trio.open_nursery() as nursery:
            for peer, cids in wanted.items():
                nursery.start_soon(fetch, peer, cids)

    async def _fetch(self, peer: bytes, cids: Sequence[Cid], needed_max: int) -> None:
        async with self._asking.take(peer):
            missing = [cid for cid in cids if not self._store.has(cid)]
            for start in range(0, len(missing), BLOBS_TOGETHER_MAX):
                part = missing[start : start + BLOBS_TOGETHER_MAX]
                found = await self._puller.pull_together(peer, part)
                if self._store.bytes_needed + sum(map(len, found.values())) > needed_max:
                    return
                await self._keep(peer, found)

    async def _keep(self, peer: bytes, blobs: Mapping[Cid, bytes]) -> None:
        def put() -> None:
            for cid, data in blobs.items():
                self._store.put(data, expected=cid, is_copy=True)

        try:
            await trio.to_thread.run_sync(put)
        except Invalid as error:
            self._puller.blame(peer, error.code, error.message)
        except Unavailable as error:
            # They can be fetched again when they are needed.
            log.warning("%d blobs are not stored: %s", len(blobs), error)
