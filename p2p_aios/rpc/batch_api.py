"""OpenAI's Batch API: `/v1/files` and `/v1/batches`.

This process checks the API key and moves the bytes. The job service decides everything else.
"""

import json
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import Final, cast

import trio
from starlette.datastructures import FormData, UploadFile
from starlette.formparsers import MultiPartException, MultiPartParser
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.http.access import AccessControl, caller_of
from p2p_aios.rpc.http.bodies import JSON_TYPE, http_status, read_body, take
from p2p_aios.rpc.jsonrpc.registry import JobService
from p2p_aios.rpc.transfer.job_files import open_draft_folder, send_private_file
from p2p_aios.system.files import replace_file
from p2p_aios.types.batch_api import (
    FILE_BYTES_MAX,
    FILE_CONTENT,
    BatchApiAction,
    BatchApiCall,
    BatchApiReply,
)

ARGUMENT_BYTES_MAX: Final = 128 << 10
ARGUMENT_S_MAX: Final = 10
UPLOAD_S_MAX: Final = 300
UPLOADS_MAX: Final = 4
"""At the same time, because each is held in memory."""
FORM_FIELDS_MAX: Final = 8
FORM_FIELD_BYTES_MAX: Final = 1024
_PIECE_BYTES: Final = 1 << 16
_ERROR_TYPES: Final = {401: "authentication_error", 429: "rate_limit_error", 503: "server_error"}
_ERROR_CODES: Final = {"unauthorized": "invalid_api_key", "unknown_model": "model_not_found"}
_Handler = Callable[[JobService, Request], Awaitable[Response]]
_Endpoint = Callable[[Request], Awaitable[Response]]


def batch_api_routes(jobs: JobService | None, access: AccessControl) -> list[Route]:
    def guarded(handler: _Handler) -> _Endpoint:
        return partial(_answer, jobs, access, handler)

    def passed(action: BatchApiAction) -> _Endpoint:
        return guarded(partial(_pass_on, action))

    upload = partial(_upload, trio.CapacityLimiter(UPLOADS_MAX))
    return [
        Route("/v1/files", guarded(upload), methods=["POST"]),
        Route("/v1/files", passed(BatchApiAction.LIST_FILES), methods=["GET"]),
        Route("/v1/files/{id}", passed(BatchApiAction.GET_FILE), methods=["GET"]),
        Route("/v1/files/{id}", passed(BatchApiAction.DELETE_FILE), methods=["DELETE"]),
        Route("/v1/files/{id}/content", guarded(_download), methods=["GET"]),
        Route("/v1/batches", passed(BatchApiAction.CREATE_BATCH), methods=["POST"]),
        Route("/v1/batches", passed(BatchApiAction.LIST_BATCHES), methods=["GET"]),
        Route("/v1/batches/{id}", passed(BatchApiAction.GET_BATCH), methods=["GET"]),
        Route("/v1/batches/{id}/cancel", passed(BatchApiAction.CANCEL_BATCH), methods=["POST"]),
    ]


async def _answer(
    jobs: JobService | None, access: AccessControl, handler: _Handler, request: Request
) -> Response:
    caller = caller_of(request)
    try:
        access.charge(caller, 1)
        if jobs is None or not jobs.api_keys:
            why = "this node offers no Batch API; its operator can add jobs.api_keys"
            raise Invalid("jobs_off", why)
        if not caller.key_name:
            why = "the API key is missing or wrong; send one of jobs.api_keys, not rpc.token"
            raise Invalid("unauthorized", why)
        return await handler(jobs, request)
    except (Invalid, Unavailable) as fault:
        return _refuse(fault)


def _refuse(fault: Invalid | Unavailable) -> Response:
    status = http_status(fault)
    error = {
        "message": fault.message,
        "type": _ERROR_TYPES.get(status, "invalid_request_error"),
        "param": None,
        "code": _ERROR_CODES.get(fault.code, fault.code),
    }
    headers = {"www-authenticate": "Bearer"} if status == 401 else {}
    return Response(json.dumps({"error": error}), status, headers, JSON_TYPE)


async def _ask(jobs: JobService, call: BatchApiCall) -> Response:
    reply = cast(BatchApiReply, await jobs.ask(call))
    return Response(reply.body, headers={"cache-control": "no-store"}, media_type=JSON_TYPE)


async def _pass_on(action: BatchApiAction, jobs: JobService, request: Request) -> Response:
    body = await read_body(request, ARGUMENT_BYTES_MAX, ARGUMENT_S_MAX)
    call = BatchApiCall(
        caller_of(request).key_name,
        action,
        request.path_params.get("id", ""),
        body or json.dumps(dict(request.query_params)).encode(),
        is_retry=request.headers.get("x-stainless-retry-count", "0") != "0",
    )
    return await _ask(jobs, call)


async def _download(jobs: JobService, request: Request) -> Response:
    await _pass_on(BatchApiAction.GET_FILE, jobs, request)  # It refuses all but the key's own ids.
    return send_private_file(jobs.folder / request.path_params["id"] / FILE_CONTENT)


async def _upload(uploads: trio.CapacityLimiter, jobs: JobService, request: Request) -> Response:
    take(uploads)
    try:
        size = FILE_BYTES_MAX
        if "transfer-encoding" not in request.headers:  # It overrides a stated length.
            size = min(int(request.headers.get("content-length", size)), size)
        async with open_draft_folder(jobs.disk, size) as draft:
            fields = await _receive_file(request, draft / FILE_CONTENT)
            owner, action = caller_of(request).key_name, BatchApiAction.CREATE_FILE
            return await _ask(jobs, BatchApiCall(owner, action, str(draft), fields))
    finally:
        uploads.release()


async def _receive_file(request: Request, path: Path) -> bytes:
    """Returns the fields of the form as JSON, with the file's name in place of the file."""
    form = await _read_form(request)
    try:
        if not isinstance(file := form.get("file"), UploadFile):
            raise Invalid("params_invalid", "`file` must be a file")
        if (file.size or 0) > FILE_BYTES_MAX:
            raise Invalid("body_too_large", f"a file may have {FILE_BYTES_MAX >> 20} MiB")
        await trio.to_thread.run_sync(replace_file, path, await file.read())
        return json.dumps({**form, "file": file.filename}).encode()
    finally:
        await form.close()


async def _read_form(request: Request) -> FormData:
    """Raises Invalid: `content_type_wrong`, `params_invalid`, and as `read_body`."""
    if not request.headers.get("content-type", "").lower().startswith("multipart/form-data"):
        raise Invalid("content_type_wrong", "send `file` and `purpose` as multipart/form-data")
    body = await read_body(request, FILE_BYTES_MAX + ARGUMENT_BYTES_MAX, UPLOAD_S_MAX)
    async with aclosing(_in_pieces(body)) as pieces:
        parser = MultiPartParser(
            request.headers,
            pieces,
            max_files=1,
            max_fields=FORM_FIELDS_MAX,
            max_part_size=FORM_FIELD_BYTES_MAX,
        )
        try:
            return await parser.parse()
        except (MultiPartException, ValueError) as fault:
            raise Invalid("params_invalid", f"the form cannot be read: {fault}") from None


async def _in_pieces(body: bytes) -> AsyncGenerator[bytes]:
    """Other requests get their turn between the pieces."""
    for start in range(0, len(body), _PIECE_BYTES):
        await trio.lowlevel.checkpoint()
        yield body[start : start + _PIECE_BYTES]
