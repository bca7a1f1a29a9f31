"""Lets the round store follow the chain: drops the slots whose time is over, and makes room."""

import logging
import shutil
from collections.abc import AsyncIterator, Hashable, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final
from weakref import WeakValueDictionary

import trio

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.studies.records import StudyRecord
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.running import RoundSettings
from p2p_aios.rpc.rounds.rules import RoundStudy, describe_study, read_study_record
from p2p_aios.storage.rounds import RoundStore, SlotFolder
from p2p_aios.system.refusal import attempting
from p2p_aios.types.rounds import RESULT_SLOT, RoundRoom, Slot, counted_bytes
from p2p_aios.units import Hash, Height

SWEEP_S: Final = 0.5
"""The shortest pause between two looks at the open studies."""
RESULTS_SWEEP_S: Final = 60.0
"""The same for the results of those that have ended."""

log = logging.getLogger(__name__)


class RoundKeeper:
    """Owns the store. `run` must run while it is used."""

    def __init__(self, backend: Backend, settings: RoundSettings) -> None:
        self.store = RoundStore(Path(settings.folder), settings.quota_bytes)
        self.results_ms = settings.results_ms
        self._backend = backend
        self._scanned = trio.Event()
        self._height = Height(0)
        self._records: dict[Hash, StudyRecord] = {}
        """Those that were read at `_height`."""
        self._ended: dict[Hash, Height] = {}
        """When the studies have ended whose results are held."""
        self._locks: WeakValueDictionary[Hashable, trio.Lock] = WeakValueDictionary()

    async def run(self, feed: Feed) -> None:
        """Find what an earlier run has left, and then follow the chain until cancelled."""
        try:
            await trio.to_thread.run_sync(self.store.scan)
        except OSError as error:  # The rest of the RPC works without it.
            log.error("cannot read the round store: %s", error)
        await self._sweep(list(self.store.studies))
        self._scanned.set()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._check_open_studies)
            nursery.start_soon(self._sweep_results)
            while True:
                published = feed.next_published()
                await self._sweep([id for id in self.store.studies if id not in self._ended])
                await published.wait()
                await trio.sleep(SWEEP_S)

    async def read_study(self, id: Hash) -> RoundStudy:
        """Read a study from the latest state. Raises as `describe_study`."""
        if not self._scanned.is_set():
            await self._scanned.wait()
        return await self._read(id)

    async def find(self, study: Hash, slot: Slot) -> SlotFolder | None:
        """Find a slot. All items that it lists are sound. Raises Unavailable(`storage_failed`)."""
        folder = self.store.find(study, slot)
        if folder is None or folder.is_checked:
            return folder
        async with self.lock(folder):
            if not folder.is_checked:
                for cid in await trio.to_thread.run_sync(folder.find_damaged):
                    with using_disk():
                        self.store.forget(folder, cid)
                folder.is_checked = True
        return self.store.find(study, slot)

    def lock(self, key: Hashable) -> trio.Lock:
        """Give the lock for a piece of work that is to be done only once."""
        return self._locks.setdefault(key, trio.Lock())

    async def room(self) -> RoundRoom:
        """Raises Unavailable(`storage_failed`)."""
        await self._scanned.wait()
        yielding = self._result_bytes(None) + self._sum_bytes()
        return RoundRoom(self.store.quota_bytes, self._free_bytes(yielding))

    @asynccontextmanager
    async def reserve(self, study: Hash, size: int, *, is_sum: bool = False) -> AsyncIterator[None]:
        """Hold room for a file while it is written. Old results give way, and to an item sums, too.

        Raises Unavailable: `round_store_full`, `storage_failed`.
        """
        needed = counted_bytes(size)
        while self._free_bytes() < needed:
            yielding = self._result_bytes(study) + (0 if is_sum else self._sum_bytes())
            if (free := self._free_bytes(yielding)) < needed:
                raise Unavailable(
                    "round_store_full",
                    f"this node has {free} bytes left for the rounds of studies, and needs "
                    f"{needed}; try later or at another node, or ask its operator to raise "
                    "store.round_quota_bytes or to free the disk",
                    Trait.ELSEWHERE,
                )
            await self._give_way(study)
        self.store.reserved_bytes += needed
        try:
            yield
        finally:
            self.store.reserved_bytes -= needed

    async def drop_old_slots(self, study: RoundStudy) -> None:
        id = study.record.id
        for slot in list(self.store.studies.get(id, ())):
            if not study.keeps(slot, self.results_ms):
                await self._drop(id, slot)
        if study.record.ended is not None and self.store.find(id, RESULT_SLOT):
            self._ended[id] = study.record.ended

    async def _read(self, id: Hash) -> RoundStudy:
        height = await self._backend.height()
        if height != self._height:
            self._height, self._records = height, {}
        record = self._records.get(id)
        if record is None:
            record = await self._backend.read(read_study_record, id)
        if record is not None:
            self._records[id] = record
        return describe_study(record, height, (await self._backend.genesis()).params)

    async def _sweep(self, studies: list[Hash]) -> None:
        for id in studies:
            # A node that fetches the chain again does not know its studies yet.
            with suppress(Invalid, Unavailable):
                await self.drop_old_slots(await self._read(id))
            await trio.lowlevel.checkpoint()

    async def _sweep_results(self) -> None:
        while True:
            await trio.sleep(RESULTS_SWEEP_S)
            await self._sweep(list(self._ended))

    async def _check_open_studies(self) -> None:
        """Delete damaged items before a peer asks for them: it would blame this node."""
        for id, slots in list(self.store.studies.items()):
            for slot in list(slots) if id not in self._ended else ():
                with suppress(Unavailable):
                    await self.find(id, slot)

    async def _give_way(self, spared: Hash) -> None:
        """Delete the oldest result, or else one sum."""
        if results := list(self._old_results(spared)):
            oldest = min(results, key=self._ended.__getitem__)
            log.info("study=%s its result gives way: the round store is full", oldest.hex()[:16])
            await self._drop(oldest, RESULT_SLOT)
            return
        folder = next(folder for folder in self._folders() if folder.sums)
        with using_disk():
            self.store.forget_sum(folder, next(iter(folder.sums)))

    async def _drop(self, study: Hash, slot: Slot) -> None:
        if self.store.find(study, slot) is None:  # Another task was quicker.
            return
        if slot == RESULT_SLOT:
            self._ended.pop(study, None)
        delete = partial(shutil.rmtree, self.store.discard(study, slot), ignore_errors=True)
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(delete)

    def _free_bytes(self, yielding_bytes: int = 0) -> int:
        with using_disk():
            return self.store.free_bytes(yielding_bytes)

    def _old_results(self, spared: Hash | None) -> Iterator[Hash]:
        return (id for id in self._ended if id != spared)

    def _result_bytes(self, spared: Hash | None) -> int:
        results = (self.store.studies[id][RESULT_SLOT] for id in self._old_results(spared))
        return sum(folder.counted_bytes for folder in results)

    def _sum_bytes(self) -> int:
        return sum(folder.sum_bytes for folder in self._folders())

    def _folders(self) -> Iterator[SlotFolder]:
        return (folder for slots in self.store.studies.values() for folder in slots.values())


def using_disk() -> AbstractContextManager[None]:
    """Turn an OSError into Unavailable(`storage_failed`)."""
    return attempting("storage_failed", "use the round store")
