"""Keeps the account index up to date, and reads the histories of accounts from it.

Clients come first. The index reads blocks for a few milliseconds at a time, and pauses three times
as long while it has to catch up. What it has noted is kept in memory, and goes to disk together
about every eight minutes, or earlier if there is much. So it hardly disturbs the disk of the node.
After a restart, the blocks since the last write are read again. While blocks concern nobody, it
reads several at once, or when a client asks.
"""

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from math import inf
from pathlib import Path
from typing import Final, NoReturn

import trio

from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.errors import Trait, Unavailable, require
from p2p_aios.rpc.accounts.blocks import StoredBlock, load_block
from p2p_aios.rpc.accounts.index import (
    NO_BLOCKS,
    AccountIndex,
    Coverage,
    IndexUnusable,
    Noted,
    delete_index,
    open_index,
)
from p2p_aios.rpc.work.history import WorkHistory
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.types.history import AccountHistory, HistoryEntry, HistoryPlace
from p2p_aios.units import ZERO_HASH, Address, Height

SCAN_S_MAX: Final = 0.01
"""After this time, a scan reads no further block."""
REST_PARTS: Final = 3
"""While it catches up, the index rests this many times as long as it has used the processor."""
UNWRITTEN_PLACES_MAX: Final = 20_000
"""When this many places are in memory, they are written to disk."""
UNWRITTEN_BLOCKS_MAX: Final = 1000
"""The same for blocks. After a crash, so many have to be read again."""
QUIET_BLOCKS: Final = 16
"""After a scan that found no account, the next one waits for so many blocks, or for a client."""
CATCH_UP_S_MAX: Final = 1.0
"""How long a client waits for these blocks. Then it gets what the index has."""
READS_MAX: Final = 2
"""Largest number of histories that are read at the same time. Each keeps a thread busy."""
PROBATION_S: Final = 10.0
"""An index that has been open for this time is not damaged so badly that it ends the process."""
RETRY_S: Final = 10.0
"""Time until the next attempt if the disk refuses the index."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Scan:
    """The accounts that some blocks concern."""

    noted: list[Noted]
    coverage: Coverage
    """Blocks in the index after these."""
    is_tip: bool
    """Whether the last one was the latest final block."""


class AccountHistories:
    """The histories of all accounts, while `run` is running."""

    def __init__(
        self, folder: Path, snapshot: Callable[[], Snapshot], vocabulary: Vocabulary
    ) -> None:
        """The index is in `folder`, which belongs to this object alone."""
        self._folder = folder
        self._snapshot = snapshot
        self._vocabulary = vocabulary
        self._index: AccountIndex | None = None
        self._is_damaged = False
        self._coverage = NO_BLOCKS
        """Blocks on disk and in memory."""
        self._unwritten: defaultdict[Address, list[HistoryPlace]] = defaultdict(list)
        """Places that are only in memory, in ascending order."""
        self._reads = trio.CapacityLimiter(READS_MAX)
        self._news = trio.Event()
        self._skips_left = 0
        """For how many more blocks the index does not wake."""
        self._caught_up: trio.Event | None = None
        """Exists while blocks that did not wake the index are unread."""
        self._work = WorkHistory(folder, snapshot, vocabulary)

    @property
    def work(self) -> WorkHistory:
        """The index of work, which shares the folder. Raises Unavailable(`history_unready`)."""
        if self._index is None:
            raise _unready()
        return self._work

    def tell_final(self) -> None:
        """There are new final blocks on disk."""
        if self._skips_left:
            self._skips_left -= 1
            if self._caught_up is None:
                self._caught_up = trio.Event()
        else:
            self._news.set()

    async def run(self) -> NoReturn:
        """Run until cancelled. Raises Corrupt if the chain itself is damaged."""
        try:
            while True:
                await self._run_once()
        finally:
            with trio.CancelScope(shield=True):
                await self._close()

    async def read(
        self, account: Address, before: HistoryPlace | None, limit: int
    ) -> AccountHistory:
        """At most `limit` entries of an account, newest first. All are older than `before`.

        Raises Unavailable(`history_unready`, `store_failed`).
        """
        if self._caught_up is not None:
            self._news.set()
            with trio.move_on_after(CATCH_UP_S_MAX):
                await self._caught_up.wait()
        async with self._reads:
            if self._index is None or self._is_damaged:
                raise _unready()
            recent, covered = tuple(self._unwritten.get(account, ())), self._coverage
            read = partial(self._read, self._index, account, recent, before, limit)
            try:
                entries, first = await trio.to_thread.run_sync(read)
            except IndexUnusable as fault:
                self._is_damaged = True
                self._news.set()
                log.warning("the account index is damaged: %s", fault)
                raise _unready() from None
        return AccountHistory(entries, max(first, covered.first), covered.last)

    async def _run_once(self) -> None:
        """Open the index and follow the chain, until there is a problem with the index."""
        try:
            self._index = await trio.to_thread.run_sync(self._open)
            self._unwritten.clear()
            self._is_damaged, self._coverage = False, self._index.coverage
            await self._follow(self._index)
        except IndexUnusable as fault:
            log.warning("the account index is made again: %s", fault)
            await self._close()
            await trio.to_thread.run_sync(delete_index, self._folder)
        except Unavailable as fault:
            log.warning("there is no account index for now: %s", fault)
            await self._close()
            await trio.sleep(RETRY_S)

    def _open(self) -> AccountIndex:
        """Raises as `open_index`, also if the index belongs to another chain."""
        index = open_index(self._folder)
        covered = index.coverage
        with self._snapshot() as snapshot:
            is_empty = covered.last < covered.first
            # Places in dropped blocks are never shown. To delete the folder for them would also
            # cost the index of work its sums of these blocks.
            is_dropped = covered.last < snapshot.first_outcome_height()
            is_ours = snapshot.find_block(covered.last_hash) == covered.last
        if not (is_empty or is_dropped or is_ours):
            index.close()
            raise IndexUnusable("it belongs to another chain")
        return index

    async def _close(self) -> None:
        """Close the index when nobody reads it any more."""
        index, self._index = self._index, None
        if index is not None:
            with trio.CancelScope(shield=True):
                await self._work.close()
            readers = [object() for _ in range(READS_MAX)]
            for reader in readers:
                await self._reads.acquire_on_behalf_of(reader)
            index.close()
            for reader in readers:
                self._reads.release_on_behalf_of(reader)

    async def _follow(self, index: AccountIndex) -> NoReturn:
        """Raises IndexUnusable, and Unavailable as `AccountIndex.extend`."""
        count, proven_s = 0, trio.current_time() + PROBATION_S
        while not self._is_damaged:
            if trio.current_time() > proven_s:
                index.confirm()
                proven_s = inf
            begun_s, self._news = time.process_time(), trio.Event()
            scan = await trio.to_thread.run_sync(self._scan, self._coverage)
            for account, place in scan.noted:
                self._unwritten[account].append(place)
            count, self._coverage = count + len(scan.noted), scan.coverage
            blocks = self._coverage.last - index.coverage.last
            if count >= UNWRITTEN_PLACES_MAX or blocks >= UNWRITTEN_BLOCKS_MAX:
                await trio.to_thread.run_sync(self._write, index)
                # Readers that have started before this know that these places are now on disk.
                self._unwritten.clear()
                count = 0
            if await self._work.keep_up(self._coverage.last) and scan.is_tip:
                await self._await_news(0 if scan.noted else QUIET_BLOCKS - 1)
            else:
                # If clients keep the process busy, this rests longer, too.
                await trio.sleep(REST_PARTS * (time.process_time() - begun_s))
        raise IndexUnusable("a client found an entry that leads nowhere")

    async def _await_news(self, skips: int) -> None:
        if self._caught_up is not None:
            self._caught_up.set()
        self._caught_up, self._skips_left = None, skips
        await self._news.wait()
        self._skips_left = 0

    def _write(self, index: AccountIndex) -> None:
        noted = [
            (account, place) for account, places in self._unwritten.items() for place in places
        ]
        with self._snapshot() as snapshot:
            first = snapshot.first_outcome_height() if snapshot.has_gap() else None
        index.extend(noted, self._coverage, first)

    def _scan(self, covered: Coverage) -> Scan:
        """Read further blocks for a short time."""
        begun_s = time.perf_counter()
        noted: list[Noted] = []
        with self._snapshot() as snapshot:
            tip = snapshot.tip()
            last = 0 if tip is None else tip.height
            if covered.last + 1 < (kept := snapshot.first_outcome_height()):
                # The node does not have the blocks up to here. The history begins later.
                covered = Coverage(kept, Height(kept - 1), ZERO_HASH)
            for height in map(Height, range(covered.last + 1, last + 1)):
                block = require(self._load(snapshot, height), "each stored block has an outcome")
                noted += [(each, HistoryPlace(height, index)) for each, index in block.concerned()]
                if height == last or time.perf_counter() - begun_s >= SCAN_S_MAX:
                    covered = Coverage(covered.first, height, block.hash)
                    break
        return Scan(noted, covered, covered.last >= last)

    def _read(
        self,
        index: AccountIndex,
        account: Address,
        recent: Sequence[HistoryPlace],
        before: HistoryPlace | None,
        limit: int,
    ) -> tuple[tuple[HistoryEntry, ...], Height]:
        """Also returns the oldest block that the node has. recent: places in memory, ascending."""
        written, covered = index.find(account, before, limit)
        places = [
            place
            for place in reversed(recent)
            # Some may have been written in the meantime.
            if place.height > covered.last and (before is None or place < before)
        ]
        entries: list[HistoryEntry] = []
        loaded: tuple[Height, StoredBlock | None] = (Height(0), None)
        with self._snapshot() as snapshot:
            first = snapshot.first_outcome_height()
            for place in (*places, *written)[:limit]:
                if place.height < first:
                    break
                if loaded[0] != place.height:
                    loaded = place.height, self._load(snapshot, place.height)
                if loaded[1] is None or not loaded[1].concerns(account, place.index):
                    raise IndexUnusable(f"block {place.height} does not concern the account")
                entries.append(loaded[1].describe(account, place))
        return tuple(entries), first

    def _load(self, snapshot: Snapshot, height: Height) -> StoredBlock | None:
        return load_block(snapshot, height, self._vocabulary)


def _unready() -> Unavailable:
    return Unavailable(
        "history_unready",
        "the node is making its index of accounts; try again later",
        Trait.AGAIN,
        Trait.ELSEWHERE,
    )
