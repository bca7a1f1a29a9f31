"""Records which blobs belong to learning tasks, so that they outlive their pins.

The time of a blob counts from the end of the last task that used it. Only that moment is stored, so
a change of the periods also applies to earlier tasks. A record stays after its blob is deleted: the
node can then tell what became of it.
"""

import sqlite3
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.types.retention import BlobRetention, BlobRole
from p2p_aios.units import Cid, Millis

DAY_MS: Final = 86_400_000
_TABLES: Final = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
CREATE TABLE IF NOT EXISTS tasks (
    id BLOB PRIMARY KEY, rounds INTEGER NOT NULL, is_finished INTEGER NOT NULL,
    since_ms INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS uses (
    cid BLOB, task BLOB, role INTEGER, PRIMARY KEY (cid, task, role)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS deletions (
    cid BLOB PRIMARY KEY, deleted_ms INTEGER NOT NULL, gave_way INTEGER NOT NULL
) WITHOUT ROWID;
"""


@dataclass(frozen=True, slots=True)
class RetentionPeriods:
    """For how long blobs are kept after the end of their task. None: for ever."""

    models_ms: Millis | None = None
    rounds_ms: Millis | None = None


FOR_EVER: Final = RetentionPeriods()


@dataclass(frozen=True, slots=True)
class ArchivedTask:
    """How much of a task is recorded."""

    id: bytes
    rounds: int
    """All rounds with lower numbers are recorded."""
    is_finished: bool
    since_ms: Millis
    """Time of the chain when it was last recorded."""


@dataclass(frozen=True, slots=True, order=True)
class ArchivedBlob:
    """Why a blob is kept. The lowest one gives way first."""

    role: BlobRole
    since_ms: Millis
    until_ms: Millis | None = field(compare=False)
    """None: for ever."""

    def is_over(self, now_ms: int) -> bool:
        return self.until_ms is not None and self.until_ms < now_ms


class BlobArchive:
    """The tasks that have used each blob, and the blobs that are kept only for this reason.

    Only one thread may use it at a time. All methods raise Unavailable(`storage_failed`) if the
    disk fails.
    """

    def __init__(self, path: Path, periods: RetentionPeriods) -> None:
        """Raises Corrupt(`pins_corrupt`)."""
        self._periods = periods
        self._held: dict[Cid, tuple[ArchivedBlob, int]] = {}
        """With their sizes."""
        self.bytes_held = 0
        try:
            self._database = sqlite3.connect(path, check_same_thread=False)
            self._database.executescript(_TABLES)
            (verdict,) = self._database.execute("PRAGMA quick_check").fetchone()
        except sqlite3.DatabaseError as error:
            verdict = error
        if verdict != "ok":
            raise Corrupt("pins_corrupt", f"{path} is damaged: {verdict}")

    def close(self) -> None:
        self._database.close()

    def find_task(self, id: bytes) -> ArchivedTask | None:
        with self._transaction() as database:
            row = database.execute("SELECT * FROM tasks WHERE id = ?", (id,)).fetchone()
        return None if row is None else ArchivedTask(id, row[1], bool(row[2]), row[3])

    def record(self, task: ArchivedTask, blobs: Mapping[BlobRole, Iterable[Cid]]) -> None:
        """Add blobs to a task. After a crash, all are recorded or none."""
        with self._transaction() as database:
            progress = (task.id, task.rounds, task.is_finished, task.since_ms)
            database.execute("INSERT OR REPLACE INTO tasks VALUES (?, ?, ?, ?)", progress)
            uses = [(cid, task.id, role) for role, cids in blobs.items() for cid in cids]
            database.executemany("INSERT OR IGNORE INTO uses VALUES (?, ?, ?)", uses)

    def holds(self, cid: Cid) -> bool:
        return cid in self._held

    def enter(self, sizes: Mapping[Cid, int]) -> None:
        """Hold those of these blobs that a task has used, or read again why they are held."""
        for cid, size in sizes.items():
            if (entry := self._find(cid)) is not None:
                self.leave(cid)
                self._held[cid] = entry, size
                self.bytes_held += size

    def leave(self, cid: Cid) -> None:
        """The blob is pinned again, or gone."""
        if cid in self._held:
            self.bytes_held -= self._held.pop(cid)[1]

    def expired(self, now_ms: int) -> list[Cid]:
        return [cid for cid, (entry, _) in self._held.items() if entry.is_over(now_ms)]

    def oldest(self, size: int) -> dict[Cid, BlobRole]:
        """The blobs that give way first, of at least this total size if there are enough."""
        chosen = {}
        for cid in sorted(self._held, key=self._held.__getitem__) if size > 0 else ():
            entry, freed = self._held[cid]
            chosen[cid] = entry.role
            if (size := size - freed) <= 0:
                break
        return chosen

    def present(self, cid: Cid, ends: Sequence[Millis | None]) -> BlobRetention:
        """For a blob in the store. ends: until when it is kept for other reasons."""
        entry = self._find(cid)
        if entry is None:
            return BlobRetention(cid, BlobRole.OTHER, True, _latest(ends), None, False)
        return BlobRetention(cid, entry.role, True, _latest([*ends, entry.until_ms]), None, False)

    def absent(self, cid: Cid) -> BlobRetention:
        """For a blob that is not in the store."""
        entry = self._find(cid)
        with self._transaction() as database:
            ask = "SELECT deleted_ms, gave_way FROM deletions WHERE cid = ?"
            deleted_ms, gave_way = database.execute(ask, (cid,)).fetchone() or (None, False)
        role = BlobRole.OTHER if entry is None else entry.role
        return BlobRetention(cid, role, False, None, deleted_ms, bool(gave_way))

    def _find(self, cid: Cid) -> ArchivedBlob | None:
        """None if no task has used the blob."""
        with self._transaction() as database:
            uses: dict[int, int] = dict(
                database.execute(
                    "SELECT role, max(since_ms) FROM uses JOIN tasks ON task = id"
                    " WHERE cid = ? GROUP BY role",
                    (cid,),
                )
            )
        if not uses:
            return None
        ends = [self._end_of(BlobRole(role), since_ms) for role, since_ms in uses.items()]
        return ArchivedBlob(BlobRole(max(uses)), Millis(max(uses.values())), _latest(ends))

    def note_deleted(self, cids: Iterable[Cid], *, gave_way: bool) -> None:
        now_ms = time.time_ns() // 10**6
        with self._transaction() as database:
            rows = [(cid, now_ms, gave_way) for cid in cids]
            database.executemany("INSERT OR REPLACE INTO deletions VALUES (?, ?, ?)", rows)

    def _end_of(self, role: BlobRole, since_ms: int) -> Millis | None:
        period_ms = self._periods.models_ms if role is BlobRole.MODEL else self._periods.rounds_ms
        return None if period_ms is None else Millis(since_ms + period_ms)

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            with self._database:
                yield self._database
        except sqlite3.Error as error:
            message = f"cannot write or read the list of models and rounds: {error}"
            raise Unavailable("storage_failed", message) from error


def describe_retention(blob: BlobRetention) -> str:
    """Until when a node keeps a blob, or what became of it, for people."""
    if blob.is_held:
        return "for ever" if blob.until_ms is None else f"until {_date(blob.until_ms)}"
    if blob.deleted_ms is None:
        return "not on this node"
    if blob.gave_way:
        return f"deleted on {_date(blob.deleted_ms)}, because the node had no more space"
    setting = "keep_models_days" if blob.role is BlobRole.MODEL else "keep_rounds_days"
    return f"deleted on {_date(blob.deleted_ms)}, when its time was over (store.{setting})"


def describe_period(period_ms: int | None) -> str:
    if period_ms is None:
        return "for ever"
    return "for 1 day" if period_ms == DAY_MS else f"for {period_ms / DAY_MS:.5g} days"


def _latest(ends: Sequence[Millis | None]) -> Millis | None:
    """None means never. A blob without any end is never deleted either."""
    return None if None in ends else max((end for end in ends if end is not None), default=None)


def _date(time_ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(time_ms // 1000))
