"""The files of `job.run`: `PUT /job/file` takes an input, and `GET /job/{id}/{file}` gives one."""

import os
import re
import shutil
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from tempfile import mkdtemp
from typing import BinaryIO, Final

import trio
from starlette.requests import Request
from starlette.responses import FileResponse, Response

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.http.access import AccessControl, caller_of
from p2p_aios.rpc.http.bodies import JSON_TYPE, refuse
from p2p_aios.rpc.jsonrpc.dispatch import write_json
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.transfer.drafts import WRITE_BYTES, Draft, open_draft
from p2p_aios.system.files import sync_folder
from p2p_aios.system.job_disk import CLAIM, JobDisk
from p2p_aios.system.refusal import attempting
from p2p_aios.types.batch_api import BATCH_PREFIX, FILE_CONTENT, BatchApiAction, BatchApiCall
from p2p_aios.types.node_jobs import (
    DRAFT_PREFIX,
    ENDED,
    JOB_FILES,
    KEPT_DAYS,
    MODEL_ARCHIVE,
    PARTIAL_OUTPUT,
    UPLOAD_PREFIX,
)
from p2p_aios.types.views import BlobView
from p2p_aios.units import Cid

SILENCE_S_MAX: Final = 120
"""An upload may be slow, but one that has stopped must give its room back."""


async def take_job_file(service: Service, request: Request) -> Response:
    """Stream the body to the disk of the job service. The answer is that of `PUT /blob`."""
    try:
        disk = service.for_client(caller_of(request)).require_jobs().disk
        if "transfer-encoding" in request.headers or "content-length" not in request.headers:
            raise Invalid("length_required", "send Content-Length, as `curl -T FILE` does")
        if (size := int(request.headers["content-length"])) > disk.file_bytes_max:
            raise Invalid("body_too_large", _describe_limit(disk))
        async with (
            open_draft_folder(disk, size) as folder,
            aclosing(_receive(request)) as pieces,
            open_draft(folder, pieces, size) as draft,
        ):
            await trio.to_thread.run_sync(_keep_upload, draft)
    except (Invalid, Unavailable) as fault:
        return refuse(fault)
    view = BlobView(draft.cid, draft.size)
    return Response(write_json(schema.to_json(view)), media_type=JSON_TYPE)


async def hide_blob(service: Service, cid: Cid) -> None:
    """Turn a blob of this node into an upload, which only jobs can read. No peer is asked.

    Raises as `open_draft_folder` and `open_draft`.
    """
    disk, backend = service.require_jobs().disk, service.backend
    if not await backend.has_blob(cid) or (file := await backend.open_blob(cid)) is None:
        return
    with file:
        if (size := os.fstat(file.fileno()).st_size) > disk.file_bytes_max:
            raise Invalid("job_too_large", _describe_limit(disk))
        async with (
            open_draft_folder(disk, size) as folder,
            aclosing(_read_pieces(file)) as pieces,
            open_draft(folder, pieces, size, cid) as draft,
        ):
            await trio.to_thread.run_sync(_keep_upload, draft)
    await backend.withdraw_blob(cid)


async def _read_pieces(file: BinaryIO) -> AsyncGenerator[bytes]:
    while piece := await trio.to_thread.run_sync(file.read, WRITE_BYTES):
        yield piece


def _describe_limit(disk: JobDisk) -> str:
    most = f"a file may have {disk.file_bytes_max >> 20:,} MiB"
    return f"{most}; the operator can raise jobs.file_mib"


@asynccontextmanager
async def open_draft_folder(disk: JobDisk, size: int) -> AsyncIterator[Path]:
    """Make a temporary folder with room for an upload.

    Raises Unavailable(`file_unwritable`), and as `JobDisk.claim`.
    """
    with attempting("file_unwritable", "store the file"):
        await trio.Path(disk.root).mkdir(mode=0o700, exist_ok=True)
        folder = Path(mkdtemp(prefix=DRAFT_PREFIX, dir=disk.root))
        try:
            await trio.to_thread.run_sync(disk.claim, folder, size)
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)


async def _receive(request: Request) -> AsyncGenerator[bytes]:
    async with aclosing(request.stream()) as stream:
        while True:
            with trio.move_on_after(SILENCE_S_MAX) as waiting:
                piece = await anext(stream, None)
            if waiting.cancelled_caught:
                raise Unavailable("body_too_slow", f"nothing has arrived for {SILENCE_S_MAX} s")
            if piece is None:
                return
            yield piece


def _keep_upload(draft: Draft) -> None:
    folder = draft.path.parent
    kept = folder.with_name(UPLOAD_PREFIX + draft.cid.hex())
    draft.path.rename(folder / FILE_CONTENT)
    (folder / CLAIM).unlink()
    (folder / ENDED).touch()
    sync_folder(folder)
    try:
        folder.rename(kept)
    except OSError:
        if not (kept / FILE_CONTENT).exists():
            raise
        (kept / ENDED).touch()  # The earlier copy stays, because a job may be reading it.
    sync_folder(kept.parent)


async def answer_job_file(service: Service, access: AccessControl, request: Request) -> Response:
    id, name = request.path_params["id"], request.path_params["file"]
    caller, jobs = caller_of(request), service.jobs
    try:
        if caller.key_name and jobs is not None:
            access.charge(caller, 1)
            # This refuses all but the key's own batches.
            await jobs.ask(
                BatchApiCall(caller.key_name, BatchApiAction.GET_BATCH, BATCH_PREFIX + id)
            )
        else:
            jobs = service.for_client(caller).require_jobs()
        path = jobs.folder / id / name
        names = (*JOB_FILES, PARTIAL_OUTPUT, MODEL_ARCHIVE)
        is_named = re.fullmatch("[0-9a-f]{64}", id) and name in names
        if not (is_named and await trio.Path(path).is_file()):
            if is_named and await trio.Path(path.with_name(PARTIAL_OUTPUT)).exists():
                raise Invalid(
                    "job_unfinished",
                    "this job was cancelled or has failed, and only a whole output can be "
                    f"verified; job.results and its file {PARTIAL_OUTPUT} have the finished rows",
                )
            raise Invalid(
                "unknown_job",
                "there is no such file: the job is unknown, too old, or not done, as job.results "
                f"tells. For {KEPT_DAYS} days, a job of job.run that is done has "
                f"{', '.join(JOB_FILES)}; a training has {MODEL_ARCHIVE}, for `aios verify model`",
            )
    except (Invalid, Unavailable) as fault:
        return refuse(fault)
    return send_private_file(path)


def send_private_file(path: Path) -> Response:
    headers = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
    return FileResponse(path, headers=headers, media_type="application/octet-stream")
