"""Finds blobs: first in the store of this node, then at its peers."""

import logging
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.node.archivist import Archivist
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.peers.holders import Holders
from p2p_aios.node.peers.ipfs import fetch_block
from p2p_aios.node.peers.pulling import Gatherer, Puller
from p2p_aios.rpc.chain.running import PULLS_MAX
from p2p_aios.storage.blob_files import flush, name_draft
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.units import Address, Cid, Height

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.network.node import Network

FETCH_ROUNDS: Final = 6
"""How many times all peers are asked before a blob counts as absent."""
CLIENTS_SHARE: Final = 4
"""Blobs that were fetched for clients are kept only while less than 1/4 of the quota is used.
Otherwise clients could fill the store, and the node could not do its duties any more."""

JOBS_QUARTERS: Final = 2
"""Inputs of jobs are kept only while less than this number of quarters of the quota is used,
because submitters of jobs do not pay for this space."""
ROUNDS_QUARTERS: Final = 3
"""The same limit for blobs of rounds, and states of trainings. The rest of the quota is for blobs
that this node and its contributors make. Without space at its home, a contributor loses the bond of
a revealed update.

Archived blobs do not count for these limits, because they give way."""

PIN_STEP: Final = 120
"""Blobs are pinned until a multiple of this height."""

log = logging.getLogger(__name__)


class BlobService:
    """The blobs of this node and of its peers."""

    def __init__(
        self,
        chain: Chain,
        store: BlobStore,
        network: "Network",
        columns: ColumnStore | None = None,
    ) -> None:
        """columns: what this node stores for others, if it can be a storage provider."""
        self._chain = chain
        self._network = network
        self._columns = columns
        self.store = store
        self.archivist = Archivist(chain, store)
        self._puller = Puller(network, chain.params.blob_bytes_max)
        self._holders = Holders(chain)
        self._gatherer = Gatherer(store, self._puller, self._holders)
        self._fetching: KeyedLocks[Cid] = KeyedLocks()
        self._fetching_for_clients: KeyedLocks[Cid] = KeyedLocks()
        """Of their own, because clients search longer. A duty for the same blob must not wait."""
        self._lending = trio.Semaphore(PULLS_MAX)

    async def put(self, data: bytes) -> Cid:
        """Store `data` for a challenge window.

        Raises Invalid(`blob_too_large`), Unavailable(`storage_full`, `storage_failed`).
        """
        return await trio.to_thread.run_sync(self._put, data, None)

    async def fetch(
        self, cid: Cid, bytes_max: int = BLOB_BYTES_MAX, quarters: int = ROUNDS_QUARTERS
    ) -> bytes:
        """Get a blob from the store, or else from a peer.

        A blob from a peer is also stored, if less than this number of `quarters` of the quota is
        used. Raises Unavailable: `blob_absent`, `blob_too_large` (the stored one has more than
        `bytes_max`), `storage_failed`.
        """
        async with self._fetching.take(cid):
            found = await self._own(cid, bytes_max)
            if found is None:
                found = await self._pull(cid, bytes_max, FETCH_ROUNDS)
                if self.has_room(len(found), quarters):
                    await self._keep(cid, found)
            return found

    async def pull(
        self, cid: Cid, bytes_max: int, rounds: int, providers: Collection[Address] = ()
    ) -> bytes:
        """Get a blob from this node, or else from a peer, but do not store it.

        providers: as in `Holders.find`.

        Raises Unavailable: `blob_absent`, `blob_too_large`, `storage_failed`.
        """
        found = await self._own(cid, bytes_max)
        if found is None:
            found = await trio.to_thread.run_sync(self._read_column, cid)
        if found is None:
            found = await self._pull(cid, bytes_max, rounds, providers)
        if 0 < len(found) <= self._holders.map_limit(cid):
            self._holders.remember(cid, found)
        return found

    async def expect(self, homes: Mapping[Cid, Address | None]) -> None:
        """Pin blobs in one step, and fetch the small ones from the nodes of these validators.

        Some may be missing after this, as `Gatherer.gather` says. `hold` searches for them at all
        peers. Raises Unavailable(`storage_failed`).
        """
        for cid, home in homes.items():
            if home is not None:
                self._holders.expect(cid, home)
        await trio.to_thread.run_sync(self._pin, tuple(homes), ROUNDS_QUARTERS)
        await self._gatherer.gather(homes, self._room(ROUNDS_QUARTERS))

    async def keep(self, cids: Sequence[Cid], bytes_max: int = BLOB_BYTES_MAX) -> None:
        """Keep these blobs for another challenge window. Fetch those that are missing.

        Raises Unavailable as `fetch`.
        """
        await trio.to_thread.run_sync(self._pin, cids, ROUNDS_QUARTERS)
        for cid in cids:
            if not self.store.has(cid):
                await self.hold(cid, bytes_max)

    async def fetch_models(self) -> None:
        """Fetch the models that the archivist misses, from the other validators."""
        while self.archivist.missing_models:
            cid, bytes_max = self.archivist.missing_models.popleft()
            try:
                await self.hold(cid, bytes_max or BLOB_BYTES_MAX)
            except Unavailable as error:
                log.info("model %s is not kept: %s", format_cid(cid), error)

    async def adopt(self, draft: Path, cid: Cid, is_own: bool = False) -> None:
        """Store a client's file for a challenge window. Raises as `BlobStore.adopt`."""
        await trio.to_thread.run_sync(self.store.adopt, draft, cid, self._needed_until(), is_own)

    async def lend(self, cid: Cid, fetched_bytes_max: int = BLOB_BYTES_MAX) -> Path | None:
        """A file with the blob, for a client. None if no peer has the blob.

        fetched_bytes_max: a larger blob is not fetched. 0: no peer is asked.

        Clients can request any number of blobs, so peers are asked only once. If the blob cannot be
        kept, the file is in the `uploads` folder of the store.
        """
        try:
            async with self._fetching_for_clients.take(cid):
                path = await trio.to_thread.run_sync(self._lend, cid)
                if path is None:
                    async with self._lending:
                        path = await self._pull_for_client(cid, fetched_bytes_max)
                if path is not None:
                    await self._remember_map(cid, path)
                return path
        except Unavailable:
            return None

    async def _pull_for_client(self, cid: Cid, bytes_max: int) -> Path | None:
        """Fetch a blob from a peer. Keep it only if the share of clients is not used up, and no
        archived blob must give way for it."""
        draft, size = await self._pull_to_disk(cid, bytes_max, rounds=1, for_client=True)
        store, share = self.store, self.store.quota_bytes // CLIENTS_SHARE
        if store.bytes_needed + size >= share or store.bytes_held + size > store.quota_bytes:
            return draft
        with trio.CancelScope(shield=True):
            await self.adopt(draft, cid)
        return await trio.to_thread.run_sync(self._lend, cid)

    async def _remember_map(self, cid: Cid, path: Path) -> None:
        """Whoever reads the map of a file will ask for its fragments next."""
        if limit := self._holders.map_limit(cid):
            # Not cancelled if the client leaves, because somebody must remove the file.
            with trio.CancelScope(shield=True), suppress(OSError):
                data = await trio.to_thread.run_sync(_read_small, path, limit)
                if data:
                    self._holders.remember(cid, data)

    async def _pull_to_disk(
        self, cid: Cid, bytes_max: int, rounds: int, *, for_client: bool = False
    ) -> tuple[Path, int]:
        """Fetch a blob from a peer into a file in `uploads`. Returns the file and its size.

        For clients, IPFS programs are asked, too. Duties must not wait for them.
        Only small parts of the blob are in memory. Raises as `Puller.pull_into`.
        """
        # Use a new name each time, because another client may not have opened its file yet.
        draft = name_draft(self.store.uploads, is_duty=not for_client)
        try:
            with draft.open("xb") as file:
                own = await trio.to_thread.run_sync(self._read_column, cid)
                if own is not None:
                    file.write(own)
                elif for_client:
                    await self._find_anywhere(file, cid, bytes_max, rounds)
                else:
                    await self._pull_into(file, cid, bytes_max, rounds)
                size = file.tell()
                await trio.to_thread.run_sync(flush, file)
        except BaseException as error:
            with suppress(OSError):
                draft.unlink(missing_ok=True)
            if isinstance(error, OSError):
                raise Unavailable("storage_failed", f"cannot store a blob: {error}") from error
            raise
        return draft, size

    async def _pull(
        self, cid: Cid, bytes_max: int, rounds: int, providers: Collection[Address] = ()
    ) -> bytes:
        file = BytesIO()
        await self._pull_into(file, cid, bytes_max, rounds, providers)
        return file.getvalue()

    async def _pull_into(
        self,
        file: BinaryIO,
        cid: Cid,
        bytes_max: int,
        rounds: int,
        providers: Collection[Address] = (),
    ) -> None:
        """Fetch a blob from a peer, first from those that should have it."""
        holders = self._holders.find(cid, providers)
        if addresses := [each for named in holders.values() for each in named]:
            visits = self._network.visits
            await visits.connect(filter(visits.allows, addresses))
        await self._puller.pull_into(file, cid, bytes_max, rounds, holders)

    async def _find_anywhere(self, file: BinaryIO, cid: Cid, bytes_max: int, rounds: int) -> None:
        """As `_pull_into`, but if no node has the blob, ask IPFS programs."""
        if not bytes_max:
            raise Unavailable("blob_absent", "this node does not have the blob", Trait.UNSERVED)
        try:
            await self._pull_into(file, cid, bytes_max, rounds)
        except Unavailable:
            block = await fetch_block(self._network, cid)
            if block is None:
                raise
            file.seek(0)
            file.truncate()
            file.write(block)

    async def keep_for(self, owner: Cid, cids: Sequence[Cid]) -> list[Cid]:
        """Keep the blobs of an object until it is released. Returns those that are absent."""
        return await trio.to_thread.run_sync(self.store.keep, owner, cids)

    async def release(self, owner: Cid) -> bool:
        """Keep the blobs of an object only for a challenge window. Returns whether it was kept."""
        return await trio.to_thread.run_sync(self.store.release, owner, self._needed_until())

    async def hold(
        self, cid: Cid, bytes_max: int = BLOB_BYTES_MAX, quarters: int = ROUNDS_QUARTERS
    ) -> int:
        """Make sure that the blob is stored for another challenge window. Returns its size.

        The blob is not read into memory. One from a peer is stored as by `fetch`.
        Raises Unavailable as `fetch`.
        """
        async with self._fetching.take(cid):
            size = self.store.size(cid)
            if size is None:
                return await self._pull_and_keep(cid, bytes_max, quarters)
            if size > bytes_max:
                raise _too_large(size, bytes_max)
            await trio.to_thread.run_sync(self._pin, (cid,), quarters)
            return size

    async def _pull_and_keep(self, cid: Cid, bytes_max: int, quarters: int) -> int:
        """Fetch a blob from a peer, and store it if there is room. Returns its size."""
        draft, size = await self._pull_to_disk(cid, bytes_max, FETCH_ROUNDS)
        try:
            if self.has_room(size, quarters):
                await self.adopt(draft, cid)
        except Unavailable as error:
            # It can be fetched again when it is needed.
            log.warning("blob %s is not stored: %s", format_cid(cid), error)
        finally:
            with suppress(OSError):
                draft.unlink(missing_ok=True)
        return size

    def has_room(self, size: int, quarters: int = ROUNDS_QUARTERS) -> bool:
        """Whether so many more bytes fit into this number of quarters of the quota."""
        return self.store.bytes_needed + size <= self._room(quarters)

    def can_tell_absence(self) -> bool:
        """Whether a blob counts as absent if no peer has it.

        For this, the node must be connected to more than two thirds of the committee, including
        itself. Directly after a restart it has no connections.
        """
        others = self._network.committee.others
        reached = 1 + sum(map(self._network.host.is_connected, others))
        return 3 * reached > 2 * (1 + len(others))

    async def _own(self, cid: Cid, bytes_max: int) -> bytes | None:
        size = self.store.size(cid)
        if size is not None and size > bytes_max:
            raise _too_large(size, bytes_max)
        return await trio.to_thread.run_sync(self._get, cid)

    async def _keep(self, cid: Cid, data: bytes) -> None:
        try:
            await trio.to_thread.run_sync(self._put, data, cid)
        except Unavailable as error:
            # The caller can still use the data.
            log.warning("blob %s is not stored: %s", format_cid(cid), error)

    def _put(self, data: bytes, expected: Cid | None) -> Cid:
        return self.store.put(data, expected=expected, until=self._needed_until())

    def _read_column(self, cid: Cid) -> bytes | None:
        """A fragment or map that this node stores for others."""
        return None if self._columns is None else self._columns.find(cid)

    def _get(self, cid: Cid) -> bytes | None:
        data = self.store.get(cid)
        if data is not None:
            # A blob in use is kept for another challenge window.
            self._pin((cid,), quarters=0)
        return data

    def _lend(self, cid: Cid) -> Path | None:
        path = self.store.lend(cid)
        if path is not None:
            self.store.pin_all((cid,), self._needed_until(), 0, is_read=True)
        return path

    def _pin(self, cids: Sequence[Cid], quarters: int) -> None:
        """Pin blobs. Archived ones only within this number of quarters of the quota."""
        self.store.pin_all(cids, self._needed_until(), self._room(quarters))

    def _room(self, quarters: int) -> int:
        return self.store.quota_bytes // 4 * quarters

    def _needed_until(self) -> Height:
        """For a challenge window from now on, rounded up. So a blob in use is not pinned again for
        each new block."""
        last = self._chain.tip.height + self._chain.params.challenge_blocks
        return Height(-(-last // PIN_STEP) * PIN_STEP)


def _read_small(path: Path, bytes_max: int) -> bytes:
    """The content of a file. Empty if it is larger."""
    return path.read_bytes() if path.stat().st_size <= bytes_max else b""


def _too_large(size: int, bytes_max: int) -> Unavailable:
    return Unavailable(
        "blob_too_large", f"{size} bytes; the maximum is {bytes_max}", Trait.UNSERVED
    )
