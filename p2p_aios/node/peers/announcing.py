"""Tells the DHT of IPFS which public files this node keeps, so that IPFS programs find them."""

import logging
import math
from typing import Final

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Unavailable
from p2p_aios.network.providers import ProviderRecords
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.units import Cid

AGAIN_S: Final = 12 * 3600.0
"""Time between two records for a file. Servers keep them for one or two days."""
PAUSE_S: Final = 30.0
"""Time between two looks for new files."""
FILES_MAX: Final = 10_000
"""Largest number of files that are announced."""

log = logging.getLogger(__name__)


class Announcements:
    """The provider records of this node. `run` renews them."""

    def __init__(self, store: BlobStore, records: ProviderRecords) -> None:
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
