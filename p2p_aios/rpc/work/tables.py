"""The database of the work index: encoded records, and the columns by which they are found.

It is SQLite, because a commit to its write-ahead log needs no fsync. So a client that asks after
each block does not disturb the disk of the node.
"""

import sqlite3
from pathlib import Path
from typing import Any, Final, TypeVar

from p2p_aios.codec import schema
from p2p_aios.rpc.accounts.index import NO_BLOCKS, Coverage
from p2p_aios.types.compute import JobId, JobKind
from p2p_aios.types.views import LISTING_MAX
from p2p_aios.types.work_history import (
    AttemptState,
    BatchShare,
    BatchTotals,
    JobCourse,
    WorkerTotals,
)
from p2p_aios.units import ZERO_HASH, Address, Hash, Height

FILE: Final = "work-2.sqlite"
"""Raise the number when stored records no longer mean the same. Nodes then count again."""
_SCHEMA: Final = """
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
CREATE TABLE IF NOT EXISTS coverage (id INTEGER PRIMARY KEY, record);
CREATE TABLE IF NOT EXISTS workers (address PRIMARY KEY, record);
CREATE TABLE IF NOT EXISTS batches (id PRIMARY KEY, identity, submitter, record);
CREATE INDEX IF NOT EXISTS batches_by_identity ON batches (identity, submitter);
CREATE TABLE IF NOT EXISTS shares (batch, worker, record, PRIMARY KEY (batch, worker));
CREATE INDEX IF NOT EXISTS shares_by_worker ON shares (worker);
CREATE TABLE IF NOT EXISTS jobs (
    number INTEGER PRIMARY KEY, id UNIQUE, batch, paid_part, holder, deadline, record
);
CREATE INDEX IF NOT EXISTS jobs_by_part ON jobs (batch, paid_part) WHERE paid_part IS NOT NULL;
CREATE INDEX IF NOT EXISTS jobs_by_holder ON jobs (holder) WHERE holder IS NOT NULL;
CREATE INDEX IF NOT EXISTS jobs_by_deadline ON jobs (deadline) WHERE deadline IS NOT NULL;
CREATE INDEX IF NOT EXISTS whole_jobs ON jobs (number) WHERE nullif(batch, id) IS NULL;
CREATE TABLE IF NOT EXISTS lists (list, number INTEGER, PRIMARY KEY (list, number)) WITHOUT ROWID;
"""
ALL_JOBS: Final = b""
"""The name of a list of jobs. The others are named by a worker's address or a batch's id."""
_AFTER_ALL: Final = 2**63 - 1
_BY_BATCH: Final = """
jobs WHERE number IN (
    SELECT * FROM (
        SELECT number FROM jobs CROSS JOIN lists USING (number)
        WHERE nullif(batch, id) IS NULL AND list = ? AND number < ?
            AND number >= (SELECT min(number) FROM lists WHERE list = ?)
        ORDER BY number DESC LIMIT ?
    )
    UNION SELECT number FROM shares JOIN jobs ON id = shares.batch WHERE worker = ? AND number < ?
) ORDER BY number DESC LIMIT ?
"""
"""It reads no later part of a batch. `shares` adds the batches that another worker has begun."""

T = TypeVar("T")


class WorkTables:
    """For one thread at a time. All methods raise sqlite3.Error, and Invalid for a bad record."""

    def __init__(self, folder: Path) -> None:
        self._database = sqlite3.connect(folder / FILE, timeout=0, check_same_thread=False)
        try:
            self._database.executescript(_SCHEMA)
        except sqlite3.Error:
            self.close()
            raise

    def close(self) -> None:
        """What was not committed is dropped."""
        self._database.close()

    def coverage(self) -> Coverage:
        return self._one(Coverage, "coverage") or NO_BLOCKS

    def commit(self, coverage: Coverage) -> None:
        self._run("REPLACE INTO coverage VALUES (1, ?)", schema.encode(coverage))
        self._database.commit()

    def addresses(self) -> set[Address]:
        return {address for (address,) in self._run("SELECT address FROM workers")}

    def worker(self, address: Address) -> WorkerTotals:
        totals = self._one(WorkerTotals, "workers WHERE address = ?", address)
        return totals or WorkerTotals(address)

    def put_worker(self, totals: WorkerTotals) -> None:
        self._run("REPLACE INTO workers VALUES (?, ?)", totals.address, schema.encode(totals))

    def job(self, id: JobId) -> JobCourse | None:
        return self._one(JobCourse, "jobs WHERE id = ?", id)

    def overdue(self, height: Height) -> list[JobCourse]:
        """The running jobs whose deadline was before this block."""
        return self._all(JobCourse, "jobs WHERE deadline < ?", height)

    def held_by(self, worker: Address) -> list[JobCourse]:
        """Its running and delivered jobs."""
        return self._all(JobCourse, "jobs WHERE holder = ?", worker)

    def listed(self, name: bytes, before: JobId | None, limit: int) -> list[JobCourse]:
        """A page of a list, newest first. It is empty if `before` is unknown."""
        end = _AFTER_ALL if before is None else self._number_of(before)
        page = "WHERE list = ? AND lists.number < ? ORDER BY lists.number DESC LIMIT ?"
        return self._all(JobCourse, f"lists JOIN jobs USING (number) {page}", name, end, limit)

    def listed_by_batch(self, name: bytes, before: JobId | None, limit: int) -> list[JobCourse]:
        """As `listed`, but the first job of a batch stands for all its parts."""
        end = _AFTER_ALL if before is None else self._number_of(before)
        return self._all(JobCourse, _BY_BATCH, name, end, name, limit, name, end, limit)

    def put_job(self, job: JobCourse) -> None:
        """Standing work is in no list, and is kept only while it is open."""
        is_standing = job.kind is JobKind.STANDING
        if is_standing and job.closed_ms is not None:
            self._run("DELETE FROM jobs WHERE id = ?", job.id)
            return
        last, part = job.attempts[-1] if job.attempts else None, job.part
        number = self._run(
            "REPLACE INTO jobs VALUES (?, ?, ?, ?, ?, ?, ?)",
            self._number_of(job.id),
            job.id,
            part.batch if part else None,
            part.number if part and last and last.state is AttemptState.PAID else None,
            last.worker if last and last.ended_ms is None else None,
            last.deadline if last and last.state is AttemptState.RUNNING else None,
            schema.encode(job),
        ).lastrowid
        trainers = job.training.workers if job.training else ()
        for name in (ALL_JOBS, last and last.worker, part and part.batch, *trainers):
            if name is not None and not is_standing:
                self._run("INSERT OR IGNORE INTO lists VALUES (?, ?)", name, number)

    def batch(self, id: JobId) -> BatchTotals | None:
        return self._one(BatchTotals, "batches WHERE id = ?", id)

    def find_batch(self, start: bytes) -> BatchTotals | None:
        """By the first bytes of one of its jobs, or of the identity that its parts name."""
        ends = start, start.ljust(len(ZERO_HASH), b"\xff")
        job = self._one(JobCourse, "jobs WHERE id BETWEEN ? AND ?", *ends)
        if job is not None:
            return self.batch(job.part.batch) if job.part else None
        latest = "batches WHERE identity BETWEEN ? AND ? ORDER BY rowid DESC"
        return self._one(BatchTotals, latest, *ends)

    def latest_batch(self, identity: Hash, submitter: Address) -> BatchTotals | None:
        latest = "batches WHERE identity = ? AND submitter = ? ORDER BY rowid DESC"
        return self._one(BatchTotals, latest, identity, submitter)

    def is_paid(self, batch: JobId, part: int) -> bool:
        return bool(self._one(JobCourse, "jobs WHERE batch = ? AND paid_part = ?", batch, part))

    def add_batch(self, identity: Hash, batch: BatchTotals) -> None:
        values = batch.id, identity, batch.submitter, schema.encode(batch)
        self._run("INSERT INTO batches VALUES (?, ?, ?, ?)", *values)

    def put_batch(self, batch: BatchTotals) -> None:
        self._run("UPDATE batches SET record = ? WHERE id = ?", schema.encode(batch), batch.id)

    def shares(self, batch: JobId) -> list[BatchShare]:
        by_worker = "shares WHERE batch = ? ORDER BY worker LIMIT ?"
        return self._all(BatchShare, by_worker, batch, LISTING_MAX)

    def count_workers(self, batch: JobId) -> int:
        return int(self._run("SELECT count(*) FROM shares WHERE batch = ?", batch).fetchone()[0])

    def share(self, batch: JobId, worker: Address) -> BatchShare:
        share = self._one(BatchShare, "shares WHERE batch = ? AND worker = ?", batch, worker)
        return share or BatchShare(worker)

    def put_share(self, batch: JobId, share: BatchShare) -> None:
        self._run("REPLACE INTO shares VALUES (?, ?, ?)", batch, share.worker, schema.encode(share))

    def _number_of(self, job: JobId) -> int | None:
        row = self._run("SELECT number FROM jobs WHERE id = ?", job).fetchone()
        return None if row is None else int(row[0])

    def _one(self, kind: type[T], source: str, *values: Any) -> T | None:
        return next(iter(self._all(kind, f"{source} LIMIT 1", *values)), None)

    def _all(self, kind: type[T], source: str, *values: Any) -> list[T]:
        rows = self._run(f"SELECT record FROM {source}", *values).fetchall()
        return [schema.decode(kind, record) for (record,) in rows]

    def _run(self, statement: str, *values: Any) -> sqlite3.Cursor:
        return self._database.execute(statement, values)


def delete_tables(folder: Path) -> None:
    """Raises OSError."""
    for file in folder.glob("work-*"):
        file.unlink()
