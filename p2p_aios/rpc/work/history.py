"""Keeps the work index up to date, and answers clients from it.

It counts many blocks at once, so an idle node hardly notices it. Before each answer, it counts the
blocks that are left.
"""

import logging
import sqlite3
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, TypeVar

import trio

from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.records import JOBS, WORKER_INDEX
from p2p_aios.ledger.state import State
from p2p_aios.rpc.accounts.blocks import load_block
from p2p_aios.rpc.accounts.index import Coverage
from p2p_aios.rpc.work.counting import WorkCounter
from p2p_aios.rpc.work.tables import ALL_JOBS, WorkTables, delete_tables
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.store.states import FinalizedState
from p2p_aios.types.compute import JobId
from p2p_aios.types.work_history import (
    BatchCourse,
    BatchTotals,
    CountedBlocks,
    JobCourses,
    ListedBatch,
    WorkTotals,
)
from p2p_aios.units import ZERO_HASH, Address, Height

BEHIND_BLOCKS_MAX: Final = 64
"""While nobody asks, the index falls behind by so many blocks."""
STEP_S_MAX: Final = 0.02
"""Processor time after which a step counts no further block."""
ANSWER_S_MAX: Final = 0.25
"""The same before an answer."""

T = TypeVar("T")
WorkReading = Callable[[WorkTables, State, CountedBlocks], T]

log = logging.getLogger(__name__)


class WorkHistory:
    """All reads raise Unavailable(`history_unready`)."""

    def __init__(
        self, folder: Path, snapshot: Callable[[], Snapshot], vocabulary: Vocabulary
    ) -> None:
        self._folder, self._snapshot, self._vocabulary = folder, snapshot, vocabulary
        self._tables: WorkTables | None = None
        self._workers: set[Address] = set()
        self._due = BEHIND_BLOCKS_MAX
        """The height at which it counts without being asked."""
        self._turn = trio.CapacityLimiter(1)

    async def keep_up(self, height: Height) -> bool:
        """Count for a moment, if the index is far behind this block. Returns whether it is near."""
        if height >= self._due:
            try:
                await self._read(lambda *_: None, STEP_S_MAX)
            except Unavailable:
                self._due = height + BEHIND_BLOCKS_MAX
        return height < self._due

    async def close(self) -> None:
        """The next use opens it again."""
        await trio.to_thread.run_sync(self._close, limiter=self._turn)

    async def totals(self, address: Address | None) -> WorkTotals:
        """Of one account, or of all registered workers."""

        def read(tables: WorkTables, state: State, blocks: CountedBlocks) -> WorkTotals:
            addresses = _registered(state) if address is None else [address]
            return WorkTotals(tuple(map(tables.worker, addresses)), blocks)

        return await self._read(read)

    async def jobs(self, name: bytes, before: JobId | None, limit: int) -> JobCourses:
        """As `WorkTables.listed`."""
        return await self._read(
            lambda tables, _, blocks: JobCourses(tuple(tables.listed(name, before, limit)), blocks)
        )

    async def jobs_by_batch(
        self, worker: Address | None, before: JobId | None, limit: int
    ) -> JobCourses:
        """List the jobs of all or of one worker, with one entry for each batch."""

        def read(tables: WorkTables, state: State, blocks: CountedBlocks) -> JobCourses:
            jobs = tables.listed_by_batch(worker or ALL_JOBS, before, limit)
            batches = (
                ListedBatch(
                    _named(totals, state),
                    tables.count_workers(job.id),
                    tables.share(job.id, worker) if worker else None,
                )
                for job in jobs
                if (totals := tables.batch(job.id))
            )
            return JobCourses(tuple(jobs), blocks, tuple(batches))

        return await self._read(read)

    async def batch(self, start: bytes) -> BatchCourse | None:
        """As `WorkTables.find_batch`."""

        def read(tables: WorkTables, state: State, blocks: CountedBlocks) -> BatchCourse | None:
            if (totals := tables.find_batch(start)) is None:
                return None
            return BatchCourse(_named(totals, state), tuple(tables.shares(totals.id)), blocks)

        return await self._read(read)

    async def _read(self, read: WorkReading[T], counting_s: float | None = None) -> T:
        counting_s = ANSWER_S_MAX if counting_s is None else counting_s
        return await trio.to_thread.run_sync(self._answer, read, counting_s, limiter=self._turn)

    def _answer(self, read: WorkReading[T], counting_s: float) -> T:
        try:
            with self._snapshot() as snapshot:
                state = State(FinalizedState(snapshot))
                tables = self._open(snapshot, state)
                return read(tables, state, self._count(tables, snapshot, state, counting_s))
        except (sqlite3.Error, Invalid, OSError) as fault:
            log.warning("the index of work cannot be used: %s", fault)
            self._close()
            # A full disk must not cost the sums of blocks that the node has dropped.
            if not isinstance(fault, (sqlite3.OperationalError, OSError)):
                with suppress(OSError):
                    delete_tables(self._folder)
            why = "the node is making its index of work; try again later"
            raise Unavailable("history_unready", why, Trait.AGAIN, Trait.ELSEWHERE) from None
        except BaseException:
            self._close()  # Half a block must not stay counted.
            raise

    def _open(self, snapshot: Snapshot, state: State) -> WorkTables:
        """Start again if the node's blocks do not continue the index, or reach further back."""
        if self._tables is None:
            self._tables = WorkTables(self._folder)
            self._workers = self._tables.addresses()
        covered, kept = self._tables.coverage(), Height(max(1, snapshot.first_outcome_height()))
        if covered.last < covered.first:
            is_usable = covered.first == kept
        else:
            is_ours = snapshot.find_block(covered.last_hash) == covered.last
            is_usable = is_ours and covered.first <= kept <= covered.last + 1
        if not is_usable:
            self._close()
            delete_tables(self._folder)
            self._tables, self._workers = WorkTables(self._folder), set()
            for worker in _registered(state) if kept > 1 else ():
                WorkCounter(self._tables, self._workers, state).enrol(worker)
            self._tables.commit(Coverage(kept, Height(kept - 1), ZERO_HASH))
        return self._tables

    def _count(
        self, tables: WorkTables, snapshot: Snapshot, state: State, counting_s: float
    ) -> CountedBlocks:
        counter, end_s = WorkCounter(tables, self._workers, state), time.thread_time() + counting_s
        covered, tip = tables.coverage(), snapshot.tip()
        last, latest = covered.last, Height(0) if tip is None else tip.height
        while last < latest:
            last = Height(last + 1)
            block = require(load_block(snapshot, last, self._vocabulary), "it has an outcome")
            counter.count(block)
            if last == latest or time.thread_time() >= end_s:
                tables.commit(Coverage(covered.first, last, block.hash))
                break
        self._due = last + BEHIND_BLOCKS_MAX
        return CountedBlocks(covered.first, last, latest)

    def _close(self) -> None:
        tables, self._tables, self._due = self._tables, None, BEHIND_BLOCKS_MAX
        if tables is not None:
            tables.close()


def _named(totals: BatchTotals, state: State) -> BatchTotals:
    """Add the engine and the name of the batch, which the index does not store."""
    part = part_of(state.require(JOBS, totals.id).order)
    return replace(totals, engine=part.spec.engine, batch=part.batch)


def _registered(state: State) -> list[Address]:
    return [place.address for place in state.require(WORKER_INDEX).places]
