"""Makes a job of each batch, and lets the batch follow it until the files of results are there."""

import logging
import math
import re
import secrets
import time
from collections import defaultdict
from pathlib import Path
from typing import Final

import trio

from compute.answers.skills import Json, canonical, malformed
from compute.batch.api import ENDPOINTS, check_requests
from compute.service.batch_api.results import DRAFTS, list_unfinished, split_results
from compute.service.batch_api.shelf import KEPT_S, BatchShelf
from compute.service.book import BookedJob
from compute.service.confidential import choose_confidential, describe_readers
from compute.service.course import needs_salvage
from compute.service.desk import JobDesk
from compute.service.faults import describe_fault
from compute.service.inputs import store_input
from compute.service.rows import check_format, find_output
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.batch_api import BATCH_PREFIX
from p2p_aios.types.node_jobs import INPUT, JobFault, JsonValue, NodeJobState, NodeJobTask
from p2p_aios.units import Hash

KEY_OPEN_BATCHES_MAX: Final = 32
WINDOW_S: Final = 24 * 3600
FOLLOW_S: Final = 0.5
RETRY_S: Final = 60.0
_STATUS: Final = {
    NodeJobState.PREPARING: "validating",
    NodeJobState.RUNNING: "in_progress",
    NodeJobState.CANCELLING: "cancelling",
    NodeJobState.DONE: "finalizing",
    NodeJobState.CANCELLED: "cancelled",
    NodeJobState.FAILED: "failed",
}
_ENDED_EARLY: Final = ("cancelled", "failed", "expired")
_STOPPED: Final = ("cancelling", *_ENDED_EARLY)
_TIMED: Final = ("in_progress", "finalizing", "completed", *_STOPPED)
_OPERATORS_MODEL: Final = re.compile("/.*|[0-9a-f]{64}")
"""`job.run` also takes the whole path of a listed folder, and the id of a training."""

log = logging.getLogger(__name__)


class KeyBatches:
    def __init__(self, desk: JobDesk, shelf: BatchShelf, nursery: trio.Nursery) -> None:
        """The open batches of the shelf go on in `nursery`."""
        self._desk, self._shelf, self._nursery = desk, shelf, nursery
        self._book, self._models = desk.means.book, desk.means.models
        self._creating = defaultdict[str, trio.Lock](trio.Lock)
        """One for each owner, because a large file takes seconds to check."""
        for owner, batch in shelf.open_batches():
            if self._book.find(_job_of(batch["id"])) is None:
                shelf.forget(batch["id"])  # A crash came before its job, and before its answer.
            else:
                nursery.start_soon(self._follow, owner, batch["id"])

    async def create(self, owner: str, order: Json, is_retry: bool) -> Json:
        """OpenAI's clients repeat a request without an idempotency key. So the same order gives
        the same batch, unless that was stopped, and the user asks again."""
        choice = choose_confidential(order.get("confidential"), self._desk.is_confidential)
        async with self._creating[owner]:
            for batch in self._shelf.entries(owner, "batch"):
                is_same = all(
                    batch.get(name) == order.get(name) for name in (*order, "confidential")
                )
                if is_same and (is_retry or batch["status"] not in _STOPPED):
                    return batch
            return await self._take(owner, order, choice)

    async def retrieve(self, owner: str, id: str) -> Json:
        """A batch that has ended without its finished rows gets them now. Raises as `cancel`."""
        if self._lacks_rows(self._shelf.get(owner, "batch", id)):
            async with self._creating[owner]:
                await self._desk.wait(_job_of(id), math.inf)
                batch = self._shelf.get(owner, "batch", id)
                if self._lacks_rows(batch) and self._book.get(_job_of(id)).is_salvaged:
                    await self._close(owner, batch)
        return self._shelf.get(owner, "batch", id)

    def _lacks_rows(self, batch: Json) -> bool:
        if batch["status"] not in _ENDED_EARLY or batch["output_file_id"] or batch["error_file_id"]:
            return False
        job = self._book.get(_job_of(batch["id"]))
        return bool(job.saved) or needs_salvage(self._book, job)

    def cancel(self, owner: str, id: str) -> Json:
        """A batch that has ended stays as it is. Raises Invalid(`unknown_job`)."""
        batch = self._shelf.get(owner, "batch", id)
        if not self._book.get(_job_of(id)).state.is_open:
            return batch
        self._desk.cancel(_job_of(id))
        return self._refresh(owner, id)

    async def _take(self, owner: str, order: Json, choice: JsonValue | None) -> Json:
        file = self._shelf.get(owner, "file", order["input_file_id"])
        if file["purpose"] != "batch":
            raise malformed("`input_file_id` must name a file with the purpose batch")
        self._require_room(owner, file["bytes"])
        path, endpoint = self._shelf.content(file["id"]), order["endpoint"]
        async with self._desk.means.readings.shared():
            name, total, content = await trio.to_thread.run_sync(_read_input, path, endpoint)
        if _OPERATORS_MODEL.fullmatch(name):
            raise Invalid("unknown_model", "`model` must be a name, not a path or the id of a job")
        notes = [describe_readers(choice)]
        model = await self._models.resolve(name, notes.append)
        id, task = Hash(secrets.token_bytes(32)), NodeJobTask[ENDPOINTS[endpoint].upper()]
        request = sha256(canonical(order))
        job = BookedJob(id, request, task, model, "", (*notes,), owner=owner, confidential=choice)
        batch = _with_job(_new_batch(id, order, name, total), job)
        async with self._desk.taking:
            self._require_room(owner, len(content))  # It may have been taken meanwhile.
            await store_input(self._desk.means.disk, self._book.folder(id), content)
            # The batch first: no job may spend that its owner cannot see.
            self._shelf.put(owner, batch, len(content))
            self._desk.add(job)
        self._nursery.start_soon(self._follow, owner, batch["id"])
        return batch

    def _require_room(self, owner: str, size: int) -> None:
        if sum(name == owner for name, _ in self._shelf.open_batches()) >= KEY_OPEN_BATCHES_MAX:
            why = f"an API key may have {KEY_OPEN_BATCHES_MAX} open batches; wait until one ends"
            raise Unavailable("rate_limited", why)
        self._desk.require_room(owner)
        self._shelf.require_room(owner, size)

    async def _follow(self, owner: str, id: str) -> None:
        while True:
            try:
                while self._book.get(_job_of(id)).state.is_open:
                    if time.time() >= self._refresh(owner, id)["expires_at"]:
                        self._desk.cancel(_job_of(id))
                    await trio.sleep(FOLLOW_S)
                batch = _with_job(self._shelf.get(owner, "batch", id), self._book.get(_job_of(id)))
                if batch["status"] == "finalizing":  # Any other end is told with its files.
                    self._shelf.update(batch)
                return await self._close(owner, batch)
            except Exception as error:  # noqa: BLE001
                # Boundary: results that are paid for must outlast a full disk.
                log.error("%s has to wait: %s", id, describe_fault(error).message)
            await trio.sleep(RETRY_S)

    def _refresh(self, owner: str, id: str) -> Json:
        before = self._shelf.get(owner, "batch", id)
        if (batch := _with_job(before, self._book.get(_job_of(id)))) != before:
            self._shelf.update(batch)
        return batch

    async def _close(self, owner: str, batch: Json) -> None:
        job = self._book.get(_job_of(batch["id"]))
        if job.state is NodeJobState.DONE:
            try:
                batch = _with_status(batch | await self._deliver(job, batch), "completed")
            except Invalid as fault:
                batch = _with_status(batch | _errors(describe_fault(fault)), "failed")
        else:
            batch["request_counts"]["completed"], batch["aios"]["notes"] = 0, list(job.notes)
            try:
                if job.saved or not (job.error or needs_salvage(self._book, job)):
                    batch |= await self._deliver(job, batch)
            except Invalid as fault:
                batch |= _errors(describe_fault(fault, self._book.folder(job.id)))
        size = sum(file.lstat().st_size for file in self._book.folder(job.id).glob("*"))
        self._shelf.put(owner, batch, size, int(time.time()) + KEPT_S)

    async def _deliver(self, job: BookedJob, batch: Json) -> Json:
        """Write the files of results. Returns the fields of the batch that tell of them."""
        folder, status = self._book.folder(job.id), batch["status"]
        if not (find_output(folder) if job.has_rows else folder / INPUT).exists():
            raise Invalid("job_expired", "the node no longer has the rows of this job")
        if job.has_rows:
            _, task = await self._models.open(ENDPOINTS[batch["endpoint"]], job.model)
            failed = await trio.to_thread.run_sync(split_results, folder, job, task, status)
        else:
            failed = await trio.to_thread.run_sync(list_unfinished, folder, status)
        total = batch["request_counts"]["total"]
        counts = {"total": total, "completed": total - failed, "failed": failed}
        fields: Json = {"request_counts": counts}
        for kind in DRAFTS:
            if (draft := folder / DRAFTS[kind]).exists() and draft.stat().st_size:
                name = f"{batch['id']}_{kind}.jsonl"
                id = f"file-{sha256(name.encode()).hex()[:32]}"  # the same after a crash
                self._shelf.add_file(job.owner, id, draft, name, "batch_output")
                fields[f"{kind}_file_id"] = id
        return fields


def _job_of(batch_id: str) -> Hash:
    return Hash(bytes.fromhex(batch_id.removeprefix(BATCH_PREFIX)))


def _read_input(path: Path, endpoint: str) -> tuple[str, int, bytes]:
    """The model, the number of requests, and the content. Raises as `check_requests`."""
    try:
        check_format(path, "it must be JSON Lines, with one request in each line")
        return *check_requests(path, endpoint), path.read_bytes()
    except Invalid as fault:
        raise Invalid(fault.code, fault.message.replace(str(path), "the input file")) from None


def _new_batch(job: Hash, order: Json, model: str, total: int) -> Json:
    now = int(time.time())
    return {
        "id": BATCH_PREFIX + job.hex(),
        "object": "batch",
        **order,
        "model": model,
        "status": "validating",
        "errors": None,
        "output_file_id": None,
        "error_file_id": None,
        "created_at": now,
        "expires_at": now + WINDOW_S,
        **{f"{status}_at": None for status in _TIMED},
        "request_counts": {"total": total, "completed": 0, "failed": 0},
    }


def _with_job(batch: Json, job: BookedJob) -> Json:
    """The batch with the present state of its job."""
    status = _STATUS[job.state]
    is_late = time.time() >= batch["expires_at"] and batch["cancelling_at"] is None
    if status == "cancelling" and (job.error or is_late):
        status = batch["status"]  # Its owner has not cancelled it, so it will fail or expire.
    elif status == "cancelled" and is_late:
        status = "expired"
    # The job counts texts, and a request may have several.
    done = job.progress.done * batch["request_counts"]["total"] // max(1, job.progress.total)
    changes = {
        "request_counts": batch["request_counts"] | {"completed": done},
        "aios": {
            "job": job.id.hex(),
            "cost": str(job.cost),
            "notes": list(job.notes),
            "confidential": job.confidential is not None,
        },
    }
    return _with_status(batch | changes | (_errors(job.error) if job.error else {}), status)


def _with_status(batch: Json, status: str) -> Json:
    if status == batch["status"]:
        return batch
    now = int(time.time())
    if status == "finalizing" and batch["in_progress_at"] is None:
        batch = batch | {"in_progress_at": now}
    return batch | {"status": status, f"{status}_at": now}


def _errors(fault: JobFault) -> Json:
    error = {"code": fault.code, "message": fault.message, "param": None, "line": None}
    return {"errors": {"object": "list", "data": [error]}}
