"""Takes jobs, tells their state, and cancels them."""

import logging
import secrets
from dataclasses import replace
from typing import Final

import trio

from compute.service.book import BookedJob, JobBook
from compute.service.course import JobMeans, ServedJob, describe_fault
from compute.service.models import ServedModels
from compute.service.readings import JobReadings
from compute.service.rows import INPUT_BYTES_MAX, read_page, reword_inline, spell_rows
from compute.service.trainings import read_options
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.sdk import Client
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.types.node_jobs import (
    INPUT,
    GetJobResults,
    JobAnswer,
    JobResults,
    JobTicket,
    NodeJobState,
    NodeJobTask,
    RunRows,
)
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Hash

OPEN_JOBS_MAX: Final = 256
RUNNING_JOBS_MAX: Final = 8
"""The others wait for their turn."""
CANCEL_WAIT_MS: Final = 10_000

log = logging.getLogger(__name__)


class JobDesk:
    def __init__(
        self,
        client: Client,
        key: KeyPair,
        book: JobBook,
        allowed: AllowedBases,
        nursery: trio.Nursery,
    ) -> None:
        """The open jobs of the book go on in `nursery`."""
        self._client, self._book, self._nursery = client, book, nursery
        models = ServedModels(client, allowed, book.root)
        turns = trio.CapacityLimiter(RUNNING_JOBS_MAX)
        self.means = JobMeans(client, key, book, models, turns, JobReadings(book))
        self.taking = trio.Lock()
        """Held from `require_room` to `add`."""
        self._open: dict[Hash, ServedJob] = {}
        for id in book.recover():
            self._begin(id, is_resumed=True)

    async def answer(self, question: RunRows | GetJobResults | JobTicket) -> JobAnswer:
        try:
            match question:
                case RunRows():
                    async with self.taking:
                        return JobTicket(await self._take(question))
                case GetJobResults():
                    return await self._tell(question)
                case JobTicket(id):
                    self.cancel(id)
                    return await self._tell(GetJobResults(id, CANCEL_WAIT_MS, limit=0))
        except Exception as error:  # noqa: BLE001
            # Boundary: one call must not end the jobs of others.
            return describe_fault(error)

    def require_room(self, owner: str = "") -> None:
        """For one more job. Raises Invalid(`jobs_limit_reached`), Unavailable(`overloaded`)."""
        if len(self._open) >= OPEN_JOBS_MAX:
            raise Unavailable("overloaded", f"{OPEN_JOBS_MAX} jobs are open; try again later")
        self._book.require_room(1, owner)

    def add(self, job: BookedJob) -> None:
        """Book and begin a job, after `store_input`."""
        self._book.add(job)
        self._begin(job.id, is_resumed=False)

    def cancel(self, id: Hash) -> None:
        if id in self._open:
            self._open[id].cancel()

    async def _take(self, asked: RunRows) -> Hash:
        """Raises Invalid: `request_id_reused`, `jobs_limit_reached`; Unavailable(`overloaded`)."""
        id = sha256(b"job.run " + (asked.request_id or secrets.token_hex(32)).encode())
        request = sha256(schema.encode(asked))
        if (earlier := self._book.find(id)) is not None:
            if earlier.request != request:
                why = f"job {id.hex()} has this request_id, and other parameters; choose a new one"
                raise Invalid("request_id_reused", why)
            return id
        self.require_room()
        notes: list[str] = []
        model, options = "", None
        if asked.task is not NodeJobTask.TRAIN:
            model = await self.means.models.resolve(asked.model, notes.append)
        elif (options := read_options(asked.options)).base:
            options = replace(options, base=self.means.models.resolve_base(options.base))
        await trio.to_thread.run_sync(self.store_input, id, await self._read_input(asked))
        job = BookedJob(id, request, asked.task, model, asked.text, tuple(notes))
        self.add(replace(job, is_inline=asked.file is None, options=options))
        return id

    async def _read_input(self, asked: RunRows) -> bytes:
        """Raises Invalid: `data_file_missing`, `job_too_large`, and as `spell_rows`."""
        if asked.file is None:
            return spell_rows(asked)
        if not await self._client.has_blob(asked.file):
            raise Invalid("data_file_missing", "this node has no such file; send it to PUT /blob")
        if (await self._client.blobs.size(asked.file) or 0) > INPUT_BYTES_MAX:
            raise Invalid("job_too_large", f"the file may have {INPUT_BYTES_MAX >> 20} MiB")
        return await self._client.get_blob(asked.file, INPUT_BYTES_MAX)

    def store_input(self, id: Hash, content: bytes) -> None:
        self._book.folder(id).mkdir(exist_ok=True)
        replace_file(self._book.folder(id) / INPUT, content)
        sync_folder(self._book.root)

    def _begin(self, id: Hash, *, is_resumed: bool) -> None:
        async def follow() -> None:
            await self._open[id].run()
            del self._open[id]
            job = self._book.get(id)
            log.info("job=%s %s cost=%d", id.hex(), job.state.name.lower(), job.cost)

        self._open[id] = ServedJob(self.means, id, is_resumed=is_resumed)
        self._nursery.start_soon(follow)

    async def _tell(self, asked: GetJobResults) -> JobResults:
        if asked.id in self._open:
            with trio.move_on_after(asked.timeout_ms / 1000):
                await self._open[asked.id].ended.wait()
        job = self._book.get(asked.id)
        results = JobResults(job.id, job.state, job.progress, job.cost, job.error, job.notes)
        if job.options is not None:
            return replace(results, trials=job.trials)
        has_rows = job.state is NodeJobState.DONE and asked.offset < job.progress.total
        if has_rows and asked.limit:
            folder = self._book.folder(job.id)
            rows = await trio.to_thread.run_sync(read_page, folder, asked.offset, asked.limit)
            end = asked.offset + len(rows)
            results = replace(results, rows=rows, next=end if end < job.progress.total else None)
        return reword_inline(results) if job.is_inline else results
