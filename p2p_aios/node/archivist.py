"""Asks the chapters which blobs the store must keep (`ledger.blobs`), and says until when.

It reads only the finalized state. So it also finds what was settled while the node was stopped, or
while an earlier release ran.
"""

import math
import threading
from collections import defaultdict, deque
from collections.abc import Sequence
from itertools import count, takewhile
from typing import Any, Final

from p2p_aios.ledger.blobs import Keeper, KeptBlobs, cids_in
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.config import StoreSection
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.retention import DAY_MS, ArchivedTask, RetentionPeriods
from p2p_aios.store.states import FinalizedState
from p2p_aios.types.genesis import TESTNET_PREFIX, Genesis
from p2p_aios.types.retention import BlobRole, Retention
from p2p_aios.units import Cid, Height, Millis

MODELS_DAYS: Final = 365
"""A model is what its submitter has paid for, and a task leaves only two: the best and the last."""
ROUNDS_DAYS: Final = 30
"""Time to check a task. Its rounds are hundreds of times larger than its model: each has an update
from every contributor."""
RENEWALS: Final = 16
"""So often in its period, the time of a blob that is in use begins anew."""
USED_PREFIX: Final = b"\x4e"
"""In the archive, it comes before the full key of a record that another one uses."""
FINISHED_MAX: Final = 256
"""Largest number of models that wait to be fetched."""


def retention_periods(section: StoreSection, genesis: Genesis) -> RetentionPeriods:
    """The configured periods, or the defaults. None is shorter than the challenge window."""
    is_testnet = genesis.network.startswith(TESTNET_PREFIX)
    window_ms = genesis.params.challenge_blocks * genesis.params.block_interval_ms

    def period(days: float | None, default: int) -> Millis | None:
        if days is None:
            days = math.inf if is_testnet else default
        return None if days == math.inf else Millis(max(window_ms, round(days * DAY_MS)))

    return RetentionPeriods(
        period(section.keep_models_days, MODELS_DAYS), period(section.keep_rounds_days, ROUNDS_DAYS)
    )


class Archivist:
    """The methods block, and are thread-safe. They raise Unavailable(`storage_failed`)."""

    def __init__(self, chain: Chain, store: BlobStore) -> None:
        self._chain = chain
        self._store = store
        self._lock = threading.Lock()
        self._looked: Height | None = None
        self._counts: dict[bytes, int] = defaultdict(int)
        """By table prefix: how many numbered records were read."""
        self._open: dict[bytes, set[bytes]] = defaultdict(set)
        """By table prefix: the keys of the records that must be read again."""
        self._is_following = False
        self._written: dict[bytes, deque[bytes]] = {}
        """By prefix of a table that was read in full: the keys that blocks have written since."""
        self.missing_models: deque[tuple[Cid, int | None]] = deque(maxlen=FINISHED_MAX)
        """Results of finished work that the store lacked, each with the limit of its size."""

    def follow(self, finality: Finality) -> None:
        """Learn from the blocks which records change, so that `collect` reads the others only once.

        Otherwise it reads every job that the chain has ever had, each time.
        """
        finality.listen(lambda final, _certificate: self._note_writes(final))
        self._is_following = True

    def collect(self, height: Height) -> None:
        """Delete the blobs whose time is over."""
        with self._lock:
            try:
                self._look(reads_all=True)
            except BaseException:
                self._written.clear()  # Some keys may have been taken, but not recorded.
                raise
        self._store.collect(height, self._chain.tip.timestamp_ms)

    def retention(self, cids: Sequence[Cid]) -> Retention:
        """Until when these blobs are kept."""
        tip, store = self._chain.tip, self._store
        with self._lock:
            if cids and self._looked != tip.height:
                self._look(reads_all=False)
                self._looked = tip.height

        def time_of(height: Height) -> Millis:
            blocks = max(0, height - tip.height)
            return Millis(tip.timestamp_ms + blocks * self._chain.params.block_interval_ms)

        return Retention(
            models_ms=store.periods.models_ms,
            rounds_ms=store.periods.rounds_ms,
            quota_bytes=store.quota_bytes,
            held_bytes=store.bytes_held,
            archived_bytes=max(0, store.bytes_held - store.bytes_needed),
            blobs=tuple(store.retention(cid, time_of) for cid in cids),
        )

    def _note_writes(self, final: Sequence[Candidate]) -> None:
        """It runs in the event loop, so it must not wait for the lock."""
        tables = self._written.copy()
        prefixes = tuple(tables)
        for candidate in final:
            for key in candidate.execution.writes:
                if key.startswith(prefixes):
                    tables[key[:1]].append(key[1:])

    def _look(self, *, reads_all: bool) -> None:
        with self._chain.state() as state:
            chapters = self._chain.rulebook.rules(State(state)).chapters
        for keeper in (keeper for chapter in chapters for keeper in chapter.keepers):
            prefix = keeper.table.prefix
            keys = self._open[prefix].union(self._keys(keeper, reads_all))
            self._open[prefix] = {key for key in sorted(keys) if self._record(keeper, key)}
            if keeper.latest is None:
                self._counts[prefix] = max([self._counts[prefix], *map(int.from_bytes, keys)])

    def _keys(self, keeper: Keeper[Any], reads_all: bool) -> list[bytes]:
        """Those of the records that may be new."""
        prefix = keeper.table.prefix
        if reads_all and keeper.latest is not None and self._is_following:
            if (written := self._written.get(prefix)) is not None:
                changed = [written.popleft() for _ in range(len(written))]
                return changed + self._keys(keeper, reads_all=False)
            # This comes before the snapshot, so that no block falls between the two.
            self._written[prefix] = deque()
        with self._chain.snapshot() as snapshot:
            if keeper.latest is None:
                keys = map(number_key, count(self._counts[prefix] + 1))
                return list(takewhile(lambda key: snapshot.read_state(prefix + key), keys))
            if reads_all:
                return [key[len(prefix) :] for key, _ in snapshot.state_items(prefix)]
            return list(keeper.latest(State(FinalizedState(snapshot))))

    def _record(self, keeper: Keeper[Any], key: bytes) -> bool:
        """Add the new blobs of a record to the archive. Returns whether more may follow."""
        id = keeper.table.prefix + key if keeper.has_prefix else key
        known = self._store.archived_task(id)
        if known is not None and known.is_finished:
            return False
        steps = 0 if known is None else known.rounds
        with self._chain.state() as reader:
            state = State(reader)
            record = state.get(keeper.table, key)
            if record is None or (kept := keeper.blobs(state, record, steps)) is None:
                return False
            used = {table.prefix + at: state.get(table, at) for table, at in kept.uses}
        new = set() if key in self._open[keeper.table.prefix] else {*cids_in((*used.values(),))}
        is_renewed = kept.may_idle and self._is_aging(id, self._store.periods.rounds_ms)
        if kept.is_finished or kept.steps != steps or is_renewed:
            self._archive(id, kept)
            new.update(kept.results)
        for full_key, other in used.items():
            self._renew(USED_PREFIX + full_key, other)
        if kept.is_fetched:
            missing = (cid for cid in new if not self._store.has(cid))
            self.missing_models += ((cid, kept.fetched_bytes_max) for cid in missing)
        return not (kept.is_finished or kept.is_paused)

    def _renew(self, id: bytes, record: object) -> None:
        if self._is_aging(id, self._store.periods.models_ms):
            self._archive(id, KeptBlobs(set(cids_in(record))))

    def _is_aging(self, id: bytes, period_ms: Millis | None) -> bool:
        known, now_ms = self._store.archived_task(id), self._chain.tip.timestamp_ms
        return known is None or bool(period_ms and now_ms - known.since_ms > period_ms // RENEWALS)

    def _archive(self, id: bytes, kept: KeptBlobs) -> None:
        progress = ArchivedTask(id, kept.steps, kept.is_finished, self._chain.tip.timestamp_ms)
        blobs = {BlobRole.ROUND: set(kept.inputs), BlobRole.MODEL: set(kept.results)}
        self._store.archive(progress, blobs)
