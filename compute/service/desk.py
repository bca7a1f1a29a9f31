"""Takes and prices jobs, tells their state, and cancels them."""

import json
import logging
import secrets
import time
from contextlib import suppress
from dataclasses import replace
from typing import Final

import trio

from compute.batch.api import read_record
from compute.service.book import BookedJob, JobBook
from compute.service.confidential import STILL_SHARED, choose_confidential, describe_readers
from compute.service.course import UNFETCHED, JobMeans, ServedJob, needs_salvage
from compute.service.faults import describe_fault
from compute.service.inputs import find_input, store_input
from compute.service.models import ServedModels, short_name
from compute.service.readings import JobReadings
from compute.service.rows import read_page, reword_inline
from compute.service.trainings import read_options
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.sdk import Client
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.types.node_jobs import (
    INPUT,
    OUTPUT,
    DeskQuestion,
    GetJobResults,
    JobAnswer,
    JobFault,
    JobResults,
    JobTicket,
    ListNodeJobs,
    NodeJobs,
    NodeJobState,
    NodeJobTask,
    QuotedJob,
    QuoteRows,
    RowRange,
    RunRows,
)
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Hash

OPEN_JOBS_MAX: Final = 256
RUNNING_JOBS_MAX: Final = 8
"""The others wait for their turn."""
LARGE_JOBS_MAX: Final = 2
"""Among those that run."""
CANCEL_WAIT_MS: Final = 10_000
QUOTE_WAIT_MS: Final = 20_000
QUOTE_KEPT_S: Final = 600
"""How long a price waits for the caller that has asked for it."""
SALVAGE_PAUSE_S: Final = 60
"""Between two attempts to save the rows of a job that has ended."""

log = logging.getLogger(__name__)


class JobDesk:
    def __init__(
        self,
        client: Client,
        key: KeyPair,
        book: JobBook,
        disk: JobDisk,
        allowed: AllowedBases,
        nursery: trio.Nursery,
        is_confidential: bool = True,
    ) -> None:
        """The open jobs of the book go on in `nursery`."""
        self._client, self._book, self._nursery = client, book, nursery
        self.is_confidential = is_confidential
        """The default for new jobs."""
        models = ServedModels(client, allowed, book.root)
        turns = trio.CapacityLimiter(RUNNING_JOBS_MAX), trio.CapacityLimiter(LARGE_JOBS_MAX)
        self.means = JobMeans(client, key, book, disk, models, *turns, JobReadings(book))
        self.taking = trio.Lock()
        """Held from `require_room` to `add`."""
        self._open: dict[Hash, ServedJob] = {}
        self._quotes: dict[Hash, BookedJob] = {}
        """By the hash of the call, until their end is told."""
        self._paused: set[Hash] = set()
        for id in book.recover():
            self._begin(id, is_resumed=True)

    async def answer(self, question: DeskQuestion) -> JobAnswer:
        try:
            match question:
                case RunRows():
                    return JobTicket((await self._take(question, is_quote=False)).id)
                case QuoteRows(asked):
                    return await self._quote(asked)
                case ListNodeJobs():
                    return self._list(question)
                case GetJobResults():
                    return await self._tell(question)
                case JobTicket(id):
                    self.cancel(id)
                    return await self._tell(GetJobResults(id, CANCEL_WAIT_MS, limit=0))
        except Exception as error:  # noqa: BLE001
            # Boundary: one call must not end the jobs of others.
            return describe_fault(error)

    def require_room(self, owner: str = "", *, is_free: bool = False) -> None:
        """For one more job. Raises Invalid(`jobs_limit_reached`), Unavailable(`overloaded`)."""
        if len(self._open) >= OPEN_JOBS_MAX:
            raise Unavailable("overloaded", f"{OPEN_JOBS_MAX} jobs are open; try again later")
        self._book.require_room(0 if is_free else 1, owner)

    def add(self, job: BookedJob, name: Hash | None = None) -> None:
        """Book and begin a job, after `store_input`. name: for `JobBook.find_request`."""
        self._book.add(replace(job, created_s=int(time.time())), name)
        self._begin(job.id, is_resumed=False)

    def cancel(self, id: Hash) -> None:
        if id in self._open:
            self._open[id].cancel()
        elif (self._book.folder(id) / INPUT).exists() and UNFETCHED in self._book.get(id).notes:
            self._begin(id, is_resumed=False)

    async def wait(self, id: Hash, timeout_ms: float) -> None:
        """Wait for the end of a job. Raises Invalid(`unknown_job`).

        AIOS 0.13.1, or a full disk, may have left its finished rows in the journal. They are saved.
        """
        is_idle = id not in self._open and id not in self._paused
        if is_idle and needs_salvage(self._book, self._book.get(id)):
            self._begin(id, is_resumed=False)
            timeout_ms = max(timeout_ms, CANCEL_WAIT_MS)
        if id in self._open:
            with trio.move_on_after(timeout_ms / 1000):
                await self._open[id].ended.wait()

    async def _take(self, asked: RunRows, *, is_quote: bool) -> BookedJob:
        """Raises Invalid: `request_id_reused`, `jobs_limit_reached`; Unavailable(`overloaded`)."""

        def find_earlier() -> BookedJob | None:
            if is_quote:
                return self._quotes.get(request)
            if (job := self._book.find_request(name) if name else None) and job.request != request:
                why = f"job {job.id.hex()} has this request_id, and other parameters"
                raise Invalid("request_id_reused", f"{why}; choose a new one")
            return job

        request = sha256(schema.encode(asked))
        name = sha256(b"job.run " + asked.request_id.encode()) if asked.request_id else None
        if earlier := find_earlier():
            return earlier
        job = replace(await self._resolve(asked, request), is_quote=is_quote)
        async with self.taking:
            if earlier := find_earlier():
                return earlier
            self.require_room(is_free=is_quote)
            content = await find_input(self._client, self._book.root, asked)
            await store_input(self.means.disk, self._book.folder(job.id), content)
            self.add(job, name)
            if is_quote:
                self._quotes[request] = job
        return job

    async def _resolve(self, asked: RunRows, request: Hash) -> BookedJob:
        model, options, is_training = "", None, asked.task is NodeJobTask.TRAIN
        choice = choose_confidential(json.loads(asked.confidential), self.is_confidential)
        notes = [describe_readers(choice, is_training=is_training)]
        if choice and asked.file and await self._client.has_blob(asked.file):
            notes.append(STILL_SHARED)
        if not is_training:
            model = await self.means.models.resolve(asked.model, notes.append)
        elif (options := read_options(asked.options)).base:
            options = replace(options, base=self.means.models.resolve_base(options.base))
        # Nobody can guess the id, so whoever has it may be told the batch.
        id = Hash(secrets.token_bytes(32))
        job = BookedJob(
            id, request, asked.task, model, asked.text, tuple(notes), confidential=choice
        )
        return replace(job, is_inline=asked.file is None, options=options, max_cost=asked.max_cost)

    async def _quote(self, asked: RunRows) -> QuotedJob | JobFault:
        job = await self._take(replace(asked, request_id=None), is_quote=True)
        if served := self._open.get(job.id):
            with trio.move_on_after(QUOTE_WAIT_MS / 1000):
                await served.ended.wait()
            job = served.outcome or self._book.get(job.id)
        shown = reword_inline(self._show(job)) if job.is_inline else self._show(job)
        if job.state.is_open:
            return QuotedJob(None, shown.progress, shown.notes)
        self._drop_quote(job)
        return job.error or QuotedJob(job.quote, shown.progress, shown.notes)

    def _drop_quote(self, job: BookedJob) -> None:
        if self._quotes.get(job.request) == job:
            del self._quotes[job.request]

    def _begin(self, id: Hash, *, is_resumed: bool) -> None:
        self._open[id] = ServedJob(self.means, id, is_resumed=is_resumed)
        self._nursery.start_soon(self._follow, id)

    async def _follow(self, id: Hash) -> None:
        await self._open[id].run()
        job = require(self._open.pop(id).outcome, "it has ended")
        if job.is_quote:
            self._book.forget(id)
            self._quotes[job.request] = job
            await trio.sleep(QUOTE_KEPT_S)
            return self._drop_quote(job)
        log.info("job=%s %s cost=%d", id.hex(), job.state.name.lower(), job.cost)
        if needs_salvage(self._book, job):
            self._paused.add(id)
            await trio.sleep(SALVAGE_PAUSE_S)
            self._paused.remove(id)

    def _list(self, asked: ListNodeJobs) -> NodeJobs:
        jobs = self._book.list_newest(asked.before, asked.is_open, asked.limit + 1)
        page = tuple(replace(self._show(job), notes=(), missing=()) for job in jobs[: asked.limit])
        return NodeJobs(page, page[-1].id if len(jobs) > len(page) else None)

    async def _tell(self, asked: GetJobResults) -> JobResults:
        await self.wait(asked.id, asked.timeout_ms)
        job = self._book.get(asked.id)
        results = self._show(job)
        if job.has_rows and asked.offset < job.progress.total and asked.limit:
            folder = self._book.folder(job.id)
            rows = await trio.to_thread.run_sync(read_page, folder, asked.offset, asked.limit)
            end = asked.offset + len(rows)
            results = replace(results, rows=rows, next=end if end < job.progress.total else None)
        return reword_inline(results) if job.is_inline else results

    def _show(self, job: BookedJob) -> JobResults:
        """All but its rows."""
        shown = JobResults(
            *(job.id, job.state, job.progress, job.cost, job.error, job.notes),
            trials=job.trials,
            task=job.task,
            model=short_name((job.options.base or "") if job.options else job.model),
            created_s=job.created_s,
            batch=job.batch or self._find_old_batch(job),
            quote=job.quote,
            confidential=job.confidential is not None,
        )
        if job.saved:
            return replace(shown, missing_rows=job.saved.missing_rows, missing=job.saved.missing)
        if job.id in self._open and job.state is not NodeJobState.DONE:
            state = job.state if job.state.is_open else NodeJobState.CANCELLING
            return replace(shown, state=state, progress=self._open[job.id].phase.show(job.progress))
        if (total := job.progress.total) and not (job.has_rows or job.options):
            return replace(shown, missing_rows=total, missing=(RowRange(1, total),))
        return shown

    def _find_old_batch(self, job: BookedJob) -> Hash | None:
        """AIOS 0.13.1 has noted it only in the record."""
        if job.created_s is None and job.has_rows:
            with suppress(Invalid):
                parts = read_record(self._book.folder(job.id) / OUTPUT).parts
                return parts[0].job if parts else None
        return None
